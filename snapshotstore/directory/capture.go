package directory

import (
	"cmp"
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/internal/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Captured is a directory as it was at one moment. It no longer depends on that directory.
type Captured struct {
	scan *scan
	top  *item
}

// Capture is the part of a snapshot's Scan for which the writers must stand still. It lists the entries. Of the files
// that the cache does not know, it clones the large ones if it can, and reads the others. The caller must call Close.
//
// It writes no cache, and so need not sync the file system.
func Capture(ctx context.Context, dir string, objects *tree.Writer, opts ScanOptions) (*Captured, error) {
	opts.Next = nil
	s := newScan(ctx, objects, opts)
	s.clones = newClones(dir, opts)
	s.listed = paged.NewLog(cmp.Or(opts.TempDir, s.clones.dir), listingMemory)
	c := &Captured{scan: s}
	var err error
	if c.top, err = s.top(dir); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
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

// Close frees the clones and the list of entries.
func (c *Captured) Close() {
	c.scan.clones.close()
	c.scan.listed.Close()
}

const (
	listingMemory = 4 << 20  // bytes of encoded entries that a capture keeps in memory
	listingPiece  = 32 << 10 // bytes of them that are put aside together
)

// listing has the entries of a captured directory, in order. The complete ones are encoded, for there may be millions.
type listing struct {
	pieces []piece
	rest   []byte // the entries after the last piece
}

// piece is a directory, a cloned file, or some complete entries.
type piece struct {
	open    *item // nil for complete entries
	encoded int64 // where those are in scan.listed
}

func (l *listing) add(x *item, listed *paged.Log) {
	if x.listing != nil || x.clone != nil {
		l.putAside(listed)
		l.pieces = append(l.pieces, piece{open: new(*x)})
	} else if l.rest = tree.AppendEntry(l.rest, tree.Snapshot, &x.Entry); len(l.rest) > listingPiece {
		l.putAside(listed)
	}
}

func (l *listing) putAside(listed *paged.Log) {
	if len(l.rest) > 0 {
		l.pieces = append(l.pieces, piece{encoded: listed.Append(l.rest)})
		l.rest = nil
	}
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
	for _, p := range x.listing.pieces {
		if p.open == nil {
			if err := s.addEncoded(entries, p.encoded); err != nil {
				return err
			}
			continue
		}
		path := tree.Join(rel, p.open.Name)
		if err := s.complete(p.open, path); err != nil {
			return tree.At(path, err)
		}
		if err := entries.Add(&p.open.Entry, p.open.content); err != nil {
			return err
		}
	}
	x.Dir, x.content, err = entries.Finish()
	return err
}

func (s *scan) addEncoded(to *tree.DirWriter, at int64) error {
	encoded, err := s.listed.At(at)
	if err != nil {
		return err
	}
	for from := tree.NewDecoder(encoded, tree.Snapshot); from.More(); {
		e := from.Entry()
		if from.Failed() {
			return errors.New("the directory has an entry that a snapshot cannot contain")
		}
		if err := to.Add(&e, tree.ID{}); err != nil {
			return err
		}
	}
	return nil
}
