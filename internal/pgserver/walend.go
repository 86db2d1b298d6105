package pgserver

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Where WAL ends is known only by reading it as a recovery would. pg_waldump does that, but it does not tell the place,
// and some distributions ship it apart from the server.

// The formats of PostgreSQL 11 and newer, on machines with 64 bits.
const (
	controlFile                                                = "global/pg_control"
	controlState, controlCheckpoint, controlTimeline, shutDown = 16, 32, 48, 1

	pageSize, pageHeader, longPageHeader = 8192, 24, 40
	continuesRecord, overwritesRecord    = 1, 8 // flags of a page

	recordHeader, recordSum, recordAlignment = 24, 20, 8
	switchRecord                             = 0x40 // its info, with resource manager 0
)

var (
	native     = binary.NativeEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errWALEnds = errors.New("the WAL ends")
)

// Inspect implements engine.Member.
func (l Layout) Inspect(ctx context.Context) (c state.ServerCopy, err error) {
	role, err := l.Role()
	if err == nil && role == engine.NoData {
		err = errors.New("this node has no data of the PostgreSQL server")
	}
	if err == nil {
		c.Lineage, err = l.Lineage()
	}
	if err != nil {
		return c, err
	}
	control, err := l.readData(controlFile, maxNote)
	if err != nil {
		return c, err
	}
	if len(control) < controlTimeline+4 {
		return c, fmt.Errorf("%s in %s is damaged", controlFile, l.Data())
	}
	c.Standby, c.Clean = role == engine.Replica, native.Uint32(control[controlState:]) == shutDown
	checkpoint := native.Uint64(control[controlCheckpoint:])
	w := &walReader{layout: l, end: checkpoint, timeline: native.Uint32(control[controlTimeline:])}
	if c.Standby {
		brief, cancel := context.WithTimeout(ctx, vitalsTimeout)
		replay, _ := l.Replay(brief) // it only saves reading what has been replayed
		c.LastCommit = l.lastCommit(brief)
		cancel()
		w.end = max(w.end, uint64(replay.Position))
	}
	if err := w.readToEnd(ctx); err != nil {
		return c, fmt.Errorf("read the WAL in %s: %w", l.Data(), err)
	}
	if c.Timeline, c.End = w.timeline, w.end; c.End == checkpoint {
		return c, fmt.Errorf("the WAL in %s lacks the checkpoint that the control file specifies", l.Data())
	}
	return c, nil
}

// walReader follows the records in pg_wal, onto later timelines where there are any.
type walReader struct {
	layout   Layout
	end      uint64 // of the last whole record
	timeline uint32 // of that record
	previous uint64 // where it begins; 0 before the first

	timelines map[uint64]uint32 // the newest that has each segment
	file      io.Closer
	pages     *bufio.Reader
	in        segment // of file
	at        uint64  // the position of the next byte
	page      [pageSize]byte
}

// readToEnd fails only if a file cannot be read.
func (w *walReader) readToEnd(ctx context.Context) error {
	entries, err := os.ReadDir(filepath.Join(w.layout.Data(), walDir))
	w.timelines = map[uint64]uint32{}
	for _, e := range entries {
		if g, ok := parseSegment(e.Name()); ok {
			w.timelines[g.number] = max(w.timelines[g.number], g.timeline)
		}
	}
	w.timeline = max(w.timeline, w.timelines[(w.end-1)/segmentSize])
	defer w.close()
	for w.at = w.end; err == nil; {
		if err = ctx.Err(); err == nil {
			err = w.readRecord()
		}
	}
	if errors.Is(err, errWALEnds) {
		return nil
	}
	return err
}

func (w *walReader) close() {
	if w.file != nil {
		_ = w.file.Close()
	}
	w.file = nil
}

// readRecord advances end if the record at the reader's position is whole.
func (w *walReader) readRecord() error {
	var header [recordHeader]byte
	var begins uint64
	var sum uint32
	for have, length := uint64(0), uint64(recordHeader); have < length; {
		flags, err := w.turnPage()
		switch continues := flags&continuesRecord != 0; {
		case err != nil:
			return err
		case have > 0 && flags&overwritesRecord != 0: // a crash has cut the record off, and the server has gone on here
			return nil
		case w.at%pageSize == w.headerSize() && continues != (have > 0):
			return errWALEnds
		case have == 0:
			begins = w.at
		}
		rest := w.page[w.at%pageSize:]
		part := rest[:min(uint64(len(rest)), length-have)]
		if have < recordHeader {
			copy(header[have:], part)
		} else {
			sum = crc32.Update(sum, castagnoli, part)
		}
		if have, w.at = have+uint64(len(part)), w.at+uint64(len(part)); have == recordHeader {
			length = uint64(native.Uint32(header[:]))
		}
	}
	linked := w.previous == 0 || native.Uint64(header[8:]) == w.previous
	if native.Uint32(header[:]) < recordHeader || !linked || crc32.Update(sum, castagnoli, header[:recordSum]) != native.Uint32(header[recordSum:]) {
		return errWALEnds
	}
	boundary := uint64(recordAlignment)
	if info, manager := header[16], header[17]; manager == 0 && info&0xF0 == switchRecord {
		boundary = segmentSize
	}
	w.at = (w.at + boundary - 1) / boundary * boundary
	w.end, w.previous, w.timeline = w.at, begins, w.in.timeline
	return nil
}

func (w *walReader) headerSize() uint64 {
	if w.at%segmentSize < pageSize {
		return longPageHeader
	}
	return pageHeader
}

// turnPage has page hold the reader's position, which it moves past a page's header. It returns the flags of a page that begins there.
func (w *walReader) turnPage() (flags uint16, err error) {
	address := w.at / pageSize * pageSize
	if w.file == nil || w.in.number != w.at/segmentSize {
		err = w.open(address)
	} else if w.at != address {
		return w.flagsAtStart(), nil
	}
	if err == nil {
		_, err = io.ReadFull(w.pages, w.page[:])
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return 0, errWALEnds
	case err != nil:
		return 0, err
	case native.Uint64(w.page[8:]) != address: // empty, or left from the file's former use
		return 0, errWALEnds
	}
	w.at = max(w.at, address+w.headerSize())
	return w.flagsAtStart(), nil
}

func (w *walReader) flagsAtStart() uint16 {
	if w.at%pageSize != w.headerSize() {
		return 0
	}
	return native.Uint16(w.page[2:])
}

func (w *walReader) open(address uint64) error {
	w.close()
	number := address / segmentSize
	if w.in = (segment{w.timelines[number], number}); w.in.timeline < w.timeline {
		return errWALEnds
	}
	f, err := w.layout.openData(path.Join(walDir, w.in.String()), segmentSize)
	if err != nil {
		return err
	}
	w.file, w.pages = f, bufio.NewReaderSize(f, 16*pageSize)
	_, err = f.Seek(int64(address%segmentSize), io.SeekStart)
	return err
}
