package upload

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// The magic number and frame types of an object stream. snapshotstore/DESIGN.md has the format.
const (
	FramesMagic  = "ISOF\x01"
	FrameObject  = 'O'
	FrameMissing = 'M'
	FrameEnd     = 'E'
)

const frameBufferSize = 64 << 10

// FrameWriter writes a stream of objects. Several goroutines may call Write.
type FrameWriter struct {
	mu    sync.Mutex
	out   *bufio.Writer // remembers its first write error, so only the last write needs checking
	head  []byte
	count uint32
}

// NewFrameWriter begins a stream.
func NewFrameWriter(w io.Writer) *FrameWriter {
	out := bufio.NewWriterSize(w, frameBufferSize)
	_, _ = out.WriteString(FramesMagic)
	return &FrameWriter{out: out}
}

// Write adds an object. stored is nil if the sender does not have it.
func (w *FrameWriter) Write(id tree.ID, stored []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count++
	if stored == nil {
		w.head = append(append(w.head[:0], FrameMissing), id[:]...)
	} else {
		w.head = append(append(w.head[:0], FrameObject), id[:]...)
		w.head = binary.LittleEndian.AppendUint32(w.head, uint32(len(stored)))
	}
	_, _ = w.out.Write(w.head)
	if _, err := w.out.Write(stored); err != nil {
		return fmt.Errorf("write object %s: %w", id, err)
	}
	return nil
}

// End completes the stream. Without it, the reader sees a failure.
func (w *FrameWriter) End() error {
	_, _ = w.out.Write(binary.LittleEndian.AppendUint32([]byte{FrameEnd}, w.count))
	if err := w.out.Flush(); err != nil {
		return fmt.Errorf("write objects: %w", err)
	}
	return nil
}

// Send is a function that adds an object to an upload stream. Any goroutine may call it.
type Send func(id tree.ID, stored []byte) error

// Stream runs scan, and passes the objects that scan sends to the function carry, as one stream. If carry fails, scan is cancelled.
func Stream(ctx context.Context, carry func(frames io.Reader) error, scan func(context.Context, Send) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	var scanErr error
	var scanning sync.WaitGroup
	scanning.Go(func() {
		out := NewFrameWriter(w)
		scanErr = scan(ctx, func(id tree.ID, stored []byte) error {
			if out.Write(id, stored) != nil { // stop the scan; the function carry returns the underlying error
				cancel()
			}
			return ctx.Err()
		})
		if scanErr != nil {
			w.CloseWithError(scanErr)
			return
		}
		w.CloseWithError(out.End())
	})
	err := carry(r)
	r.CloseWithError(io.ErrClosedPipe)
	scanning.Wait()
	if scanErr != nil && err != nil {
		return fmt.Errorf("%w (scan: %w)", err, scanErr)
	}
	return err
}
