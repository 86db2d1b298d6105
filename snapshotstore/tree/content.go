package tree

import (
	"bytes"
	"io"
	"slices"
	"sync"
)

// buffers are kept for the next FileWriter.
var buffers = sync.Pool{New: func() any { return new([1 << 20]byte) }}

// FileWriter cuts the content of one file into chunks and holes. Close must be called when it is not needed any more.
//
// In a snapshot, every aligned block of HoleGrain zeros is a hole, regardless of how the file system stores it. So a
// file that is restored elsewhere has the same ID.
type FileWriter struct {
	refs refWriter
	buf  *[1 << 20]byte
	have int    // bytes in buf that are not cut yet
	hole uint64 // length of the pending hole
	size uint64
	at   uint64 // the offset in the file of the first byte in buf

	earlier *previousFileVersion // may be nil
}

// File returns a FileWriter.
func (w *Writer) File() *FileWriter {
	return &FileWriter{refs: refWriter{w: w, kind: List}, buf: buffers.Get().(*[1 << 20]byte)}
}

// Close frees the memory of the FileWriter.
func (f *FileWriter) Close() {
	buffers.Put(f.buf)
	if f.earlier != nil {
		f.earlier.stop()
	}
}

// Size returns how many bytes have been added.
func (f *FileWriter) Size() uint64 { return f.size }

// Add adds up to most bytes of src, as many as fit into the buffer, and returns their number. io.EOF is the end of src.
// In all calls but the last, most must be a multiple of HoleGrain.
func (f *FileWriter) Add(src io.Reader, most uint64) (int, error) {
	room := (len(f.buf) - f.have) / HoleGrain * HoleGrain
	n, err := io.ReadFull(src, f.buf[f.have:f.have+int(min(uint64(room), most))])
	if err == io.ErrUnexpectedEOF {
		err = io.EOF
	}
	if err != nil && err != io.EOF {
		return n, err
	}
	f.size += uint64(n)
	if err := f.take(n); err != nil {
		return n, err
	}
	return n, err
}

// take cuts n new bytes at the end of the buffer, in snapshots grain by grain.
func (f *FileWriter) take(n int) error {
	if f.refs.w.version == Package {
		f.have += n
		return f.cut(false)
	}
	data := f.buf[f.have : f.have+n]
	for len(data) > 0 {
		k := 0 // bytes before the next hole
		for k < len(data) && !isHole(data[k:min(k+HoleGrain, len(data))]) {
			k = min(k+HoleGrain, len(data))
		}
		if k == 0 {
			if err := f.skip(HoleGrain); err != nil {
				return err
			}
			data = data[HoleGrain:]
			continue
		}
		if err := f.endHole(); err != nil {
			return err
		}
		f.have += copy(f.buf[f.have:], data[:k])
		data = data[k:]
	}
	return f.cut(false)
}

var zeros [HoleGrain]byte

func isHole(b []byte) bool { return len(b) == HoleGrain && bytes.Equal(b, zeros[:]) }

// Skip adds n zeros, a multiple of HoleGrain, to a snapshot.
func (f *FileWriter) Skip(n uint64) error {
	f.size += n
	return f.skip(n)
}

// skip begins a hole or makes it longer. The data before it are cut to their end.
func (f *FileWriter) skip(n uint64) error {
	f.hole += n
	return f.cut(true)
}

func (f *FileWriter) endHole() error {
	n := f.hole
	f.hole = 0
	f.at += n
	if n == 0 {
		return nil
	}
	return f.refs.add(0, Ref{Totals: Totals{Bytes: n}})
}

// cut splits the buffered bytes into chunks. Unless end is set, it keeps a remainder of less than MaxChunk.
func (f *FileWriter) cut(end bool) error {
	data := f.buf[:f.have]
	var refs []Ref // without an ID where a piece has to be emitted
	var pieces [][]byte
	var unchanged map[uint64]Ref
	for len(data) > 0 {
		if unchanged == nil && f.earlier.hasChunkAt(f.at) {
			unchanged = f.earlier.unchangedChunks(f.refs.w, data)
		}
		ref, known := unchanged[f.at]
		if !known {
			if len(data) < MaxChunk && !end {
				break
			}
			ref.Bytes = uint64(gear().cut(data))
			pieces = append(pieces, data[:ref.Bytes])
		}
		refs = append(refs, ref)
		data = data[ref.Bytes:]
		f.at += ref.Bytes
	}
	if len(refs) == 0 {
		return nil
	}
	ids, err := f.refs.w.emitAll(pieces)
	if err != nil {
		return err
	}
	for _, ref := range refs {
		if ref.ID.IsZero() {
			ref.ID = ids[0]
			ids = ids[1:]
		}
		if err := f.refs.add(0, ref); err != nil {
			return err
		}
	}
	f.have = copy(f.buf[:], data)
	return nil
}

// Finish sets the size and the refs of the file's entry.
func (f *FileWriter) Finish(e *Entry) error {
	if err := f.cut(true); err != nil {
		return err
	}
	if err := f.endHole(); err != nil {
		return err
	}
	refs, level, err := f.refs.finish(maxDirect)
	e.Size, e.Level, e.Refs = f.size, level, slices.Clone(refs)
	return err
}
