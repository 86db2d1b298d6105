package accesslog

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	flushDelay        = 100 * time.Millisecond
	maxPendingEntries = 8192 // the most log entries that may wait to be written
	batchBytes        = 256 << 10
	maxText           = 1024 // in bytes; longer client-supplied fields are truncated
)

// Writer appends entries to a log. While it is idle, it has no goroutine and no open file.
type Writer struct {
	dir     string
	log     *slog.Logger
	dropped atomic.Uint64

	mu      sync.Mutex // guards pending
	pending []Entry

	flushing sync.Mutex // guards the fields below; must be locked before mu
	spare    []Entry
	lines    bytes.Buffer
	failing  bool
}

// NewWriter returns a writer for the log in dir, which it creates with the first entry.
func NewWriter(dir string, log *slog.Logger) *Writer { return &Writer{dir: dir, log: log} }

// Add queues an entry for writing. It never blocks on the disk: if the queue is full, it drops the entry.
func (w *Writer) Add(e Entry) {
	for _, text := range [...]*string{&e.ID, &e.Method, &e.Host, &e.Path, &e.UserAgent} {
		if len(*text) > maxText {
			*text = (*text)[:maxText] + "..."
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch len(w.pending) {
	case 0:
		time.AfterFunc(flushDelay, w.Flush)
	case maxPendingEntries / 8:
		go w.Flush()
	case maxPendingEntries:
		w.dropped.Add(1)
		return
	}
	w.pending = append(w.pending, e)
}

// Dropped returns how many entries were lost.
func (w *Writer) Dropped() uint64 { return w.dropped.Load() }

// Flush writes the queued entries.
func (w *Writer) Flush() {
	w.flushing.Lock()
	defer w.flushing.Unlock()
	w.mu.Lock()
	entries := w.pending
	w.pending, w.spare = w.spare[:0], entries
	w.mu.Unlock()
	defer clear(entries)

	encoder := json.NewEncoder(&w.lines)
	encoder.SetEscapeHTML(false)
	for rest := entries; len(rest) > 0; {
		w.lines.Reset()
		n := 0
		for ; n < len(rest) && w.lines.Len() < batchBytes; n++ {
			_ = encoder.Encode(&rest[n]) // encoding fails only for a time after the year 9999
		}
		err := appendLines(w.dir, w.lines.Bytes())
		if err != nil {
			w.dropped.Add(uint64(n))
			if !w.failing {
				w.log.Warn("cannot write the ingress's access log, so entries are being lost", "err", err)
			}
		}
		rest, w.failing = rest[n:], err != nil
	}
}

// appendLines appends to the current segment with a single write, which the kernel does not interleave with another process's write.
func appendLines(dir string, lines []byte) error {
	path, size, err := currentSegment(dir)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	var last [1]byte
	if n, _ := f.ReadAt(last[:], size-1); n == 1 && last[0] != '\n' { // end a truncated last line, so that it does not corrupt the next entry
		lines = slices.Insert(lines, 0, '\n')
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}

// currentSegment returns the segment file to append to. When it starts a new segment, it deletes the oldest ones.
func currentSegment(dir string) (path string, size int64, err error) {
	numbers, err := listSegments(dir)
	if err != nil {
		return "", 0, err
	}
	if len(numbers) == 0 {
		return segmentPath(dir, 1), 0, os.MkdirAll(dir, 0o700)
	}
	newest := numbers[len(numbers)-1]
	if info, err := os.Stat(segmentPath(dir, newest)); err == nil && info.Size() < segmentSize {
		return segmentPath(dir, newest), info.Size(), nil
	}
	for _, n := range numbers[:max(0, len(numbers)+1-keptSegments)] {
		os.Remove(segmentPath(dir, n))
	}
	return segmentPath(dir, newest+1), 0, nil
}
