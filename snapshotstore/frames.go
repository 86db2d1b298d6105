package snapshotstore

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

const (
	framesMagic  = upload.FramesMagic
	frameObject  = upload.FrameObject
	frameMissing = upload.FrameMissing
	frameEnd     = upload.FrameEnd
)

// ErrFrames means that a stream of objects is malformed or truncated.
var ErrFrames = errors.New("bad stream of objects")

// Frame is one object in a stream, as stored. Stored is nil if the sender does not have it.
type Frame struct {
	ID     ID
	Stored []byte
}

// WriteFrames writes a whole stream. If frames yields an error, the stream gets no end frame, so that the reader sees the failure.
func WriteFrames(w io.Writer, frames iter.Seq2[Frame, error]) error {
	out := upload.NewFrameWriter(w)
	for f, err := range frames {
		if err != nil {
			return err
		}
		if len(f.Stored) > MaxStored {
			return fmt.Errorf("cannot send object %s: the object has %d bytes, but the limit is %d", f.ID, len(f.Stored), MaxStored)
		}
		if err := out.Write(f.ID, f.Stored); err != nil {
			return err
		}
	}
	return out.End()
}

// ReadFrames reads a stream. Frame.Stored is valid until the next frame. An error ends the sequence; a malformed stream
// gives ErrFrames. ReadFrames needs memory for only one object, whatever the stream contains.
func ReadFrames(r io.Reader) iter.Seq2[Frame, error] {
	return func(yield func(Frame, error) bool) {
		fr := &frameReader{r: bufio.NewReaderSize(r, 64<<10)}
		if err := fr.start(); err != nil {
			yield(Frame{}, err)
			return
		}
		for {
			f, end, err := fr.next()
			if end || !yield(f, err) || err != nil {
				return
			}
		}
	}
}

type frameReader struct {
	r      *bufio.Reader
	count  uint32
	stored []byte
}

func (fr *frameReader) start() error {
	var magic [len(framesMagic)]byte
	if err := fr.full(magic[:]); err != nil {
		return err
	}
	if string(magic[:]) != framesMagic {
		return fmt.Errorf("%w: begins with %q", ErrFrames, magic[:])
	}
	return nil
}

// full fills b. It returns ErrFrames if the stream ends first.
func (fr *frameReader) full(b []byte) error {
	_, err := io.ReadFull(fr.r, b)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return fmt.Errorf("%w: cut after %d frames", ErrFrames, fr.count)
	}
	return err
}

func (fr *frameReader) uint32() (uint32, error) {
	var b [4]byte
	err := fr.full(b[:])
	return binary.LittleEndian.Uint32(b[:]), err
}

// next reads one frame, or the end.
func (fr *frameReader) next() (f Frame, end bool, err error) {
	var kind [1]byte
	if err := fr.full(kind[:]); err != nil {
		return Frame{}, false, err
	}
	switch kind[0] {
	case frameEnd:
		n, err := fr.uint32()
		if err == nil && n != fr.count {
			err = fmt.Errorf("%w: %d frames arrived, but %d were sent", ErrFrames, fr.count, n)
		}
		return Frame{}, err == nil, err
	case frameMissing, frameObject:
		if err := fr.full(f.ID[:]); err != nil {
			return Frame{}, false, err
		}
	default:
		return Frame{}, false, fmt.Errorf("%w: unknown frame %q", ErrFrames, kind[0])
	}
	if kind[0] == frameObject {
		if f.Stored, err = fr.object(); err != nil {
			return Frame{}, false, err
		}
	}
	fr.count++
	return f, false, nil
}

func (fr *frameReader) object() ([]byte, error) {
	n, err := fr.uint32()
	if err != nil {
		return nil, err
	}
	if n < storedHeader || n > MaxStored {
		return nil, fmt.Errorf("%w: an object has the invalid size of %d bytes", ErrFrames, n)
	}
	if cap(fr.stored) < int(n) {
		fr.stored = make([]byte, MaxStored)
	}
	stored := fr.stored[:n]
	return stored, fr.full(stored)
}

// SendObjects writes a stream with some objects, in their order. One that is missing or damaged, or for which the store
// has no key, is sent as missing.
func (s *Store) SendObjects(ctx context.Context, w io.Writer, ids []ID) error {
	return WriteFrames(w, func(yield func(Frame, error) bool) {
		for _, id := range ids {
			f, err := s.frame(ctx, id)
			if !yield(f, err) || err != nil {
				return
			}
		}
	})
}

// frame returns the frame with which the store answers a request for an object.
func (s *Store) frame(ctx context.Context, id ID) (Frame, error) {
	if err := ctx.Err(); err != nil {
		return Frame{}, err
	}
	stored, err := s.GetRaw(id)
	if isAbsent(err) || errors.Is(err, ErrNoKey) {
		stored, err = nil, nil
	}
	return Frame{id, stored}, err
}

// ReceiveObjects verifies and stores the objects of a stream, and returns their number. If it returns no error, they
// are on disk. Objects received before an error are kept.
func (s *Store) ReceiveObjects(ctx context.Context, r io.Reader) (n int, err error) {
	o, err := s.packs.begin()
	if err != nil {
		return 0, err
	}
	defer func() { err = o.end(err) }()
	for f, err := range ReadFrames(r) {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return n, fmt.Errorf("receive objects: %w", err)
		}
		if f.Stored == nil {
			continue
		}
		if err := s.PutRaw(f.ID, f.Stored); err != nil {
			return n, fmt.Errorf("receive objects: %w", err)
		}
		n++
	}
	return n, nil
}
