package directory

import (
	"cmp"
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Captured is a copy of a directory as it was at one moment. Later changes to the directory do not affect it.
type Captured struct {
	scan *scan
	top  *item
}

// Capture does the part of a snapshot's Scan during which the directory's writers must be paused. It lists all entries. Of the files that are not in
// the scan cache, it clones the large ones (reflink) if it can, and reads the others. The caller must call Close.
//
// It writes no cache, and so need not sync the file system.
func Capture(ctx context.Context, dir string, objects *tree.Writer, opts ScanOptions) (*Captured, error) {
	opts.Next = nil
	s := newScan(ctx, objects, opts)
	s.clones = newCloneSet(dir, opts)
	s.listed = paged.NewLog(cmp.Or(opts.TempDir, s.clones.dir), listingMemoryBytes)
	c := &Captured{scan: s}
	var err error
	if c.top, err = s.top(dir); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Changed returns the number of files that changed while they were being read: see Scanned.Changed.
func (c *Captured) Changed() uint64 { return c.scan.changed.Load() }

// Finish reads the cloned files, and creates the tree objects for the directories.
func (c *Captured) Finish(ctx context.Context) (Scanned, error) {
	c.scan.ctx = ctx
	if err := c.scan.finishCapturedEntry(c.top, "."); err != nil {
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
	listingMemoryBytes  = 4 << 20  // bytes of encoded directory entries that a capture keeps in memory
	listingSegmentBytes = 32 << 10 // bytes of encoded directory entries that are written to the log as one piece
)

// capturedListing has the entries of a captured directory, in order. Finished entries are stored encoded, because there may be millions.
type capturedListing struct {
	pieces []listingSegment
	rest   []byte // the encoded entries after the last piece
}

// listingSegment is either one unfinished entry (a directory or cloned file), or a run of finished, encoded entries.
type listingSegment struct {
	open    *item // nil for a run of finished entries
	encoded int64 // offset of the finished entries in scan.listed
}

func (l *capturedListing) add(x *item, listed *paged.Log) {
	if x.listing != nil || x.clone != nil {
		l.flushToLog(listed)
		l.pieces = append(l.pieces, listingSegment{open: new(*x)})
	} else if l.rest = tree.AppendEntry(l.rest, tree.Snapshot, &x.Entry); len(l.rest) > listingSegmentBytes {
		l.flushToLog(listed)
	}
}

func (l *capturedListing) flushToLog(listed *paged.Log) {
	if len(l.rest) > 0 {
		l.pieces = append(l.pieces, listingSegment{encoded: listed.Append(l.rest)})
		l.rest = nil
	}
}

// finishCapturedEntry reads the content of a captured directory or cloned file.
func (s *scan) finishCapturedEntry(x *item, rel string) (err error) {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	if x.clone != nil {
		defer x.clone.Close() // close the clone early, because the service's overwrites use extra disk space while it exists
		s.objects.Workers.Do(func() { err = s.chunks(x.clone, x) })
		return err
	}
	entries := s.objects.Dir()
	for _, p := range x.listing.pieces {
		if p.open == nil {
			if err := s.addEncodedEntries(entries, p.encoded); err != nil {
				return err
			}
			continue
		}
		path := tree.Join(rel, p.open.Name)
		if err := s.finishCapturedEntry(p.open, path); err != nil {
			return tree.At(path, err)
		}
		if err := entries.Add(&p.open.Entry, p.open.content); err != nil {
			return err
		}
	}
	x.Dir, x.content, err = entries.Finish()
	return err
}

func (s *scan) addEncodedEntries(to *tree.DirWriter, at int64) error {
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
