package directory

import (
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Captured is a directory as it was at one moment. It no longer depends on that directory.
type Captured struct {
	scan *scan
	top  *item
}

// Capture is the part of a snapshot's Scan for which the writers must stand still. It lists the entries in memory. Of the files
// that the cache does not know, it clones the large ones if it can, and reads the others. The caller must call Close.
//
// It writes no cache, and so need not sync the file system.
func Capture(ctx context.Context, dir string, objects *tree.Writer, opts ScanOptions) (*Captured, error) {
	opts.Next = nil
	s := newScan(ctx, objects, opts)
	s.clones = newClones(dir, opts)
	top, err := s.top(dir)
	if err != nil {
		s.clones.close()
		return nil, err
	}
	return &Captured{s, top}, nil
}

// Changed is Scanned.Changed.
func (c *Captured) Changed() uint64 { return c.scan.changed.Load() }

// Finish reads the clones and makes the objects of the directories.
func (c *Captured) Finish(ctx context.Context) (Scanned, error) {
	c.scan.ctx = ctx
	if err := c.scan.complete(c.top, "."); err != nil {
		return Scanned{}, err
	}
	return c.scan.result(c.top), nil
}

// Close frees the clones.
func (c *Captured) Close() { c.scan.clones.close() }

// listing has the entries of a captured directory, in order. The complete ones are encoded, for there may be millions.
type listing struct {
	open []openEntry
	rest []byte // the entries after the last open one
}

// openEntry is a directory or a cloned file.
type openEntry struct {
	before []byte // the entries since the previous open one
	item   item
}

func (l *listing) add(x *item) {
	if x.listing == nil && x.clone == nil {
		l.rest = tree.AppendEntry(l.rest, tree.Snapshot, &x.Entry)
		return
	}
	l.open = append(l.open, openEntry{l.rest, *x})
	l.rest = nil
}

// complete gives an open entry its content.
func (s *scan) complete(x *item, rel string) (err error) {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	if x.clone != nil {
		defer x.clone.Close() // while it exists, the program's overwrites take room
		s.objects.Workers.Do(func() { err = s.chunks(x.clone, x) })
		return err
	}
	entries := s.objects.Dir()
	for _, e := range x.listing.open {
		if err := addEncoded(entries, e.before); err != nil {
			return err
		}
		path := tree.Join(rel, e.item.Name)
		if err := s.complete(&e.item, path); err != nil {
			return tree.At(path, err)
		}
		if err := entries.Add(&e.item.Entry, e.item.content); err != nil {
			return err
		}
	}
	if err := addEncoded(entries, x.listing.rest); err != nil {
		return err
	}
	x.Dir, x.content, err = entries.Finish()
	return err
}

func addEncoded(to *tree.DirWriter, encoded []byte) error {
	for from := tree.NewDecoder(encoded, tree.Snapshot); from.More(); {
		e := from.Entry()
		if from.Failed() {
			return errors.New("it has an entry that no snapshot can hold")
		}
		if err := to.Add(&e, tree.ID{}); err != nil {
			return err
		}
	}
	return nil
}
