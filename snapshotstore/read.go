package snapshotstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Get returns the plain bytes of an object, verified against id. For a damaged object it returns a *CorruptError, and
// moves the object aside so that it can be stored again.
func (s *Store) Get(id ID) ([]byte, error) { return s.packs.plain(id, nil) }

func (ps *packs) plain(id ID, in *tree.Scratch) ([]byte, error) {
	_, plain, err := ps.read(id, in)
	return plain, err
}

// GetRaw returns an object as stored, for PutRaw of another store. It is verified as in Get.
func (s *Store) GetRaw(id ID) ([]byte, error) {
	stored, _, err := s.ReadObject(id, nil)
	return stored, err
}

// lender has objects that are in no pack.
type lender interface {
	readBufferedChunk(id ID, in *tree.Scratch) (stored, plain []byte, ok bool)
}

// ReadObject returns the results of both GetRaw and Get. They may share memory with in. It also finds what an Outline or a Draft lends.
func (s *Store) ReadObject(id ID, in *tree.Scratch) (stored, plain []byte, err error) {
	if stored, plain, err = s.packs.read(id, in); isAbsent(err) {
		for o := range s.lenders.Range {
			if stored, plain, ok := o.(lender).readBufferedChunk(id, in); ok {
				return stored, plain, nil
			}
		}
	}
	return stored, plain, err
}

// read reads and verifies one object. It retries if the pack was renamed or removed after the index lookup.
func (ps *packs) read(id ID, in *tree.Scratch) (stored, plain []byte, err error) {
	for range 10 {
		ps.mu.RLock()
		l, ok := ps.index.lookup(id)
		closed := ps.closed
		var path string
		if ok {
			path = ps.pathLocked(l.pack)
		}
		ps.mu.RUnlock()
		if closed {
			return nil, nil, ErrClosed
		}
		if !ok {
			return nil, nil, cmp.Or[error](ps.index.err(), &MissingError{id})
		}
		stored, err = readAt(path, id, l, in)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			plain, err = ps.verify(id, stored, in)
		}
		if err == nil {
			return stored, plain, nil
		}
		if !isDamage(err) {
			return nil, nil, fmt.Errorf("read object %s: %w", id, err)
		}
		return nil, nil, ps.setAside(id, l, stored, err)
	}
	return nil, nil, fmt.Errorf("read object %s: its pack file is missing: %w", id, err)
}

// pathLocked returns the file of a pack. The caller holds the mutex.
func (ps *packs) pathLocked(num uint32) string {
	if p := ps.files[num]; p != nil && !p.sealed {
		return ps.packPath(num, ".open")
	}
	return ps.packPath(num, ".pack")
}

// openPackFile opens a pack where pathLocked found it. If it has been sealed since then, it has another name.
func openPackFile(path string) (*os.File, error) {
	f, err := openPlain(path)
	if name, open := strings.CutSuffix(path, ".open"); open && errors.Is(err, fs.ErrNotExist) {
		return openPlain(name + ".pack")
	}
	return f, err
}

// openPlain is like os.Open for a regular file. It avoids the five system calls with which os.Open finds that the file cannot be polled.
func openPlain(path string) (*os.File, error) {
	for {
		switch fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0); {
		case err == nil:
			return os.NewFile(uintptr(fd), path), nil
		case !errors.Is(err, syscall.EINTR):
			return nil, &fs.PathError{Op: "open", Path: path, Err: err}
		}
	}
}

// readAt reads the record of an object and returns the stored bytes, even if they are damaged.
func readAt(path string, id ID, l loc, in *tree.Scratch) ([]byte, error) {
	f, err := openPackFile(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readRecord(f, packEntry{id, l.offset, l.length}, in)
}

func readRecord(f io.ReaderAt, e packEntry, in *tree.Scratch) ([]byte, error) {
	record := in.Take(recordHeader + int(e.length))
	n, err := f.ReadAt(record, int64(e.offset)-recordHeader)
	clear(record[n:]) // a damaged record is saved to disk, and must not leak another object's plain bytes
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return record[recordHeader:], err
	}
	id, stored, err := parseRecord(record)
	if err == nil && id != e.id {
		err = fmt.Errorf("%w: record of %s", errDamaged, id)
	}
	return stored, err
}

// errDamaged wraps what is wrong with the bytes of an object or a record.
var errDamaged = errors.New("damaged")

// verify decodes a stored object and checks it against its ID.
func (ps *packs) verify(id ID, stored []byte, in *tree.Scratch) ([]byte, error) {
	open, by, err := ps.keys.unseal(stored, in)
	if err != nil {
		return nil, err
	}
	plain, info, err := ps.codec.decode(open, in)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return plain, ps.keys.verifySealed(by, id, plain, info.naming)
}
