package tree

import (
	"context"
	"fmt"
	"io/fs"
	"iter"
)

// Reader reads trees.
type Reader struct {
	// Get returns the plain bytes of an object, which it has verified. They may be in the Scratch.
	Get func(ID, *Scratch) ([]byte, error)
	// Packages and Snapshots limit the trees that are read. They are checked against the totals in the root.
	Packages, Snapshots Limits
	// OneKey says that chunks with different IDs differ, so Diff need not read them.
	OneKey bool
}

// Limits returns those of trees of a version.
func (r *Reader) Limits(version Version) Limits {
	if version == Snapshot {
		return r.Snapshots
	}
	return r.Packages
}

// Object reads a tree object and checks that it is what c says, and that a root is within the limits.
func (r *Reader) Object(c Child) (*Object, error) {
	o, err := r.Unbounded(c)
	if err == nil && c.root {
		err = r.Limits(o.Version).Check(o.Totals, ".")
	}
	return o, err
}

// Unbounded is Object without limits.
func (r *Reader) Unbounded(c Child) (*Object, error) {
	plain, err := r.Get(c.ID, nil)
	if err != nil {
		return nil, err
	}
	o, err := Decode(plain)
	if err != nil {
		return nil, &Error{c.ID, err.Error()}
	}
	switch {
	case !c.fits(o):
		return nil, &Error{c.ID, "the object is not of the kind that its parent object records"}
	case !c.root && o.Totals != c.Totals:
		return nil, &Error{c.ID, "the object's totals differ from the totals that its parent object records"}
	case c.level != anyLevel && o.Totals == Totals{} && !c.only: // older releases gave one in 256 empty directories a single empty part
		return nil, &Error{c.ID, "an empty part"}
	}
	return o, nil
}

// Root returns the root directory of a tree of a version, as an entry without a name.
func (r *Reader) Root(id ID, version Version) (*Entry, error) {
	if version == Package {
		o, err := r.Object(PackageRoot(id))
		if err != nil {
			return nil, err
		}
		return &Entry{Kind: Dir, Mode: ModeDir, Dir: Ref{id, o.Totals}}, nil
	}
	o, err := r.Object(StateRoot(id))
	if err != nil {
		return nil, err
	}
	return o.Root.Entry(), nil
}

// Entries yields the entries of a directory in order of names. It holds one part of the directory in memory at a time.
// An error ends the sequence.
func (r *Reader) Entries(ctx context.Context, dir *Entry, version Version) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		last := ""
		r.eachEntry(ctx, dir.Children(version)[0], func(e *Entry, err error) bool {
			if err == nil && e.Name <= last {
				yield(nil, fmt.Errorf("%w: %q out of order", ErrBadName, e.Name))
				return false
			}
			if err == nil {
				last = e.Name
			}
			return yield(e, err) && err == nil
		})
	}
}

// eachEntry reports whether yield went on to the end.
func (r *Reader) eachEntry(ctx context.Context, c Child, yield func(*Entry, error) bool) bool {
	err := ctx.Err()
	var o *Object
	if err == nil {
		o, err = r.Object(c)
	}
	if err != nil {
		yield(nil, err)
		return false
	}
	for i := range o.Entries {
		if !yield(&o.Entries[i], nil) {
			return false
		}
	}
	for _, part := range o.Parts() {
		if !r.eachEntry(ctx, part, yield) {
			return false
		}
	}
	return true
}

// Leaf is a chunk or a hole, and where in its file it is. A hole has no ID.
type Leaf struct {
	Ref
	At uint64
}

// Leaves yields the chunks and holes of a file, in order. An error ends the sequence.
func (r *Reader) Leaves(ctx context.Context, file *Entry, version Version) iter.Seq2[Leaf, error] {
	return func(yield func(Leaf, error) bool) {
		var at uint64
		for _, c := range file.Children(version) {
			if !r.eachLeaf(ctx, c, &at, yield) {
				return
			}
		}
	}
}

func (r *Reader) eachLeaf(ctx context.Context, c Child, at *uint64, yield func(Leaf, error) bool) bool {
	if c.Kind == Chunk || c.Kind == Hole {
		l := Leaf{c.Ref, *at}
		*at += c.Bytes
		return yield(l, nil)
	}
	err := ctx.Err()
	var o *Object
	if err == nil {
		o, err = r.Object(c)
	}
	if err != nil {
		yield(Leaf{}, err)
		return false
	}
	for _, part := range o.Parts() {
		if !r.eachLeaf(ctx, part, at, yield) {
			return false
		}
	}
	return true
}

// Chunk calls use with the bytes of a leaf that is no hole. They are valid until use returns.
func (r *Reader) Chunk(l Leaf, use func(plain []byte) error) error {
	in := NewScratch()
	defer in.Release()
	plain, err := r.Get(l.ID, in)
	if err != nil {
		return err
	}
	if uint64(len(plain)) != l.Bytes {
		return &Error{l.ID, fmt.Sprintf("%d bytes where %d are expected", len(plain), l.Bytes)}
	}
	return use(plain)
}

// Walk calls each for an entry of a snapshot and, if it is a directory, for all beneath it. A directory comes before
// what is in it, names in ascending order of their bytes. fs.SkipDir and fs.SkipAll mean what they mean to fs.WalkDir.
func (r *Reader) Walk(ctx context.Context, path string, e *Entry, each func(string, *Entry) error) error {
	err := r.walk(ctx, path, e, 0, each)
	if err == fs.SkipAll {
		return nil
	}
	return err
}

func (r *Reader) walk(ctx context.Context, path string, e *Entry, depth int, each func(string, *Entry) error) error {
	if e.Kind == Dir && depth > r.Snapshots.Depth || len(path) > r.Snapshots.Path {
		return &EntryError{path, ErrTooDeep}
	}
	err := each(path, e)
	if e.Kind != Dir || err != nil {
		if err == fs.SkipDir && e.Kind == Dir {
			err = nil
		}
		return err
	}
	for sub, err := range r.Entries(ctx, e, Snapshot) {
		if err == nil {
			err = r.walk(ctx, Join(path, sub.Name), sub, depth+1, each)
		}
		if err == fs.SkipDir {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
