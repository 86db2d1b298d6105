// Package paged provides tables that can grow with a node's data while using bounded memory. A table keeps its recently used pages in memory, and the
// others in an unlinked temporary file. A small table never touches the disk.
//
// Nothing here outlives the process, so nothing is synced, and the file format need not stay compatible.
package paged

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
)

// PageSize is the number of bytes that are read and written together.
const PageSize = 4096

// Page is one page of a File. It is valid only until the next method call on that File.
type Page = *[PageSize]byte

// ErrLost means that a page written to the temporary file could not be read back unchanged.
var ErrLost = errors.New("a temporary file could not be read back")

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// File is an array of initially zero pages, cached in memory and backed by a temporary file. It is not safe for concurrent use.
//
// While the disk is full or read-only, pages stay in memory. A page that cannot be read back becomes zeros, and Err reports that from then on.
type File struct {
	dir       string
	capacity  int // most pages to keep in memory
	file      *os.File
	cached    map[uint32]*cachedPage
	frames    []*cachedPage
	clockHand int // clock algorithm: index of the next candidate for eviction
	// checksums has an entry for each page on disk, and 0 for others. After a failed write-back, the kernel returns old bytes without an error.
	checksums []uint32
	err       error
}

type cachedPage struct {
	bytes  Page
	number uint32
	used   bool
	dirty  bool
}

// NewFile returns a File that keeps up to memory bytes in memory, and the rest in a temporary file in dir.
func NewFile(dir string, memory int) *File {
	return &File{dir: dir, capacity: max(memory/PageSize, 1), cached: map[uint32]*cachedPage{}}
}

// Err returns an error that wraps ErrLost if a page was lost.
func (f *File) Err() error { return f.err }

// IsInMemory reports whether no page has been written to the disk.
func (f *File) IsInMemory() bool { return f.file == nil }

// Close frees the temporary file's disk space immediately. Without Close, the garbage collector frees it.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close() // ignore the error, because the temporary file is never read again
	}
}

// Read returns a page for reading only.
func (f *File) Read(number uint32) Page { return f.cachedPageFor(number).bytes }

// Change returns a page that the caller may modify.
func (f *File) Change(number uint32) Page {
	x := f.cachedPageFor(number)
	x.dirty = true
	return x.bytes
}

// ReadAt fills b with the bytes at the given offset.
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

func (f *File) cachedPageFor(number uint32) *cachedPage {
	x := f.cached[number]
	if x == nil {
		x = f.allocateCachedPage()
		x.number = number
		f.readFromDisk(x)
		f.cached[number] = x
	}
	x.used = true
	return x
}

func (f *File) allocateCachedPage() *cachedPage {
	for len(f.frames) >= f.capacity {
		x := f.nextEvictionCandidate()
		if x.dirty && f.writeToDisk(x) != nil {
			break
		}
		delete(f.cached, x.number)
		if len(f.frames) == f.capacity {
			f.clockHand++
			return x
		}
		last := len(f.frames) - 1 // the disk accepts writes again, so drop the pages that exceed the capacity
		f.frames[f.clockHand] = f.frames[last]
		f.frames[last] = nil
		f.frames = f.frames[:last]
	}
	x := &cachedPage{bytes: new([PageSize]byte)}
	f.frames = append(f.frames, x)
	return x
}

// nextEvictionCandidate advances the clock hand to a cached page that was not used since the hand last passed it.
func (f *File) nextEvictionCandidate() *cachedPage {
	for ; ; f.clockHand++ {
		f.clockHand %= len(f.frames)
		x := f.frames[f.clockHand]
		if !x.used {
			return x
		}
		x.used = false
	}
}

func pageChecksum(p Page) uint32 { return max(crc32.Checksum(p[:], crc32cTable), 1) }

func (f *File) readFromDisk(x *cachedPage) {
	if int(x.number) >= len(f.checksums) || f.checksums[x.number] == 0 {
		clear(x.bytes[:])
		return
	}
	_, err := f.file.ReadAt(x.bytes[:], int64(x.number)*PageSize)
	if err == nil && pageChecksum(x.bytes) != f.checksums[x.number] {
		err = errors.New("the file's content has changed")
	}
	if err != nil {
		f.err = fmt.Errorf("%w in %s: %w", ErrLost, f.dir, err)
		clear(x.bytes[:])
	}
}

func (f *File) writeToDisk(x *cachedPage) error {
	if f.file == nil {
		file, err := os.CreateTemp(f.dir, ".table-*")
		if err != nil {
			return err
		}
		_ = os.Remove(file.Name()) // if unlinking fails, an unused temporary file is left behind
		f.file = file
	}
	if _, err := f.file.WriteAt(x.bytes[:], int64(x.number)*PageSize); err != nil {
		return err
	}
	for len(f.checksums) <= int(x.number) {
		f.checksums = append(f.checksums, 0)
	}
	f.checksums[x.number] = pageChecksum(x.bytes)
	x.dirty = false
	return nil
}
