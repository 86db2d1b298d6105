package directory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// A restore in place changes a host path itself, which may be a mount point and so cannot be swapped. It first deletes all that differs from the
// snapshot (prune.go), and then creates what is missing. So it needs no more space than the larger of the two states.
//
// It does not write into an existing file, which may have a hard link outside the path. The exceptions are files that others have mounted.

// InPlace configures a restore into a host path.
type InPlace struct {
	// File says that the snapshot is that of a single file.
	File bool
	// Mounts are the mount points that were below the path when the snapshot was taken. Any other mount is left alone, unless the snapshot has
	// files in its place.
	Mounts []string
	// Unprivileged says that the snapshot's owner may not act as root in the path. Files that only root can read are then left alone, and new files
	// are not set-uid or set-gid for an id of the operating system.
	Unprivileged bool
	// MapID, unless it is nil, returns the user or group id that stands for one of the snapshot, in owners and in access control lists.
	MapID func(id uint32) uint32
}

// inPlaceTries is how often a restore begins again because another program has changed the directory.
const inPlaceTries = 3

// place is an open host path, and the snapshot that it is compared with.
type place struct {
	InPlace
	trees *tree.Reader
	key   *tree.Key
	dir   *os.File    // nil if the path is a directory that does not exist
	top   *tree.Entry // of dir
	file  *tree.Entry // the only entry of dir that belongs to the path, if that is a single file
	// stale has the paths of the files that differ from the snapshot, but must keep their inodes.
	stale map[string]bool
	// mapGroup, unless it is nil, replaces MapID for the group of an entry.
	mapGroup func(id uint32) uint32
}

func (w *Writer) openPlace(ctx context.Context, root tree.ID, path string, opts InPlace) (_ *place, err error) {
	p := &place{InPlace: opts, trees: w.Trees, stale: map[string]bool{}}
	if p.key, err = w.Key(root); err != nil {
		return nil, err
	}
	if p.top, err = w.Trees.Root(root, tree.Snapshot); err != nil {
		return nil, err
	}
	p.top = p.withLocalIDs(p.top)
	var file string
	switch p.dir, file, err = OpenHostPath(path); {
	case errors.Is(err, fs.ErrNotExist) && opts.File:
		if p.dir, file, err = openParent(path); err != nil {
			return p, err
		}
	case err != nil:
		return p, err
	case opts.File && file == "":
		err = errors.New("the snapshot is that of a single file, but the path is a directory: remove the directory, or move it away")
	case !opts.File && file != "":
		err = errors.New("the snapshot is that of a directory, but the path is a file")
	}
	if err == nil && opts.File {
		p.file, err = onlyFile(ctx, w.Trees, p.top, file)
	}
	if err != nil {
		p.dir.Close()
		return nil, err
	}
	if opts.File {
		p.file = p.withLocalIDs(p.file)
	}
	return p, nil
}

// withLocalIDs returns an entry of the snapshot as it is to be on disk.
func (p *place) withLocalIDs(e *tree.Entry) *tree.Entry {
	if p == nil || p.MapID == nil {
		return e
	}
	local := *e
	local.UID, local.GID, local.Xattrs = p.MapID(e.UID), p.MapID(e.GID), slices.Clone(e.Xattrs)
	if p.mapGroup != nil {
		local.GID = p.mapGroup(e.GID)
	}
	for i, x := range local.Xattrs {
		name := xattr.Name(x.Name)
		if mapped, err := (xattr.Set{name: x.Value}).WithIDs(func(id uint32) (uint32, error) { return p.MapID(id), nil }); err == nil { // the kernel refuses a malformed list
			local.Xattrs[i].Value = mapped[name]
		}
	}
	return &local
}

// onlyFile returns the file of a single file's snapshot, under the name that it is to have.
func onlyFile(ctx context.Context, trees *tree.Reader, top *tree.Entry, name string) (*tree.Entry, error) {
	for e, err := range trees.Entries(ctx, top, tree.Snapshot) {
		if err != nil {
			return nil, err
		}
		if e.Kind == tree.File && top.Dir.Entries == 1 {
			e.Name = name
			return e, nil
		}
	}
	return nil, errors.New("the snapshot is not that of a single file")
}

// Changes is what a restore in place would do. It counts all entries but directories.
type Changes struct {
	Deleted, Replaced, Added uint64
	DeletedBytes             uint64
	Examples                 []string // the first deleted paths
	Growth                   int64    // bytes by which the files grow on the file system of the path itself
	InodeGrowth              int64    // likewise
}

// Compare tells what a restore in place would change, judging files by their size and metadata. It needs the lists and directories of the snapshot,
// not its chunks. It returns an error if that restore is bound to fail, which for a full disk is unix.ENOSPC. A missing path counts as empty.
func (w *Writer) Compare(ctx context.Context, root tree.ID, path string, opts InPlace) (Changes, error) {
	p, err := w.openPlace(ctx, root, path, opts)
	if errors.Is(err, fs.ErrNotExist) && p != nil {
		return p.compareWithNothing(ctx, path)
	}
	if err != nil {
		return Changes{}, fmt.Errorf("compare %s with the snapshot: %w", path, err)
	}
	defer p.dir.Close()
	c := newPruning(ctx, p, true)
	if err := c.run(); err != nil {
		return Changes{}, fmt.Errorf("compare %s with the snapshot: %w", path, err)
	}
	return c.Changes, nil
}

// compareWithNothing is Compare for a path that is missing, and so would be created on the file system above it.
func (p *place) compareWithNothing(ctx context.Context, path string) (Changes, error) {
	above, err := openDir(filepath.Dir(path))
	for ; errors.Is(err, fs.ErrNotExist); above, err = openDir(filepath.Dir(path)) {
		path = filepath.Dir(path)
	}
	if err != nil {
		return Changes{}, err
	}
	defer above.Close()
	c := newPruning(ctx, p, true)
	err = c.onFileSystem(above, func() error { return c.noteAdded(p.top) })
	return c.Changes, err
}

func (w *Writer) restoreInPlace(ctx context.Context, root tree.ID, path string, opts InPlace) (info RestoreInfo, err error) {
	defer w.locks.Lock(path)()
	for range inPlaceTries {
		if info, err = w.tryInPlace(ctx, root, path, opts); !isInterference(err) {
			return info, err
		}
	}
	return info, fmt.Errorf("another program keeps changing the files: %w", err)
}

// isInterference reports whether an error means that an entry was created, removed or replaced by another program.
func isInterference(err error) bool {
	var at *tree.EntryError
	return errors.As(err, &at) && (isGone(err) || errors.Is(err, fs.ErrExist) || errors.Is(err, unix.EISDIR))
}

func (w *Writer) tryInPlace(ctx context.Context, root tree.ID, path string, opts InPlace) (RestoreInfo, error) {
	p, err := w.openPlace(ctx, root, path, opts)
	if err != nil {
		return RestoreInfo{}, err
	}
	defer p.dir.Close()
	if err := newPruning(ctx, p, false).run(); err != nil {
		return RestoreInfo{}, err
	}
	x := w.writing(tree.Snapshot)
	x.key, x.top, x.place, x.only = p.key, p.dir, p, p.file
	if _, err := x.fill(ctx, p.top); err != nil {
		return RestoreInfo{}, err
	}
	// An interrupted restore may have written files that this one found complete, but that are not on disk yet.
	return RestoreInfo{Totals: p.top.Dir.Totals, Written: x.written.Load(), Reused: x.reused.Load()}, syncFS(p.dir)
}

// isUnsaved reports whether snapshots leave out an entry that may have data. Nothing could bring it back, so it is never deleted.
func (p *place) isUnsaved(dir *os.File, name, rel string, st *fileStat) bool {
	return p != nil && (p.trees.Snapshots.LeavesOut(rel, st.kind == tree.Dir) || p.hides(dir, name, st))
}

// unfinishedMode is the mode of root's new files and directories until they are complete. It tells them from root's own after a crash.
const unfinishedMode = unix.S_ISVTX

// hides reports whether an entry is left out of snapshots because only root can read it.
func (p *place) hides(dir *os.File, name string, st *fileStat) bool {
	return p.Unprivileged && st.mode&^unix.S_ISGID != unfinishedMode && isPrivateToRoot(dir, name, st)
}

// newMode returns the mode with which an entry is created, given the usual one.
func (x *writing) newMode(usual uint32) uint32 {
	if x.place != nil && x.isRoot {
		return unfinishedMode
	}
	return usual
}

// spares reports whether an entry that the snapshot lacks stays. A socket or a device goes only with its directory.
func (p *place) spares(dir *os.File, name, rel string, st *fileStat) bool {
	return p != nil && st.kind == 0 || p.isUnsaved(dir, name, rel, st)
}

// isNewMount reports whether a disk was mounted on a directory that was empty when the snapshot was taken. The snapshot says nothing about that disk.
func (p *place) isNewMount(rel string, st *fileStat, e *tree.Entry) bool {
	return st.isMount && e.Kind == tree.Dir && e.Dir.Entries == 0 && !slices.Contains(p.Mounts, rel)
}

// keepsInode reports whether a file is overwritten instead of replaced. A mount point cannot be replaced, and a container that has mounted a single
// file would go on seeing the old one.
func (p *place) keepsInode(st *fileStat) bool {
	return st.kind == tree.File && (st.isMount || p.File && st.links == 1)
}

// firstUserID is the lowest id that distributions do not keep for the system.
const firstUserID = 1000

// mode returns the permissions that a new entry gets.
func (p *place) mode(e *tree.Entry) uint32 {
	mode := e.Mode
	if e.Kind != tree.File || !p.Unprivileged {
		return mode
	}
	if e.UID < firstUserID {
		mode &^= unix.S_ISUID
	}
	if e.GID < firstUserID {
		mode &^= unix.S_ISGID
	}
	return mode
}

// resembles reports whether an entry other than a directory has the kind, size and metadata that the snapshot records.
func (p *place) resembles(st *fileStat, e *tree.Entry) bool {
	hasMode := e.Kind == tree.Symlink || st.mode == e.Mode || st.mode == p.mode(e)
	hasOwner := st.hasOwnerOf(e) || os.Geteuid() != 0
	return st.kind == e.Kind && st.mtime == e.Time && hasMode && hasOwner && (e.Kind != tree.File || st.size == e.Size)
}

// keepsExisting decides about an entry that pruning has left. It reports whether there is nothing more to do for the entry.
func (d *outputDir) keepsExisting(x *output, rel string) (done bool, err error) {
	switch p := d.place; {
	case p.isNewMount(rel, &x.stat, &x.Entry):
		return true, nil
	case x.Kind == tree.HardLink, x.Kind == tree.Dir && x.stat.kind == tree.Dir:
		return false, nil
	case x.Kind == tree.File && p.stale[rel] && p.keepsInode(&x.stat):
		return true, d.overwrite(x)
	case p.resembles(&x.stat, &x.Entry):
		d.reused.Add(1)
		return true, nil
	}
	x.exists = false
	return false, d.remove(x.Name)
}

// overwrite gives an existing file the content and metadata of its entry.
func (d *outputDir) overwrite(x *output) error {
	f, st, err := openRegular(d.f, x.Name, unix.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	if x.stat = st; !d.place.keepsInode(&st) {
		return errReplaced
	}
	if setID := uint32(unix.S_ISUID | unix.S_ISGID); st.mode&setID != 0 { // root's writes do not clear these bits
		if err := chmodFile(f, st.mode&^setID); err != nil {
			return err
		}
	}
	return cmp.Or(d.writeFile(f, x), f.Sync())
}
