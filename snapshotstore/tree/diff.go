package tree

import (
	"bytes"
	"cmp"
	"context"
	"io/fs"
	"iter"
	"slices"
)

// Change is a path in which two snapshots differ.
type Change struct {
	Path string
	// Old is nil where the path was added, New where it was removed. Both are set where an entry of the same kind has
	// other content or metadata.
	Old, New *Entry
}

// Diff calls each for every path at which snapshot b differs from a, in the order of Walk. An added or removed
// directory is followed by all its contents. An entry whose kind changed is reported as removed and added. Diff ignores
// times, and skips subtrees with equal IDs. each may return fs.SkipAll to stop.
func (r *Reader) Diff(ctx context.Context, a, b ID, each func(Change) error) error {
	d := &differ{r: r, ctx: ctx, each: each}
	if err := d.roots(a, b); err != fs.SkipAll {
		return err
	}
	return nil
}

type differ struct {
	r    *Reader
	ctx  context.Context // of the one call of Diff
	each func(Change) error
}

func (d *differ) roots(a, b ID) error {
	if a == b {
		return nil
	}
	old, err := d.r.Object(StateRoot(a))
	if err != nil {
		return err
	}
	now, err := d.r.Object(StateRoot(b))
	if err != nil || old.Root.Content == now.Root.Content {
		return err
	}
	return d.both(".", old.Root.Entry(), now.Root.Entry(), 0)
}

// both compares two entries of the same name.
func (d *differ) both(path string, a, b *Entry, depth int) error {
	if a.Kind != b.Kind {
		if err := d.one(path, a, true, depth); err != nil {
			return err
		}
		return d.one(path, b, false, depth)
	}
	same, err := d.sameEntry(a, b)
	if err != nil {
		return err
	}
	if !same {
		if err := d.each(Change{path, a, b}); err != nil {
			return err
		}
	}
	if a.Kind != Dir || a.Dir.ID == b.Dir.ID {
		return nil
	}
	return d.dirs(path, a, b, depth)
}

// sameEntry compares entries without their times, and directories without what is in them.
func (d *differ) sameEntry(a, b *Entry) (bool, error) {
	if a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID || !slices.Equal(a.Xattrs, b.Xattrs) || a.Target != b.Target || a.Size != b.Size {
		return false, nil
	}
	if SameContent(a, b) {
		return true, nil
	}
	next, stop := iter.Pull2(d.r.Leaves(d.ctx, b, Snapshot))
	defer stop()
	for old, errA := range d.r.Leaves(d.ctx, a, Snapshot) {
		now, errB, _ := next()
		if err := cmp.Or(errA, errB); err != nil {
			return false, err
		}
		if same, err := d.sameLeaf(old, now); !same {
			return false, err
		}
	}
	return true, nil
}

// sameLeaf reads chunks whose IDs differ: under another key, equal files have the same chunks with other IDs.
func (d *differ) sameLeaf(a, b Leaf) (same bool, err error) {
	if a == b || d.r.OneKey || a.Bytes != b.Bytes || a.ID == (ID{}) || b.ID == (ID{}) {
		return a == b, nil
	}
	err = d.r.Chunk(a, func(old []byte) error {
		return d.r.Chunk(b, func(now []byte) error {
			same = bytes.Equal(old, now)
			return nil
		})
	})
	return same, err
}

// SameContent reports whether two files have the same content, by its IDs.
func SameContent(a, b *Entry) bool {
	return a.Size == b.Size && a.Level == b.Level && slices.Equal(a.Refs, b.Refs)
}

// dirs goes through two directories side by side.
func (d *differ) dirs(path string, a, b *Entry, depth int) error {
	if depth > d.r.Snapshots.Depth {
		return &EntryError{path, ErrTooDeep}
	}
	nextA, stopA := iter.Pull2(d.r.Entries(d.ctx, a, Snapshot))
	defer stopA()
	nextB, stopB := iter.Pull2(d.r.Entries(d.ctx, b, Snapshot))
	defer stopB()
	old, errA, okA := nextA()
	now, errB, okB := nextB()
	for okA || okB {
		if errA != nil {
			return errA
		}
		if errB != nil {
			return errB
		}
		var err error
		switch {
		case !okB || okA && old.Name < now.Name:
			err = d.one(Join(path, old.Name), old, true, depth+1)
			old, errA, okA = nextA()
		case !okA || now.Name < old.Name:
			err = d.one(Join(path, now.Name), now, false, depth+1)
			now, errB, okB = nextB()
		default:
			err = d.both(Join(path, old.Name), old, now, depth+1)
			old, errA, okA = nextA()
			now, errB, okB = nextB()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// one reports an entry that only one of the snapshots has, and what is beneath it.
func (d *differ) one(path string, e *Entry, old bool, depth int) error {
	return d.r.walk(d.ctx, path, e, depth, func(path string, sub *Entry) error {
		if old {
			return d.each(Change{Path: path, Old: sub})
		}
		return d.each(Change{Path: path, New: sub})
	})
}
