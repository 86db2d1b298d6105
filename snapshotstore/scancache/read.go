package scancache

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// ErrDamaged means that a cache is unusable.
var ErrDamaged = errors.New("scan cache is damaged")

// File records the stat and the content of a regular file at the time it was read.
type File struct {
	Ctime    tree.Time // of the last change of its inode
	Dev, Ino uint64
	Entry    tree.Entry

	old bool // it comes from a cache
}

// Cache is an open cache, or an empty one.
type Cache struct {
	disk    disk.Disk
	path    string
	key     *tree.Key
	f       io.ReaderAt // nil if there is no cache
	close   func() error
	created [8]byte
	size    int64
	root    uint64 // offset of the index of the root directory
	files   uint64
	removed bool
}

// Open opens the cache at path. If the file is missing or damaged (ErrDamaged), the returned Cache is empty but can be replaced.
func Open(d disk.Disk, path string, key *tree.Key) (*Cache, error) {
	c := &Cache{disk: d, path: path, key: key}
	f, err := os.Open(path)
	if err != nil {
		return c, nil // treat it as missing
	}
	info, err := f.Stat()
	if err == nil {
		err = c.read(f, info.Size())
	}
	if err != nil {
		f.Close()
		return &Cache{disk: d, path: path, key: key}, err
	}
	c.close = f.Close
	return c, nil
}

// read looks at the header and the end of a cache of size bytes.
func (c *Cache) read(f io.ReaderAt, size int64) error {
	c.f, c.size = f, size
	var head [headerLen]byte
	if _, err := f.ReadAt(head[:], 0); err != nil || string(head[:8]) != magic {
		return ErrDamaged
	}
	copy(c.created[:], head[8:])
	end, err := c.block(uint64(size-endLen), kindEnd)
	if err != nil || len(end) != 16 {
		return ErrDamaged
	}
	c.root, c.files = binary.LittleEndian.Uint64(end), binary.LittleEndian.Uint64(end[8:])
	return nil
}

// Close closes the file.
func (c *Cache) Close() {
	if c.close != nil {
		_ = c.close()
	}
}

// Root returns what is known of the root directory.
func (c *Cache) Root() *Dir {
	if c.f == nil || c.root == 0 {
		return nil
	}
	return c.dir(c.root)
}

// block reads the block at an offset, which must be of that kind.
func (c *Cache) block(at uint64, kind byte) ([]byte, error) {
	if at < headerLen || at > uint64(c.size-tagLen) {
		return nil, ErrDamaged
	}
	var head [tagLen]byte
	if _, err := c.f.ReadAt(head[:], int64(at)); err != nil {
		return nil, ErrDamaged
	}
	n := binary.LittleEndian.Uint32(head[:])
	if n == 0 || n > maxBlock || int64(n) > c.size-int64(at)-tagLen {
		return nil, ErrDamaged
	}
	plain := make([]byte, 16+n)
	if _, err := c.f.ReadAt(plain[16:], int64(at)+tagLen); err != nil {
		return nil, ErrDamaged
	}
	copy(plain, c.created[:])
	binary.LittleEndian.PutUint64(plain[8:], at)
	if sum := c.key.Name(plain); !bytes.Equal(sum[:], head[4:]) || plain[16] != kind {
		return nil, ErrDamaged
	}
	return plain[17:], nil
}

// dir returns the directory whose index is at an offset; nil if it can not be read.
func (c *Cache) dir(at uint64) *Dir {
	blocks, err := c.block(at, kindIndex)
	if err != nil {
		return nil
	}
	return &Dir{c: c, blocks: blocks, rest: tree.NewDecoder(nil, tree.Snapshot)}
}

// Dir has the records of one directory. Names must be asked for in ascending order. A nil Dir has no records.
type Dir struct {
	c      *Cache
	blocks []byte        // offsets of the blocks that are not read yet
	rest   *tree.Decoder // of the current block
	name   string        // of the current record, "" before the first
	file   *File
	sub    uint64 // of a directory: the offset of its index
}

// File returns what is known of a file, or nil.
func (d *Dir) File(name string) *File {
	if d == nil || !d.seek(name) {
		return nil
	}
	return d.file
}

// Dir returns what is known of a directory in this one, or nil.
func (d *Dir) Dir(name string) *Dir {
	if d == nil || !d.seek(name) || d.file != nil {
		return nil
	}
	return d.c.dir(d.sub)
}

// seek goes on to a name and reports whether it has a record.
func (d *Dir) seek(name string) bool {
	for d.name < name {
		if !d.next() {
			*d = Dir{c: d.c, rest: tree.NewDecoder(nil, tree.Snapshot), name: "\xff"} // greater than all names
			return false
		}
	}
	return d.name == name && (d.file != nil || d.sub != 0)
}

func (d *Dir) next() bool {
	if !d.rest.More() {
		if len(d.blocks) < 8 {
			return false
		}
		payload, err := d.c.block(binary.LittleEndian.Uint64(d.blocks), kindRecords)
		if err != nil {
			return false
		}
		d.blocks, d.rest = d.blocks[8:], tree.NewDecoder(payload, tree.Snapshot)
	}
	last := d.name
	d.name, d.file, d.sub = record(d.rest)
	return !d.rest.Failed() && d.name > last
}

// record reads one record: a file, or the offset of a directory's index.
func record(d *tree.Decoder) (name string, file *File, sub uint64) {
	switch d.Byte() {
	case 'f':
		f := &File{Ctime: d.Time(), Dev: d.Uint(), Ino: d.Uint(), Entry: d.Entry(), old: true}
		if f.Entry.Kind != tree.File {
			d.Fail()
		}
		return f.Entry.Name, f, 0
	case 'd':
		return d.String(), nil, d.Uint()
	}
	d.Fail()
	return "", nil, 0
}
