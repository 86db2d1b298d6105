package directory

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// VerifyOptions configure Verify.
type VerifyOptions struct {
	// Most is the maximum number of differences to return; default 100.
	Most int
}

// Difference is one way in which a directory differs from the snapshot.
type Difference struct{ Path, What string }

func (d Difference) String() string { return d.Path + ": " + d.What }

// Verify reads a directory and returns the first differences from a snapshot: in content, metadata and times. They are
// in the order of tree.Reader.Walk. Verify needs the lists and directories of the snapshot, not its chunks.
// It compares owners only if the process is root.
func (w *Writer) Verify(ctx context.Context, root tree.ID, dir string, opts VerifyOptions) ([]Difference, error) {
	diffs, err := w.verify(ctx, root, dir, opts)
	if err != nil {
		return diffs, fmt.Errorf("verify %q against snapshot %s: %w", dir, root, err)
	}
	return diffs, nil
}

func (w *Writer) verify(ctx context.Context, root tree.ID, dir string, opts VerifyOptions) ([]Difference, error) {
	key, err := w.Key(root)
	if err != nil {
		return nil, err
	}
	e, err := w.Trees.Root(root, tree.Snapshot)
	if err != nil {
		return nil, err
	}
	if opts.Most <= 0 {
		opts.Most = 100
	}
	top, err := openDir(dir)
	if err != nil {
		return nil, err
	}
	defer top.Close()
	v := &verifier{trees: w.Trees, ctx: ctx, opts: opts, top: top, key: key, workers: make(tree.Workers, w.Workers),
		isRoot: os.Geteuid() == 0}
	if err = v.dir(top, e, ".", 0); errors.Is(err, errEnough) {
		err = nil
	}
	return v.found, err
}

// errEnough ends a comparison that has found as many differences as were asked for.
var errEnough = errors.New("enough differences")

type verifier struct {
	trees   *tree.Reader
	ctx     context.Context // of the one call of Verify
	opts    VerifyOptions
	top     *os.File
	key     *tree.Key
	workers tree.Workers
	isRoot  bool
	found   []Difference
}

func (v *verifier) note(path string, what ...string) error {
	for _, w := range what {
		if len(v.found) == v.opts.Most {
			return errEnough
		}
		v.found = append(v.found, Difference{path, w})
	}
	return nil
}

// dir compares an open directory and all beneath it.
func (v *verifier) dir(f *os.File, e *tree.Entry, rel string, depth int) error {
	if depth > v.trees.Snapshots.Depth {
		return &tree.EntryError{Path: rel, Err: tree.ErrTooDeep}
	}
	have, err := f.Readdirnames(-1)
	if err != nil {
		return &tree.EntryError{Path: rel, Err: err}
	}
	slices.Sort(have)
	what, err := v.metaOpen(f, e)
	if err != nil {
		return &tree.EntryError{Path: rel, Err: err}
	}
	if err := v.note(rel, what...); err != nil {
		return err
	}
	d := &verifyDir{verifier: v, f: f, rel: rel, depth: depth, have: have}
	var some []*tree.Entry
	for sub, err := range v.trees.Entries(v.ctx, e, tree.Snapshot) {
		if err != nil {
			return tree.At(rel, err)
		}
		if some = append(some, sub); len(some) == atOnce {
			if err := d.window(some); err != nil {
				return err
			}
			some = nil
		}
	}
	if err := d.window(some); err != nil {
		return err
	}
	return d.extraBefore("")
}

// verifyDir is one directory being compared.
type verifyDir struct {
	*verifier
	f     *os.File
	rel   string
	depth int
	have  []string // names not met yet
}

// extraBefore reports the names on disk that sort before name and are not in the snapshot. "" means all remaining names.
func (d *verifyDir) extraBefore(name string) error {
	for len(d.have) > 0 && (name == "" || d.have[0] < name) {
		if err := d.note(tree.Join(d.rel, d.have[0]), "not in the snapshot"); err != nil {
			return err
		}
		d.have = d.have[1:]
	}
	return nil
}

// window compares some entries: directories in this goroutine, all others on the workers.
func (d *verifyDir) window(some []*tree.Entry) error {
	what, errs := make([][]string, len(some)), make([]error, len(some))
	var others sync.WaitGroup
	for i, e := range some {
		if e.Kind != tree.Dir {
			d.workers.Go(&others, func() { what[i], errs[i] = d.compare(e) })
		}
	}
	others.Wait()
	for i, e := range some {
		if err := d.extraBefore(e.Name); err != nil {
			return err
		}
		if len(d.have) > 0 && d.have[0] == e.Name {
			d.have = d.have[1:]
		}
		err := errs[i]
		if e.Kind == tree.Dir {
			err = d.child(e)
		} else if err == nil {
			err = d.note(tree.Join(d.rel, e.Name), what[i]...)
		}
		if errors.Is(err, errEnough) {
			return err
		}
		if err != nil {
			return tree.At(tree.Join(d.rel, e.Name), err)
		}
	}
	return nil
}

func (d *verifyDir) child(e *tree.Entry) error {
	rel := tree.Join(d.rel, e.Name)
	sub, err := openDirAt(d.f, e.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return d.note(rel, "missing")
	case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP):
		return d.note(rel, "not a directory")
	case err != nil:
		return err
	}
	defer sub.Close()
	return d.dir(sub, e, rel, d.depth+1)
}

// compare returns the differences of an entry that is not a directory.
func (d *verifyDir) compare(e *tree.Entry) ([]string, error) {
	st, err := statAt(d.f, e.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return []string{"missing"}, nil
	case err != nil:
		return nil, err
	case e.Kind == tree.HardLink:
		if !isSameFile(d.top, e.Target, &st) {
			return []string{fmt.Sprintf("should be a hard link to %q, but is a separate file", e.Target)}, nil
		}
		return nil, nil
	case st.kind != e.Kind:
		return []string{"not the same type of file"}, nil
	case e.Kind == tree.File:
		return d.compareFile(e)
	}
	what := d.meta(e, &st, nil)
	if e.Kind == tree.Symlink {
		to, err := readlinkAt(d.f, e.Name)
		if err != nil {
			return nil, err
		}
		if to != e.Target {
			what = append(what, fmt.Sprintf("leads to %q, not %q", to, e.Target))
		}
	}
	return what, nil
}

// isSameFile reports whether a path below top leads to the file that st describes.
func isSameFile(top *os.File, path string, st *fileStat) bool {
	dir, name, err := parentOf(top, path)
	if err != nil {
		return false
	}
	defer dir.Close()
	to, err := statAt(dir, name)
	return err == nil && to.inode == st.inode
}

func (d *verifyDir) compareFile(e *tree.Entry) ([]string, error) {
	f, err := openFileAt(d.f, e.Name, unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	what, err := d.metaOpen(f, e)
	if err != nil {
		return nil, err
	}
	st, err := statFile(f)
	if err != nil {
		return nil, err
	}
	if st.size != e.Size {
		what = append(what, fmt.Sprintf("%d bytes, not %d", st.size, e.Size))
	}
	at, same, err := compareContent(d.ctx, d.trees, &existingFile{f: f, size: st.size, key: d.key}, e)
	if err == nil && !same && st.size >= e.Size {
		what = append(what, fmt.Sprintf("different content, at or after byte %d", at))
	}
	return what, err
}

// compareContent compares the bytes of a file. If they are not the same it returns where the first leaf that differs begins.
func compareContent(ctx context.Context, trees *tree.Reader, existing *existingFile, e *tree.Entry) (at uint64, same bool, err error) {
	for l, err := range trees.Leaves(ctx, e, tree.Snapshot) {
		if err == nil {
			same, err = existing.reads(l)
		}
		if err != nil || !same {
			return l.At, false, err
		}
	}
	return 0, true, nil
}

// metaOpen compares the metadata of an open file or directory.
func (v *verifier) metaOpen(f *os.File, e *tree.Entry) ([]string, error) {
	st, err := statFile(f)
	if err != nil {
		return nil, err
	}
	xattrs, err := readXattrs(f)
	if err != nil {
		return nil, err
	}
	return v.meta(e, &st, xattrs), nil
}

func (v *verifier) meta(e *tree.Entry, st *fileStat, xattrs []tree.Xattr) (what []string) {
	if v.isRoot && !st.hasOwnerOf(e) {
		what = append(what, fmt.Sprintf("owner %d:%d, not %d:%d", st.uid, st.gid, e.UID, e.GID))
	}
	if e.Kind != tree.Symlink && st.mode != e.Mode {
		what = append(what, fmt.Sprintf("mode %04o, not %04o", st.mode, e.Mode))
	}
	if st.mtime != e.Time {
		what = append(what, "another time")
	}
	if !slices.Equal(xattrs, e.Xattrs) {
		what = append(what, "other extended attributes")
	}
	return what
}
