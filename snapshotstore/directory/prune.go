package directory

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const maxExamples = 3

// pruning is a walk that deletes from a host path whatever differs from a snapshot, or only counts that.
type pruning struct {
	*place
	Changes
	ctx    context.Context
	counts bool           // nothing is changed, and no file is read
	kept   map[inode]bool // files with several names, one of which already stands for a file of the snapshot
	growth int64          // bytes that the restore adds to the file system in which the walk is
	inodes int64          // likewise
}

func newPruning(ctx context.Context, p *place, counts bool) *pruning {
	return &pruning{place: p, ctx: ctx, counts: counts, kept: map[inode]bool{}}
}

func (p *pruning) run() error {
	return p.onFileSystem(p.dir, func() error {
		if p.file != nil {
			return tree.At(p.file.Name, p.entry(p.dir, p.file.Name, p.file))
		}
		return p.directory(p.dir, ".", p.top)
	})
}

// onFileSystem runs the walk of one mount, and checks that it has room for the result.
func (p *pruning) onFileSystem(dir *os.File, walk func() error) error {
	outer, outerInodes := p.growth, p.inodes
	defer func() { p.growth, p.inodes = outer, outerInodes }()
	p.growth, p.inodes = 0, 0
	if err := walk(); err != nil || !p.counts {
		return err
	}
	p.Growth, p.InodeGrowth = p.growth, p.inodes // the outermost mount ends last
	var disk unix.Statfs_t
	if unix.Fstatfs(int(dir.Fd()), &disk) != nil || disk.Blocks == 0 { // some file systems state no size
		return nil
	}
	if free := int64(disk.Bavail) * disk.Bsize; p.growth > free {
		return fmt.Errorf("the restored files need %s more than the present ones, and %s are free: %w", units.Bytes(p.growth), units.Bytes(free), unix.ENOSPC)
	}
	if disk.Files > 0 && p.inodes > 0 && uint64(p.inodes) > disk.Ffree {
		return fmt.Errorf("the restored files need %d more inodes than the present ones, and %d are free: %w", p.inodes, disk.Ffree, unix.ENOSPC)
	}
	return nil
}

func (p *pruning) directory(dir *os.File, rel string, e *tree.Entry) error {
	have, err := sortedNames(dir)
	if err != nil {
		return err
	}
	for sub, err := range p.trees.Entries(p.ctx, e, tree.Snapshot) {
		if err != nil {
			return err
		}
		for ; len(have) > 0 && have[0] <= sub.Name; have = have[1:] {
			if have[0] == sub.Name {
				continue
			}
			if err := p.extra(dir, rel, have[0]); err != nil {
				return err
			}
		}
		path := tree.Join(rel, sub.Name)
		if err := p.entry(dir, path, p.withLocalIDs(sub)); err != nil {
			return tree.At(path, err)
		}
	}
	for _, name := range have {
		if err := p.extra(dir, rel, name); err != nil {
			return err
		}
	}
	return nil
}

// extra deletes an entry that the snapshot lacks.
func (p *pruning) extra(dir *os.File, rel, name string) error {
	path := tree.Join(rel, name)
	st, err := statAt(dir, name)
	if err == nil && !p.spares(dir, name, path, &st) {
		_, err = p.removal(p.noteDeleted).remove(dir, name, path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return tree.At(path, err)
	}
	return nil
}

func (p *pruning) removal(note func(rel string, st *fileStat)) *removal {
	return &removal{ctx: p.ctx, place: p.place, counts: p.counts, note: func(rel string, st *fileStat) {
		if st.links == 1 {
			p.growth -= int64(st.allocated)
			p.inodes--
		}
		note(rel, st)
	}}
}

func (p *pruning) noteDeleted(rel string, st *fileStat) {
	p.Deleted++
	p.DeletedBytes += st.size
	if len(p.Examples) < maxExamples {
		p.Examples = append(p.Examples, rel)
	}
}

// entry deletes what is in the place of an entry of the snapshot, unless that equals the entry.
func (p *pruning) entry(dir *os.File, rel string, e *tree.Entry) error {
	st, err := statAt(dir, e.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return p.noteAdded(e)
	case err != nil:
		return err
	case p.isNewMount(rel, &st, e):
		return nil
	case isKernelMount(dir, e.Name, &st):
		return errors.New("a file system of the kernel is mounted where the snapshot has data: unmount it")
	case p.hides(dir, e.Name, &st):
		return fmt.Errorf("only root can read it, so no snapshot can save it before it is replaced: move it away (%w)", fs.ErrPermission)
	case st.kind == tree.Dir && e.Kind == tree.Dir:
		return p.child(dir, rel, e, &st)
	}
	if same, err := p.equals(dir, e, &st); err != nil || same {
		return err
	}
	if e.Kind == tree.File && p.keepsInode(&st) {
		p.stale[rel] = true
		p.Replaced++
		if !st.isMount {
			p.growth += int64(e.Size) - int64(st.allocated)
		}
		return st.checkUnprotected()
	}
	note, replaces := p.noteDeleted, st.kind != tree.Dir && e.Kind != tree.Dir
	if replaces {
		note = func(string, *fileStat) { p.Replaced++ }
	}
	if gone, err := p.removal(note).remove(dir, e.Name, rel); err != nil {
		return err
	} else if !gone {
		return fmt.Errorf("the snapshot has another kind of file in this place, which has a mount or files that no snapshot can save: %w", unix.EBUSY)
	}
	if replaces {
		return p.noteGrowth(e)
	}
	return p.noteAdded(e)
}

func (p *pruning) child(dir *os.File, rel string, e *tree.Entry, st *fileStat) error {
	if p.trees.Snapshots.LeavesOut(rel, true) {
		return tree.ErrTooDeep
	}
	sub, err := openDirAt(dir, e.Name)
	if err != nil {
		return err
	}
	defer sub.Close()
	if st.isMount {
		return p.onFileSystem(sub, func() error { return p.directory(sub, rel, e) })
	}
	return p.directory(sub, rel, e)
}

// equals reports whether an existing entry is what the snapshot has.
func (p *pruning) equals(dir *os.File, e *tree.Entry, st *fileStat) (bool, error) {
	switch {
	case e.Kind == tree.HardLink:
		return isSameFile(p.dir, e.Target, st), nil
	case !p.resembles(st, e) || p.kept[st.inode] && !st.isMount:
		return false, nil
	case e.Kind == tree.Symlink:
		to, err := readlinkAt(dir, e.Name)
		return err == nil && to == e.Target, nil
	}
	same := e.Kind != tree.File || p.counts
	if !same {
		var err error
		if same, err = p.hasContent(dir, e); err != nil {
			return false, err
		}
	}
	if same && st.links > 1 {
		p.kept[st.inode] = true
	}
	return same, nil
}

// hasContent reads a file, because a damaged disk changes bytes without changing times. A file that cannot be read differs.
func (p *pruning) hasContent(dir *os.File, e *tree.Entry) (bool, error) {
	f, st, err := openRegular(dir, e.Name, unix.O_RDONLY)
	if err != nil {
		return false, nil //nolint:nilerr // the file is replaced
	}
	defer f.Close()
	if xattrs, err := readXattrs(f); err != nil || !slices.Equal(xattrs, e.Xattrs) {
		return false, nil //nolint:nilerr // likewise
	}
	_, same, err := compareContent(p.ctx, p.trees, &existingFile{f: f, size: st.size, key: p.key}, e)
	if IsUnreadable(err) {
		return false, nil
	}
	return same, err
}

func (p *pruning) noteAdded(e *tree.Entry) error {
	if !p.counts {
		return nil
	}
	if e.Kind != tree.Dir {
		p.Added++
		return p.noteGrowth(e)
	}
	return p.trees.Walk(p.ctx, ".", e, func(_ string, sub *tree.Entry) error {
		if sub.Kind == tree.Dir {
			p.inodes++
			return nil
		}
		return p.noteAdded(sub)
	})
}

// noteGrowth adds the inode of a file, and its size without its holes.
func (p *pruning) noteGrowth(e *tree.Entry) error {
	if e.Kind != tree.HardLink {
		p.inodes++
	}
	if !p.counts || e.Kind != tree.File {
		return nil
	}
	for l, err := range p.trees.Leaves(p.ctx, e, tree.Snapshot) {
		if err != nil {
			return err
		}
		if !l.ID.IsZero() {
			p.growth += int64(l.Bytes)
		}
	}
	return nil
}
