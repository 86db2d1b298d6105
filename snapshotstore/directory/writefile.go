package directory

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"iter"
	"os"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// openAhead is how many open files may wait for a worker. The queue keeps the workers busy while creating a file blocks on the disk.
const openAhead = 256

// openFile is a file that waits for its content.
type openFile struct {
	*os.File
	entry *output
	rel   string
}

// startWorkers starts the workers that fill and close opened files. The returned function waits for the last file.
func (x *writing) startWorkers() (wait func()) {
	x.opened = make(chan openFile, openAhead)
	var workers sync.WaitGroup
	for range x.workers {
		workers.Go(func() {
			for f := range x.opened {
				err := x.ctx.Err()
				if err == nil {
					err = x.writeFile(f.File, f.entry)
				}
				if err = cmp.Or(err, f.Close()); err != nil {
					x.cancel(&tree.EntryError{Path: f.rel, Err: err})
				}
				x.files.Done()
			}
		})
	}
	return func() {
		close(x.opened)
		workers.Wait()
	}
}

// startFile opens a file and hands it to the workers. When they are done with it, x.stat describes it.
func (d *outputDir) startFile(x *output, rel string) error {
	if x.exists {
		if known := d.known.File(x.Name); known != nil && unchanged(known, &x.stat) {
			x.known = known
		}
	}
	if x.known != nil && tree.SameContent(&x.known.Entry, &x.Entry) && d.hasMeta(x) {
		d.reused.Add(1)
		return nil
	}
	flags := os.O_RDWR
	if !x.exists {
		flags |= os.O_CREATE | os.O_EXCL
	} else if x.stat.mode&0o600 != 0o600 && !d.isRoot {
		if err := chmodAt(d.f, x.Name, tree.File, 0o600); err != nil {
			return err
		}
	}
	f, err := openFileAt(d.f, x.Name, flags, d.newMode(0o600))
	if err != nil {
		return err
	}
	d.files.Add(1)
	d.opened <- openFile{f, x, rel}
	return context.Cause(d.ctx)
}

// hasMeta reports whether a file that the cache knows has the right metadata.
func (d *outputDir) hasMeta(x *output) bool {
	return (!d.isRoot || x.stat.hasOwnerOf(&x.Entry)) && x.stat.mode == x.Mode && x.stat.mtime == x.Time &&
		slices.Equal(x.known.Entry.Xattrs, x.Xattrs)
}

func (x *writing) writeFile(f *os.File, o *output) error {
	written, err := x.content(f, o)
	if err != nil {
		return err
	}
	if o.exists && written == 0 {
		x.reused.Add(1)
	}
	if err := x.finishFile(f, &o.Entry, !o.exists); err != nil || x.next == nil {
		return err
	}
	o.stat, err = statFile(f)
	return err
}

// finishFile gives a file the metadata of its entry.
func (x *writing) finishFile(f *os.File, e *tree.Entry, fresh bool) error {
	st, err := statFile(f)
	if err != nil {
		return err
	}
	if _, err := x.meta(f, e, &st, fresh); err != nil {
		return err
	}
	if x.version == tree.Snapshot {
		if err := setTime(f, e.Time); err != nil {
			return err
		}
	}
	return x.settle(f)
}

// content writes the parts of a file that differ from the entry, and returns the number of bytes written.
func (x *writing) content(f *os.File, o *output) (written uint64, err error) {
	var size uint64 // the file is at least this long
	if o.exists {
		if size = o.stat.size; size > o.Size {
			if err := f.Truncate(int64(o.Size)); err != nil {
				return 0, err
			}
			size = o.Size
		}
	}
	existing := x.openExisting(f, o)
	defer existing.close()
	for l, err := range x.trees.Leaves(x.ctx, &o.Entry, x.version) {
		if err != nil {
			return written, err
		}
		if existing.matches(l) {
			continue
		}
		n, end, err := x.leaf(f, l, o.exists)
		x.wrote(n)
		written, size = written+n, max(size, end)
		if err != nil {
			return written, err
		}
	}
	if size != o.Size { // it ends with a hole
		err = f.Truncate(int64(o.Size))
	}
	return written, err
}

// leaf writes a chunk or makes a hole. It returns the size of the chunk, and a lower bound for the file's length.
func (x *writing) leaf(f *os.File, l tree.Leaf, exists bool) (n, end uint64, err error) {
	if l.ID.IsZero() {
		if exists {
			err = punchHole(f, l.At, l.Bytes)
		}
		return 0, 0, err
	}
	err = x.trees.Chunk(l, func(plain []byte) (err error) {
		if exists {
			end = l.At + l.Bytes
			_, err = f.WriteAt(plain, int64(l.At))
		} else {
			end, err = writeSparse(f, plain, l.At)
		}
		return err
	})
	return l.Bytes, end, err
}

const page = 4096

// writeSparse writes all but the pages that are zero. It returns where the last one that it wrote ends.
func writeSparse(f io.WriterAt, data []byte, at uint64) (end uint64, err error) {
	start := 0 // of what is to be written
	for i := 0; i <= len(data); {
		n := page - int((at+uint64(i))%page)
		zero := i+n <= len(data) && n == page && bytes.Equal(data[i:i+n], zeros[:page])
		if zero || i == len(data) {
			if start < i {
				end = at + uint64(i)
				if _, err := f.WriteAt(data[start:i], int64(at)+int64(start)); err != nil {
					return end, err
				}
			}
			start = i + n
			if i == len(data) {
				return end, nil
			}
		}
		i = min(i+n, len(data))
	}
	return end, nil
}

// existingFile tells which chunks and holes an existing file already has. Leaves must be queried in order.
type existingFile struct {
	f     *os.File // nil if nothing is known, as of a new file
	size  uint64
	key   *tree.Key
	next  func() (tree.Leaf, error, bool) // of what the cache says; nil if the file must be read
	close func()
	at    tree.Leaf
}

func (x *writing) openExisting(f *os.File, o *output) *existingFile {
	e := &existingFile{key: x.key, close: func() {}}
	if !o.exists {
		return e
	}
	e.f, e.size = f, o.stat.size
	if o.known != nil && x.hasLists(&o.known.Entry) {
		e.next, e.close = iter.Pull2(x.trees.Leaves(x.ctx, &o.known.Entry, x.version))
	}
	return e
}

// hasLists reports whether the store has the lists of a file. It need not have the chunks.
func (x *writing) hasLists(e *tree.Entry) bool {
	for _, err := range x.trees.Leaves(x.ctx, e, x.version) {
		if err != nil {
			return false
		}
	}
	return true
}

// matches reports whether the file is known to have this leaf in its place.
func (e *existingFile) matches(l tree.Leaf) bool {
	switch {
	case e.f == nil:
		return false
	case e.next == nil && l.ID.IsZero(): // to make a hole is cheaper than to read zeros
		return false
	case e.next == nil:
		same, err := e.reads(l)
		return err == nil && same
	}
	for e.at.Bytes == 0 || e.at.At < l.At {
		var err error
		var ok bool
		if e.at, err, ok = e.next(); err != nil || !ok {
			e.next, e.f = nil, nil // the rest is written
			return false
		}
	}
	return e.at == l && l.At+l.Bytes <= e.size
}

var chunkBuffers = sync.Pool{New: func() any { return new([tree.MaxChunk]byte) }}

// reads reports whether the file has the leaf at its offset, by reading that range. It skips the file's holes.
func (e *existingFile) reads(l tree.Leaf) (bool, error) {
	switch {
	case l.At+l.Bytes > e.size:
		return false, nil
	case l.Bytes > tree.MaxChunk && !l.ID.IsZero():
		return false, &tree.Error{ID: l.ID, Reason: "larger than the maximum size of a chunk"}
	}
	buf := chunkBuffers.Get().(*[tree.MaxChunk]byte)
	defer chunkBuffers.Put(buf)
	if !l.ID.IsZero() {
		if _, err := e.f.ReadAt(buf[:l.Bytes], int64(l.At)); err != nil {
			return false, ignoreEOF(err)
		}
		return e.key.Name(buf[:l.Bytes]) == l.ID, nil
	}
	for at, end := l.At, l.At+l.Bytes; at < end; {
		from, to := nextData(e.f, at, end)
		if at = from; at >= end {
			break
		}
		b := buf[:min(to-at, end-at, tree.HoleGrain)]
		if _, err := e.f.ReadAt(b, int64(at)); err != nil {
			return false, ignoreEOF(err)
		}
		if !bytes.Equal(b, zeros[:len(b)]) {
			return false, nil
		}
		at += uint64(len(b))
	}
	return true, nil
}

// ignoreEOF returns nil for the end of a file that has become shorter.
func ignoreEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}
