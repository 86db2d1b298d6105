package keeper

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

const (
	maxHeldBytes    = 16 << 20  // of one log
	heldAnswerBytes = 512 << 10 // fits a frame as base64
)

// recordRun is a run of whole records, of at most logs.MarkEvery bytes.
type recordRun struct {
	start   logs.Position
	records []byte
}

func (r recordRun) end() logs.Position { return r.start + logs.Position(len(r.records)) }

// heldRecords are the newest records of a log. They stay in memory while the disk refuses them, so that they are written later, and a log
// driver gets them meanwhile. On a nearly full disk the files are small, so written records stay too, until the driver has read them.
type heldRecords struct {
	written, unwritten []recordRun
	size               int
	after, next        logs.Position // all records between the two are held
	lost               uint64        // lines that never reached the disk, not yet noted
	lostAll            uint64
}

func (h *heldRecords) add(records []byte) {
	for len(records) > 0 {
		n := fitting(records, logs.MarkEvery)
		h.unwritten = append(h.unwritten, recordRun{h.next, records[:n]})
		h.next, h.size, records = h.next+logs.Position(n), h.size+n, records[n:]
	}
}

// nextToWrite returns the oldest unwritten records, or the note about lost ones. The note takes the last positions of those, so a driver
// that has read them from memory does not see it.
func (h *heldRecords) nextToWrite() (_ recordRun, isNote bool) {
	switch {
	case len(h.unwritten) == 0:
		return recordRun{}, false
	case h.lost == 0:
		return h.unwritten[0], false
	}
	note := logs.Append(nil, time.Now(), 'k', false, fmt.Sprintf("lost %d lines: they could not be written to the log file", h.lost))
	return recordRun{h.unwritten[0].start - logs.Position(len(note)), note}, true
}

// wrote takes note that n bytes of what nextToWrite returned are on the disk.
func (h *heldRecords) wrote(n int, isNote bool) {
	switch first := &h.unwritten[0]; {
	case n == 0:
	case isNote:
		h.lost = 0
	default:
		h.written = append(h.written, recordRun{first.start, first.records[:n]})
		if first.start, first.records = first.start+logs.Position(n), first.records[n:]; len(first.records) == 0 {
			h.unwritten = h.unwritten[1:]
		}
	}
}

// trim lets go of the oldest records. isDeleted says that the log's directory is gone, so that no record will ever be written.
func (h *heldRecords) trim(keepsWritten, isDeleted bool) {
	for len(h.written) > 0 && (!keepsWritten || h.size > maxHeldBytes) {
		h.dropFirst(&h.written)
	}
	if h.size <= maxHeldBytes && !isDeleted {
		return
	}
	for len(h.unwritten) > 0 && (isDeleted || h.size > maxHeldBytes-logs.MarkEvery) { // that leaves positions for the note
		lines := uint64(bytes.Count(h.unwritten[0].records, []byte("\n")))
		h.lost, h.lostAll = h.lost+lines, h.lostAll+lines
		h.dropFirst(&h.unwritten)
	}
}

func (h *heldRecords) dropFirst(runs *[]recordRun) {
	first := (*runs)[0]
	(*runs)[0] = recordRun{} // frees its memory
	*runs, h.after, h.size = (*runs)[1:], first.end(), h.size-len(first.records)
}

// readAfter returns the first records after a position, and lets go of the written ones before it.
func (h *heldRecords) readAfter(p logs.Position) logs.Held {
	for len(h.written) > 0 && h.written[0].end() <= p {
		h.dropFirst(&h.written)
	}
	held := logs.Held{After: h.after}
	for _, r := range slices.Concat(h.written, h.unwritten) {
		if r.end() > p && len(held.Text) < heldAnswerBytes {
			held.Text = append(logs.AppendMark(held.Text, r.start), r.records...)
		}
	}
	return held
}

func (l *logFile) heldAfter(p logs.Position) logs.Held {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held.readAfter(p)
}

func (k *keeper) heldRecords(path string, after logs.Position) logs.Held {
	k.mu.Lock()
	l := k.logs[path]
	k.mu.Unlock()
	if l == nil {
		return logs.Held{}
	}
	return l.heldAfter(after)
}

// HeldRecords returns the first records after a position that the keeper has in memory for the log at path.
func (c *Client) HeldRecords(ctx context.Context, path string, after logs.Position) (logs.Held, error) {
	r, err := c.call(ctx, request{Op: opHeld, ID: path, After: after})
	return r.Held, err
}
