package directory

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/snapshotstore/scancache"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Writer creates directories from trees, and compares directories with trees. It is safe for concurrent use.
type Writer struct {
	Trees   *tree.Reader
	Workers int                                   // files that are written at the same time
	Key     func(root tree.ID) (*tree.Key, error) // of a snapshot
	// Cache returns the cache of the warm copy of a destination.
	Cache func(dest string, key *tree.Key) *scancache.Cache
	Now   func() time.Time
	Log   *slog.Logger

	locks locks.ByName // by destination
}

// syncEachMost is the largest number of files and directories that are synced one by one. More are synced by one
// syncfs, which also waits for the writes of other programs. Measured, fsync took a fifth of the time of syncfs for 10
// files, and ten times as long for 1,000.
const syncEachMost = 48

// writing is the state of writing one tree to a directory. One goroutine walks the directories and opens the files, and workers
// fill them. So workers do not wait for a directory's lock, and a directory is finished without waiting for its files.
type writing struct {
	version tree.Version
	key     *tree.Key // of a snapshot
	known   *scancache.Dir
	next    *scancache.Writer // nil if no cache is written
	place   *place            // nil unless the directory is a host path, or gets a Part
	only    *tree.Entry       // unless it is nil, the only entry of the top directory to write
	// relink, unless it is nil, returns the entry to write for a hard link.
	relink func(*tree.Entry) (*tree.Entry, error)

	trees   *tree.Reader
	ctx     context.Context // of run
	cancel  context.CancelCauseFunc
	isRoot  bool
	fresh   bool  // there was no directory before
	bare    bool  // new files and directories have no attributes
	each    int64 // files and directories that are synced one by one
	top     *os.File
	workers int
	opened  chan openFile
	files   sync.WaitGroup // of the files that are open
	flush   chan struct{}  // capacity 1: another flushEvery bytes were written

	written, reused atomic.Uint64
	dirty           atomic.Int64 // files and directories to bring to disk
}

func (w *Writer) writing(version tree.Version) *writing {
	return &writing{version: version, trees: w.Trees, workers: w.Workers, isRoot: os.Geteuid() == 0}
}

// run writes the tree to the named directory in parent, and syncs it. It returns the offset of the directory's records
// in the next cache.
func (x *writing) run(ctx context.Context, parent *os.Root, name string, e *tree.Entry) (cached uint64, err error) {
	err = parent.Mkdir(name, 0o700)
	if x.fresh = err == nil; err != nil && !errors.Is(err, fs.ErrExist) {
		return 0, err
	}
	if err := x.open(parent, name); err != nil {
		return 0, err
	}
	defer x.top.Close()
	return x.fill(ctx, e)
}

// fill is run for the open directory x.top.
func (x *writing) fill(ctx context.Context, e *tree.Entry) (cached uint64, err error) {
	x.each = syncEachMost
	if x.fresh && e.Dir.Entries > syncEachMost {
		x.each = 0
	}
	x.ctx, x.cancel = context.WithCancelCause(ctx)
	defer x.cancel(nil)
	d := &outputDir{writing: x, f: x.top, rel: ".", known: x.known, fresh: x.fresh}
	flushed, filled := x.flushBeside(), x.startWorkers()
	if x.only != nil {
		err = d.writeOnly(x.only)
	} else {
		cached, err = d.write(e)
	}
	filled()
	flushed()
	if cause := context.Cause(x.ctx); cause != nil {
		return 0, cause // the first error; err may be only its consequence
	}
	if err == nil && x.dirty.Load() > x.each {
		err = syncFS(x.top)
	}
	return cached, err
}

// flushEvery is the number of written bytes after which a background sync starts. The kernel alone would wait until a
// tenth of its memory is dirty.
const flushEvery = 16 << 20

// flushBeside syncs written bytes in the background, until the returned function is called. A failed sync aborts the
// writing, because the kernel reports the error only once.
func (x *writing) flushBeside() (wait func()) {
	x.flush = make(chan struct{}, 1)
	var flusher sync.WaitGroup
	flusher.Go(func() {
		for range x.flush {
			if err := syncFS(x.top); err != nil {
				x.cancel(err)
			}
		}
	})
	return func() {
		close(x.flush)
		flusher.Wait()
	}
}

// wrote counts bytes of files.
func (x *writing) wrote(n uint64) {
	if x.written.Add(n)%flushEvery < n && x.dirty.Load() > x.each { // few files are synced one by one instead
		wait.Wake(x.flush)
	}
}

// open opens the top directory. A new one is not in the cache, but may have inherited attributes from its parent.
func (x *writing) open(parent *os.Root, name string) error {
	dir, err := parent.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	if x.top, err = openDirAt(dir, name); err != nil || !x.fresh {
		return err
	}
	x.known = nil
	inherited, err := readXattrs(x.top)
	if x.bare = len(inherited) == 0; err != nil {
		x.top.Close()
	}
	return err
}

// settle syncs a changed file now, or leaves it to the syncfs at the end.
func (x *writing) settle(f *os.File) error {
	if x.dirty.Add(1) <= x.each {
		return f.Sync()
	}
	return nil
}

// output is one entry that becomes a file or directory.
type output struct {
	tree.Entry
	stat   fileStat // of the existing entry
	exists bool
	known  *scancache.File // what the cache says about it
	cached uint64          // of a directory: where its records are in the next cache
}

// outputDir is one directory being made.
type outputDir struct {
	*writing
	f       *os.File
	rel     string
	depth   int
	known   *scancache.Dir
	fresh   bool     // it is empty
	have    []string // existing names that were not visited yet
	changed bool     // a name was added or removed
	records *scancache.DirWriter
}

// write makes the directory match e, and returns the offset of its records in the next cache.
func (d *outputDir) write(e *tree.Entry) (cached uint64, err error) {
	d.records = d.next.Dir()
	if err = d.list(); err == nil {
		err = d.fill(e)
	}
	if err != nil {
		d.cancel(tree.At(d.rel, err))
	}
	if err := context.Cause(d.ctx); err != nil {
		return 0, err
	}
	if err := d.finish(e); err != nil {
		return 0, &tree.EntryError{Path: d.rel, Err: err}
	}
	return d.records.Finish(), nil
}

// writeOnly makes one entry, and leaves the rest of the directory as it is.
func (d *outputDir) writeOnly(e *tree.Entry) error {
	d.have = []string{e.Name}
	return tree.At(e.Name, d.entry(&output{Entry: *e}, e.Name))
}

// list reads the names that already exist in the directory.
func (d *outputDir) list() error {
	if d.depth > d.trees.Limits(d.version).Depth {
		return tree.ErrTooDeep
	}
	if d.fresh {
		return nil
	}
	st, err := statFile(d.f)
	if err == nil && st.mode&0o700 != 0o700 && !d.isRoot {
		err = d.f.Chmod(0o700)
	}
	if err == nil {
		d.have, err = sortedNames(d.f)
	}
	return err
}

// fill creates the entries of the directory, and removes all others.
func (d *outputDir) fill(e *tree.Entry) error {
	var some []*output
	for sub, err := range d.trees.Entries(d.ctx, e, d.version) {
		if err == nil && sub.Kind == tree.HardLink && d.relink != nil {
			sub, err = d.relink(sub)
		}
		if err != nil {
			return err
		}
		x := &output{Entry: *d.place.withLocalIDs(sub)}
		rel := tree.Join(d.rel, x.Name)
		if len(rel) > d.trees.Limits(d.version).Path {
			return &tree.EntryError{Path: rel, Err: tree.ErrPathTooLong}
		}
		if err := d.entry(x, rel); err != nil {
			return tree.At(rel, err)
		}
		if some = append(some, x); len(some) == atOnce {
			d.record(some)
			some = some[:0]
		}
	}
	d.record(some)
	return d.removeBefore("")
}

// record notes some entries in the next cache when they are complete.
func (d *outputDir) record(some []*output) {
	if d.next == nil {
		return
	}
	d.files.Wait()
	for _, x := range some {
		switch {
		case x.Kind == tree.Dir:
			d.records.Dir(x.Name, x.cached)
		case x.Kind == tree.File && x.stat.links == 1 && d.ctx.Err() == nil:
			f := &scancache.File{Ctime: x.stat.ctime, Dev: x.stat.dev, Ino: x.stat.ino, Entry: x.Entry}
			f.Entry.Time, f.Entry.Size = x.stat.mtime, x.stat.size
			d.records.File(f)
		}
	}
}

// removeBefore removes the existing names that sort before name and are not in the tree. "" means all remaining names.
func (d *outputDir) removeBefore(name string) error {
	for len(d.have) > 0 && (name == "" || d.have[0] < name) {
		rel := tree.Join(d.rel, d.have[0])
		st, err := statAt(d.f, d.have[0])
		if err == nil && !d.place.spares(d.f, d.have[0], rel, &st) {
			err = d.remove(d.have[0])
		}
		if err := ignoreNotExist(err); err != nil {
			return tree.At(rel, err)
		}
		d.have = d.have[1:]
	}
	return nil
}

// remove removes a name with all beneath it. It does not follow symlinks.
func (d *outputDir) remove(name string) error {
	d.changed = true
	_, err := (&removal{ctx: d.ctx, place: d.place}).remove(d.f, name, tree.Join(d.rel, name))
	return err
}

// entry makes one entry, or lets a worker begin with it.
func (d *outputDir) entry(x *output, rel string) (err error) {
	if err := d.removeBefore(x.Name); err != nil {
		return err
	}
	if len(d.have) > 0 && d.have[0] == x.Name {
		d.have = d.have[1:]
		if x.stat, err = statAt(d.f, x.Name); ignoreNotExist(err) != nil {
			return err
		}
		x.exists = err == nil
	}
	if x.exists && d.place != nil {
		if done, err := d.keepsExisting(x, rel); done || err != nil {
			return err
		}
	}
	if x.exists && x.Kind != tree.HardLink && (x.stat.kind != x.Kind || x.Kind != tree.Dir && x.stat.links > 1) {
		if err := d.remove(x.Name); err != nil {
			return err
		}
		x.exists = false
	}
	d.changed = d.changed || !x.exists
	switch x.Kind {
	case tree.Dir:
		return d.child(x, rel)
	case tree.File:
		return d.startFile(x, rel)
	case tree.Symlink:
		return d.symlink(x)
	case tree.Fifo:
		if !x.exists {
			if err := mkfifoAt(d.f, x.Name, 0o600); err != nil {
				return err
			}
		}
		return d.metaAt(x)
	case tree.HardLink:
		return d.hardLink(x)
	}
	return fmt.Errorf("unknown kind %q", x.Kind)
}

func (d *outputDir) child(x *output, rel string) error {
	known := d.known.Dir(x.Name)
	if !x.exists {
		if err := mkdirAt(d.f, x.Name, d.newMode(0o700)); err != nil {
			return err
		}
		known = nil
	}
	sub, err := openDirAt(d.f, x.Name)
	if err != nil {
		return err
	}
	defer sub.Close()
	below := &outputDir{writing: d.writing, f: sub, rel: rel, depth: d.depth + 1, known: known, fresh: !x.exists}
	if x.cached, err = below.write(&x.Entry); err != nil || !x.exists || !x.stat.isMount {
		return err
	}
	d.files.Wait()
	return syncFS(sub)
}

func (d *outputDir) symlink(x *output) error {
	if d.version == tree.Package {
		if err := tree.CheckTarget(x.Target, d.depth); err != nil {
			return err
		}
	}
	if x.exists {
		if to, err := readlinkAt(d.f, x.Name); err != nil || to != x.Target {
			if err := d.remove(x.Name); err != nil {
				return err
			}
			x.exists = false
		}
	}
	if !x.exists {
		if err := symlinkAt(d.f, x.Target, x.Name); err != nil {
			return err
		}
	}
	return d.metaAt(x)
}

// hardLink creates a hard link. It opens the target's path one directory at a time, so that the path cannot lead out of
// the tree.
func (d *outputDir) hardLink(x *output) error {
	d.files.Wait()
	from, name, err := parentOf(d.top, x.Target)
	if err != nil {
		return err
	}
	defer from.Close()
	st, err := statAt(from, name)
	switch {
	case err != nil:
		return err
	case st.kind != tree.File:
		return fmt.Errorf("cannot create a hard link to %q, which is not a regular file: %w", x.Target, tree.ErrBadName)
	case x.exists && x.stat.inode == st.inode:
		return nil
	}
	if x.exists {
		if err := d.remove(x.Name); err != nil {
			return err
		}
	}
	d.changed = true
	if err := linkAt(from, name, d.f, x.Name); !errors.Is(err, unix.EXDEV) {
		return err
	}
	return d.copyOf(from, name, x)
}

// copyOf makes a separate file in place of a hard link, whose target is now on another mount.
func (d *outputDir) copyOf(dir *os.File, name string, x *output) error {
	from, st, err := openRegular(dir, name, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer from.Close()
	e := &tree.Entry{Kind: tree.File, Mode: st.mode, Meta: st.meta()}
	if e.Xattrs, err = readXattrs(from); err != nil {
		return err
	}
	to, err := openFileAt(d.f, x.Name, os.O_RDWR|os.O_CREATE|os.O_EXCL, d.newMode(0o600))
	if err != nil {
		return err
	}
	defer to.Close()
	if _, err := io.Copy(to, from); err != nil {
		return err
	}
	return d.finishFile(to, e, true)
}

// parentOf opens the directory of a path beneath top and returns the last name of the path.
func parentOf(top *os.File, path string) (*os.File, string, error) {
	dir, err := openDirAt(top, ".")
	for err == nil {
		name, rest, more := strings.Cut(path, "/")
		if !more {
			return dir, path, nil
		}
		var sub *os.File
		sub, err = openDirAt(dir, name)
		dir.Close()
		dir, path = sub, rest
	}
	return nil, "", err
}
