package scancache

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Writer writes a new cache beside the old one. After an error it writes no more, and Commit returns the error.
type Writer struct {
	old     *Cache
	f       disk.File
	created [8]byte
	at      int64
	files   uint64
	same    uint64 // files that came from the old cache
	buf     []byte
	err     error
}

// Replace starts a new cache that will replace c. created must differ from the value of every earlier cache, so that
// stale blocks are rejected.
func (c *Cache) Replace(created int64) *Writer {
	w := &Writer{old: c, at: headerLen}
	binary.LittleEndian.PutUint64(w.created[:], uint64(created))
	temp := c.path + disk.TempSuffix
	if _, err := os.Lstat(temp); err == nil { // of a try that failed
		_ = c.disk.Remove(temp)
	}
	if w.f, w.err = c.disk.Create(temp); w.err == nil {
		_, w.err = w.f.WriteAt(append([]byte(magic), w.created[:]...), 0)
	}
	return w
}

// Remove removes the cache. An open Cache can still be read.
func (c *Cache) Remove() error {
	c.removed = true
	err := c.disk.Remove(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = c.disk.SyncDir(filepath.Dir(c.path))
	}
	return err
}

// block writes one block and returns its offset, or 0 if it was not written.
func (w *Writer) block(kind byte, payload []byte) uint64 {
	if w.err != nil || len(payload)+1 > maxBlock {
		return 0
	}
	at := uint64(w.at)
	plain := append(w.buf[:0], w.created[:]...)
	plain = binary.LittleEndian.AppendUint64(plain, at)
	plain = append(append(plain, kind), payload...)
	sum := w.old.key.Name(plain)
	head := binary.LittleEndian.AppendUint32(nil, uint32(len(plain)-16))
	out := append(append(head, sum[:]...), plain[16:]...)
	w.buf = plain
	if _, w.err = w.f.WriteAt(out, w.at); w.err != nil {
		return 0
	}
	w.at += int64(len(out))
	return at
}

func (w *Writer) full() bool { return w.err != nil || w.at > maxSize }

// Commit finishes the cache and replaces the old one, unless both have the same records. root is the result of
// DirWriter.Finish for the root directory.
func (w *Writer) Commit(root uint64) error {
	if w.err == nil && w.old.f != nil && !w.old.removed && w.same == w.files && w.same == w.old.files {
		w.Drop()
		return nil
	}
	end := binary.LittleEndian.AppendUint64(nil, root)
	w.block(kindEnd, binary.LittleEndian.AppendUint64(end, w.files))
	if w.err == nil {
		w.err = w.f.Sync()
	}
	if w.err != nil {
		w.Drop()
		return w.err
	}
	path, d := w.old.path, w.old.disk
	err := w.f.Close()
	w.f = nil
	if err == nil {
		err = d.Rename(path+disk.TempSuffix, path)
	}
	if err != nil {
		_ = d.Remove(path + disk.TempSuffix)
		return err
	}
	return d.SyncDir(filepath.Dir(path))
}

// Drop removes what was written. After Commit it does nothing.
func (w *Writer) Drop() {
	if w.f != nil {
		w.f.Close()
		w.f = nil
		_ = w.old.disk.Remove(w.old.path + disk.TempSuffix)
	}
}

// DirWriter collects the records of one directory, in ascending order of names.
type DirWriter struct {
	w      *Writer
	part   []byte
	blocks []byte
}

// Dir returns a DirWriter. That of a nil Writer writes nothing.
func (w *Writer) Dir() *DirWriter { return &DirWriter{w: w} }

// File adds a file.
func (d *DirWriter) File(f *File) {
	if d.w == nil || d.w.full() {
		return
	}
	d.part = tree.AppendTime(append(d.part, 'f'), f.Ctime)
	d.part = binary.AppendUvarint(d.part, f.Dev)
	d.part = binary.AppendUvarint(d.part, f.Ino)
	d.part = tree.AppendEntry(d.part, tree.Snapshot, &f.Entry)
	d.w.files++
	if f.old {
		d.w.same++
	}
	d.flush(fullBlock)
}

// Dir adds a directory; at is what Finish returned for it.
func (d *DirWriter) Dir(name string, at uint64) {
	if d.w == nil || at == 0 || d.w.full() {
		return
	}
	d.part = binary.AppendUvarint(tree.AppendString(append(d.part, 'd'), name), at)
	d.flush(fullBlock)
}

// flush writes the buffered records if they exceed most bytes.
func (d *DirWriter) flush(most int) {
	if len(d.part) <= most {
		return
	}
	if at := d.w.block(kindRecords, d.part); at != 0 {
		d.blocks = binary.LittleEndian.AppendUint64(d.blocks, at)
	}
	d.part = d.part[:0]
}

// Finish ends the directory and returns the offset of its index, or 0 if it has no records.
func (d *DirWriter) Finish() uint64 {
	d.flush(0)
	if len(d.blocks) == 0 {
		return 0
	}
	return d.w.block(kindIndex, d.blocks)
}

// Trim removes the oldest caches of a directory if there are too many, and those that were never completed.
func Trim(d disk.Disk, dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var caches []os.FileInfo
	for _, f := range files {
		if filepath.Ext(f.Name()) == disk.TempSuffix {
			if err := d.Remove(filepath.Join(dir, f.Name())); err != nil {
				return err
			}
			continue
		}
		if info, err := f.Info(); err == nil {
			caches = append(caches, info)
		}
	}
	slices.SortFunc(caches, func(a, b os.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, info := range caches[:max(len(caches)-maxCaches, 0)] {
		if err := d.Remove(filepath.Join(dir, info.Name())); err != nil {
			return err
		}
	}
	return nil
}
