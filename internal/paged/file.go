// Package paged has tables that may grow with a node's data, but whose memory does not. A table keeps its recently
// used pages in memory, and the others in a temporary file that has no name. A small table never touches the disk.
//
// Nothing here survives the process, so nothing is synced, and there is no format to keep.
package paged

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
)

// PageSize is the number of bytes that are read and written together.
const PageSize = 4096

// Page is one page of a File. It is valid until the next call of that File.
type Page = *[PageSize]byte

// ErrLost means that the disk did not give back what a table had written.
var ErrLost = errors.New("a temporary file could not be read back")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// File is an array of pages that begin as zeros. It is not safe for concurrent use.
//
// While the disk is full or read-only, pages stay in memory. A page that cannot be read back becomes zeros, and Err
// reports that from then on.
type File struct {
	dir      string
	capacity int // pages in memory
	file     *os.File
	cached   map[uint32]*frame
	frames   []*frame
	hand     int // of the clock algorithm: the next frame that may be evicted
	// checksums has one for each page on the disk, and 0 for the others. After a failed write-back, the kernel returns old bytes without an error.
	checksums []uint32
	err       error
}

// frame is a page in memory.
type frame struct {
	bytes  Page
	number uint32
	used   bool
	dirty  bool
}

// NewFile returns a File that keeps up to so many bytes in memory, and the rest in dir.
func NewFile(dir string, memory int) *File {
	return &File{dir: dir, capacity: max(memory/PageSize, 1), cached: map[uint32]*frame{}}
}

// Err returns an error that wraps ErrLost if a page was lost.
func (f *File) Err() error { return f.err }

// IsInMemory reports whether no page has been written to the disk.
func (f *File) IsInMemory() bool { return f.file == nil }

// Close frees the room on the disk at once; otherwise the garbage collector does.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close() // nobody reads it again
	}
}

// Read returns a page that must not be changed.
func (f *File) Read(number uint32) Page { return f.frameOf(number).bytes }

// Change returns a page that may be changed.
func (f *File) Change(number uint32) Page {
	x := f.frameOf(number)
	x.dirty = true
	return x.bytes
}

// ReadAt fills b from an offset on.
func (f *File) ReadAt(b []byte, offset int64) {
	for len(b) > 0 {
		n := copy(b, f.Read(uint32(offset / PageSize))[offset%PageSize:])
		b = b[n:]
		offset += int64(n)
	}
}

// WriteAt stores b at an offset.
func (f *File) WriteAt(b []byte, offset int64) {
	for len(b) > 0 {
		n := copy(f.Change(uint32(offset / PageSize))[offset%PageSize:], b)
		b = b[n:]
		offset += int64(n)
	}
}

func (f *File) frameOf(number uint32) *frame {
	x := f.cached[number]
	if x == nil {
		x = f.freeFrame()
		x.number = number
		f.load(x)
		f.cached[number] = x
	}
	x.used = true
	return x
}

func (f *File) freeFrame() *frame {
	for len(f.frames) >= f.capacity {
		x := f.leastUsed()
		if x.dirty && f.store(x) != nil {
			break
		}
		delete(f.cached, x.number)
		if len(f.frames) == f.capacity {
			f.hand++
			return x
		}
		last := len(f.frames) - 1 // the disk takes writes again, so the surplus frames go
		f.frames[f.hand] = f.frames[last]
		f.frames[last] = nil
		f.frames = f.frames[:last]
	}
	x := &frame{bytes: new([PageSize]byte)}
	f.frames = append(f.frames, x)
	return x
}

// leastUsed moves the hand to a frame that was not used since the hand last passed it.
func (f *File) leastUsed() *frame {
	for ; ; f.hand++ {
		f.hand %= len(f.frames)
		x := f.frames[f.hand]
		if !x.used {
			return x
		}
		x.used = false
	}
}

func checksum(p Page) uint32 { return max(crc32.Checksum(p[:], castagnoli), 1) }

func (f *File) load(x *frame) {
	if int(x.number) >= len(f.checksums) || f.checksums[x.number] == 0 {
		clear(x.bytes[:])
		return
	}
	_, err := f.file.ReadAt(x.bytes[:], int64(x.number)*PageSize)
	if err == nil && checksum(x.bytes) != f.checksums[x.number] {
		err = errors.New("the file's content has changed")
	}
	if err != nil {
		f.err = fmt.Errorf("%w in %s: %w", ErrLost, f.dir, err)
		clear(x.bytes[:])
	}
}

func (f *File) store(x *frame) error {
	if f.file == nil {
		file, err := os.CreateTemp(f.dir, ".table-*")
		if err != nil {
			return err
		}
		_ = os.Remove(file.Name()) // at worst an unused file stays
		f.file = file
	}
	if _, err := f.file.WriteAt(x.bytes[:], int64(x.number)*PageSize); err != nil {
		return err
	}
	for len(f.checksums) <= int(x.number) {
		f.checksums = append(f.checksums, 0)
	}
	f.checksums[x.number] = checksum(x.bytes)
	x.dirty = false
	return nil
}
