package directory

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// A part is one file or directory of a snapshot, which is restored into a directory that programs are using. Nothing is deleted, and directories that
// exist keep their metadata. Each missing or differing entry is written in a private directory beside its place, and is then renamed.

// PartOptions configure the restore of a part.
type PartOptions struct {
	// HostPath, unless it is nil, says that the destination is a host path.
	HostPath *InPlace
	// IsPortableID reports whether a user or group id means the same for every service. If the snapshot's top directory has another owner than the
	// destination, and not by such ids, files with any other id go to the owner of the directory that receives them. It is nil for a host path.
	IsPortableID func(id uint32) bool
	// Mounted has the paths that containers mount by themselves. They would go on seeing a replaced file, so such a file is overwritten.
	Mounted []string
	// Prepare, unless it is nil, gets the private directory in which the complete entry for a path waits, under its last name.
	Prepare func(dir, path string) error
}

// ErrObstacle means that something at the destination keeps a part from being restored.
var ErrObstacle = errors.New("cannot be restored")

// Part is the plan of a restore of one path. It must be closed.
type Part struct {
	Changes []PartChange

	w         *Writer
	opts      PartOptions
	place     *place
	isForeign bool
}

// PartChange is an entry that the destination lacks, or has in another version.
type PartChange struct {
	Path     string
	Entry    *tree.Entry // never a hard link
	Replaces bool

	parents []*tree.Entry // the directories above it that are missing too, outermost first
}

// OpenPart compares a path of a snapshot with the same path in dest. It reads none of the snapshot's chunks. The error may be tree.ErrNoPath or ErrObstacle.
func (w *Writer) OpenPart(ctx context.Context, root tree.ID, dest, name string, opts PartOptions) (_ *Part, err error) {
	p := &Part{w: w, opts: opts, place: &place{InPlace: *cmp.Or(opts.HostPath, &InPlace{}), trees: w.Trees}}
	if p.place.top, err = w.Trees.Root(root, tree.Snapshot); err != nil {
		return nil, err
	}
	if p.place.key, err = w.Key(root); err != nil {
		return nil, err
	}
	way, err := w.Trees.Along(ctx, p.place.top, name)
	if err != nil {
		return nil, err
	}
	var file string
	if p.place.dir, file, err = openTop(dest, opts.HostPath != nil); err != nil {
		return nil, err
	}
	st, err := statFile(p.place.dir)
	if saved, portable := p.place.top.UID, opts.IsPortableID; portable != nil {
		p.isForeign = saved != st.uid && !(portable(saved) && portable(st.uid))
	}
	if file != "" || p.place.File {
		err = obstacle(name, "the host path is a single file, which can only be restored whole")
	}
	if err == nil {
		err = p.compareBelow(ctx, p.place.dir, ".", way)
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Close releases the destination.
func (p *Part) Close() { p.place.dir.Close() }

func obstacle(rel, why string) error { return fmt.Errorf("%q %w: %s", rel, ErrObstacle, why) }

// compareBelow compares the directory way[0], which is open as dir. If way has more entries, only the last of them is to be restored.
func (p *Part) compareBelow(ctx context.Context, dir *os.File, rel string, way []*tree.Entry) error {
	if len(way) > 1 {
		return p.compare(ctx, dir, rel, way[1:])
	}
	for e, err := range p.w.Trees.Entries(ctx, way[0], tree.Snapshot) {
		if err == nil {
			err = p.compare(ctx, dir, rel, []*tree.Entry{e})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// compare is compareBelow for any kind of entry in dir, whose path is above.
func (p *Part) compare(ctx context.Context, dir *os.File, above string, way []*tree.Entry) error {
	last, err := p.resolve(ctx, way[len(way)-1])
	if err != nil {
		return err
	}
	change := PartChange{Path: above, Entry: last, parents: way[:len(way)-1]}
	for _, e := range way {
		change.Path = tree.Join(change.Path, e.Name)
	}
	name, isDir := way[0].Name, way[0].Kind == tree.Dir
	rel := tree.Join(above, name)
	st, err := statAt(dir, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.Changes = append(p.Changes, change)
		return nil
	case err != nil:
		return tree.At(rel, err)
	case p.place.isUnsaved(dir, name, rel, &st):
		return obstacle(rel, "snapshots leave out what has that name now, for example because only root can read it")
	case isDir && st.kind != tree.Dir:
		return obstacle(rel, "it was a directory, and is now a symbolic link or a file: move that away")
	case !isDir && st.kind == tree.Dir:
		return obstacle(rel, "it is now a directory: move that away")
	case isDir:
		sub, err := openDirAt(dir, name)
		if err != nil {
			return tree.At(rel, err)
		}
		defer sub.Close()
		return p.compareBelow(ctx, sub, rel, way)
	}
	if err := p.mapIDsFor(dir); err != nil {
		return err
	}
	if same, err := p.isSame(ctx, dir, &st, p.place.withLocalIDs(last)); same || err != nil {
		return tree.At(rel, err)
	}
	if err := st.checkUnprotected(); err != nil {
		return obstacle(rel, err.Error())
	}
	change.Replaces = true
	p.Changes = append(p.Changes, change)
	return nil
}

// resolve returns the file to which a hard link leads, under the link's name. It returns any other entry as it is.
func (p *Part) resolve(ctx context.Context, e *tree.Entry) (*tree.Entry, error) {
	if e.Kind != tree.HardLink {
		return e, nil
	}
	way, err := p.w.Trees.Along(ctx, p.place.top, e.Target)
	if err != nil {
		return nil, err
	}
	file := *way[len(way)-1]
	if file.Name = e.Name; file.Kind != tree.File {
		return nil, fmt.Errorf("the hard link %q leads to no regular file: %w", e.Name, tree.ErrBadName)
	}
	return &file, nil
}

// mapIDsFor sets the owners for entries that dir receives: see PartOptions.IsPortableID.
func (p *Part) mapIDsFor(dir *os.File) error {
	if !p.isForeign {
		return nil
	}
	st, err := statFile(dir)
	or := func(heir uint32) func(uint32) uint32 {
		return func(id uint32) uint32 {
			if p.opts.IsPortableID(id) && p.opts.IsPortableID(heir) {
				return id
			}
			return heir
		}
	}
	p.place.MapID, p.place.mapGroup = or(st.uid), or(st.gid)
	return err
}

// isSame reports whether an entry of dir, which is no directory, has the content and the metadata of e.
func (p *Part) isSame(ctx context.Context, dir *os.File, st *fileStat, e *tree.Entry) (bool, error) {
	if resembles := p.place.resembles(st, e); !resembles || e.Kind == tree.Fifo {
		return resembles, nil
	}
	if e.Kind == tree.Symlink {
		target, err := readlinkAt(dir, e.Name)
		return target == e.Target, err
	}
	f, _, err := openRegular(dir, e.Name, unix.O_RDONLY)
	if err != nil {
		return false, err
	}
	defer f.Close()
	existing := existingFile{f: f, size: st.size, key: p.place.key}
	for l, err := range p.w.Trees.Leaves(ctx, e, tree.Snapshot) {
		if err != nil {
			return false, err
		}
		if same, err := existing.reads(l); !same || err != nil {
			return false, err
		}
	}
	attributes, err := readXattrs(f)
	return slices.Equal(attributes, e.Xattrs), err
}

// BeginsWith reports whether a path is a regular file that begins with prefix, at the destination or in the snapshot. Of the snapshot's files,
// only those are read whose size is a multiple of grain.
func (p *Part) BeginsWith(ctx context.Context, rel, prefix string, grain uint64) (found bool, err error) {
	if dir, name, err := parentOf(p.place.dir, rel); err == nil {
		defer dir.Close()
		if st, err := statAt(dir, name); err == nil && st.kind == tree.File {
			f, _, err := openRegular(dir, name, unix.O_RDONLY)
			if err != nil {
				return false, err
			}
			defer f.Close()
			if head, err := io.ReadAll(io.LimitReader(f, int64(len(prefix)))); string(head) == prefix || err != nil {
				return err == nil, err
			}
		}
	}
	way, err := p.w.Trees.Along(ctx, p.place.top, rel)
	if errors.Is(err, tree.ErrNoPath) || err == nil && (way[len(way)-1].Kind != tree.File || way[len(way)-1].Size%grain != 0) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	for l, err := range p.w.Trees.Leaves(ctx, way[len(way)-1], tree.Snapshot) {
		if err == nil && !l.ID.IsZero() {
			err = p.w.Trees.Chunk(l, func(plain []byte) error {
				found = string(plain[:min(len(plain), len(prefix))]) == prefix
				return nil
			})
		}
		return found, err
	}
	return false, nil
}

// Write carries out one of the changes. When it returns nil, the entry is on disk.
func (p *Part) Write(ctx context.Context, c PartChange) (err error) {
	rel := c.Path // of the outermost entry that is new
	for range c.parents {
		rel = path.Dir(rel)
	}
	dir, name, err := parentOf(p.place.dir, rel)
	if err != nil {
		return tree.At(rel, err)
	}
	defer dir.Close()
	if err := p.mapIDsFor(dir); err != nil {
		return err
	}
	temp := fmt.Sprintf(".isonomia-restore-%.8x", sha256.Sum256([]byte(name))) // the same each time, so that what a crash has left is removed
	removeTemp := func() error {
		_, err := (&removal{ctx: context.WithoutCancel(ctx)}).remove(dir, temp, temp)
		return err
	}
	if err := removeTemp(); err != nil {
		return err
	}
	private, err := makePrivateDir(dir, temp)
	if err != nil {
		return tree.At(rel, err)
	}
	defer private.Close()
	defer func() { err = tree.At(c.Path, errors.Join(err, removeTemp(), dir.Sync())) }()
	if err := p.writeBelow(ctx, private, c); err != nil {
		return err
	}
	return p.publish(private, dir, name, c)
}

func makePrivateDir(parent *os.File, name string) (*os.File, error) {
	if err := mkdirAt(parent, name, 0o700); err != nil {
		return nil, err
	}
	dir, st, err := openKind(parent, name, tree.Dir, unix.O_RDONLY|unix.O_DIRECTORY)
	if isRoots := st.uid == 0 && st.mode&0o022 == 0; err == nil && os.Geteuid() == 0 && !isRoots { // a program has put its own directory there
		dir.Close()
		return nil, errReplaced
	}
	return dir, err
}

// writeBelow writes a change into the empty directory dir, below its missing parents.
func (p *Part) writeBelow(ctx context.Context, dir *os.File, c PartChange) error {
	x := p.w.writing(tree.Snapshot)
	x.key, x.top, x.place, x.each = p.place.key, dir, p.place, syncEachMost
	if len(c.parents) > 0 {
		parent := p.place.withLocalIDs(c.parents[0])
		sub, err := makePrivateDir(dir, parent.Name)
		if err != nil {
			return err
		}
		defer sub.Close()
		c.parents = c.parents[1:]
		if err := p.writeBelow(ctx, sub, c); err != nil {
			return err
		}
		return (&outputDir{writing: x, f: sub, fresh: true, changed: true}).finish(parent)
	}
	x.only = p.place.withLocalIDs(c.Entry)
	x.relink = func(e *tree.Entry) (*tree.Entry, error) {
		below, isInside := strings.CutPrefix(e.Target, c.Path+"/")
		if !isInside {
			return p.resolve(ctx, e)
		}
		return &tree.Entry{Kind: tree.HardLink, Name: e.Name, Target: tree.Join(c.Entry.Name, below)}, nil
	}
	if _, err := x.fill(ctx, c.Entry); err != nil || p.opts.Prepare == nil {
		return err
	}
	return p.opts.Prepare(procPath(dir)+"/.", c.Path)
}

// publish moves a complete entry from the private directory to its place.
func (p *Part) publish(private, dir *os.File, name string, c PartChange) error {
	st, err := statAt(dir, name)
	isMounted := st.isMount || slices.Contains(p.opts.Mounted, c.Path) && st.links == 1
	if err == nil && c.Replaces && isMounted && st.kind == tree.File && c.Entry.Kind == tree.File {
		return p.overwrite(private, dir, name, p.place.withLocalIDs(c.Entry))
	}
	flags := uint(unix.RENAME_NOREPLACE)
	if c.Replaces {
		flags = 0
	}
	failed := retry(func() error { return unix.Renameat2(int(private.Fd()), name, int(dir.Fd()), name, flags) })
	if failed == unix.EINVAL && errors.Is(err, fs.ErrNotExist) { // NFS lacks RENAME_NOREPLACE
		failed = unix.Renameat(int(private.Fd()), name, int(dir.Fd()), name)
	}
	return pathError("rename", name, failed)
}

// overwrite copies the complete file into the inode that a container has mounted.
func (p *Part) overwrite(private, dir *os.File, name string, e *tree.Entry) error {
	from, _, err := openRegular(private, name, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer from.Close()
	to, st, err := openRegular(dir, name, unix.O_RDWR)
	if err != nil {
		return err
	}
	defer to.Close()
	if st.links > 1 && !st.isMount {
		return errReplaced
	}
	if err := chmodFile(to, st.mode&^(unix.S_ISUID|unix.S_ISGID)); err != nil { // root's writes do not clear these bits
		return err
	}
	size, err := io.Copy(to, from)
	if err == nil {
		err = to.Truncate(size)
	}
	if err != nil {
		return err
	}
	x := p.w.writing(tree.Snapshot)
	x.place, x.each = p.place, 1
	return x.finishFile(to, e, false)
}
