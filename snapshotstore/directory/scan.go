package directory

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/scancache"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

const (
	atOnce     = 256      // entries of one directory that are processed concurrently
	readTries  = 3        // of a file that changes while it is read
	maxReread  = 16 << 20 // bytes: a larger file that has changed during one read will change during the next
	maxLeft    = 20       // skipped entries that are listed by name
	racyWindow = 2        // seconds: the coarsest times that file systems keep
)

// Reasons to end the scan of a package, for errors.Is.
var (
	ErrSpecialFile = upload.ErrSpecialFile
	ErrChanged     = upload.ErrChanged
)

// ScanOptions configure Scan.
type ScanOptions struct {
	Limits tree.Limits
	// Now is the time at which the scan begins.
	Now time.Time

	// HostPath says that the directory is a host path, and so may be a single file: see hostpath.go.
	HostPath bool
	// Unprivileged leaves out the entries that only root can read.
	Unprivileged bool

	// Known is the cache from the last scan of this directory, and Next receives the new cache. Without Known every
	// file is read.
	Known *scancache.Dir
	Next  *scancache.Writer
	// AnyDevice says that Known is of this file system, whatever its device number was then.
	AnyDevice bool
	// RoomToClone, unless it is 0, is the free bytes with which a Capture clones files of any size: the disk grows.
	RoomToClone uint64
	// TempDir is where a Capture keeps a long list of entries; by default beside the directory.
	TempDir string
	// Has reports whether the store still has the content that Known records for a file.
	Has func(*tree.Entry) bool
	// Quiet means that no running program can write to the directory. Scan then skips the syncfs which ensures that
	// later writes through memory maps update file times.
	Quiet bool
	Log   *slog.Logger
	// Skip reports whether to leave out an entry, with all below it. rel is its path from the top. It may be nil.
	Skip func(rel string, isDir bool) bool
	// Salvage takes what a damaged disk still gives. Unreadable blocks become zeros, unreadable entries are left out, and
	// Scanned.Left names both.
	Salvage bool
	// Streamed has, by path, the size and chunks of files that are empty in the directory.
	Streamed map[string]*tree.Entry
	// Trees, unless it is nil, has the lists of the files in Known. HasChunk is Has for one chunk. With them a file that
	// was changed in place is read faster.
	Trees    *tree.Reader
	HasChunk func(tree.ID) bool
	// Visit, unless it is nil, is called for each entry of the tree, from one goroutine.
	Visit func(Visited) error
}

// Visited is an entry that a scan has taken.
type Visited struct {
	In        *os.File  // its directory
	Path      string    // from the top
	Kind      tree.Kind // tree.File for a hard link too
	Size      uint64
	Unchanged bool // it is a file whose inode is as the cache knows it
	IsPlain   bool // the scan has opened it, and has found no privileged attribute, and neither the flag immutable nor append-only
}

// Scanned is the result of a scan.
type Scanned struct {
	Top       *tree.Entry // the root directory
	Content   tree.ID     // of the root directory, in a snapshot
	Cached    uint64      // for Commit of ScanOptions.Next
	Read      uint64      // bytes read from files
	Unchanged uint64      // files that were not read
	Changed   uint64      // entries that changed while they were read
	// AtRest says that no entry has changed since before the scan began. The tree is then the directory as it was at that
	// moment, even if its writers ran.
	AtRest   bool
	Skipped  uint64   // sockets and devices
	Left     []string // the first of them, for people: "app.sock (a socket)"
	Withheld []string // the first entries that were left out because of ScanOptions.Unprivileged
	File     string   // the name of a host path that is a single file
	Mounts   []string // the directories in the tree on which something is mounted
}

// Scan converts a directory to the objects of a tree, children before parents.
//
// A package keeps only names, content, symlinks and the permission to execute. An entry that a package cannot hold, or
// that changes while it is read, ends the scan with a *tree.EntryError.
//
// A snapshot keeps everything but sockets, devices and what lies too deep. A file that keeps changing is read at most three times, a large one once. The last
// read is then used, and Scanned.Changed counts the file.
//
// Memory use grows with the entries of the largest directory and, in a snapshot, with the number of hard-linked files.
func Scan(ctx context.Context, dir string, objects *tree.Writer, opts ScanOptions) (Scanned, error) {
	s := newScan(ctx, objects, opts)
	top, err := s.top(dir)
	if err != nil {
		return Scanned{}, err
	}
	return s.result(top), nil
}

func newScan(ctx context.Context, objects *tree.Writer, opts ScanOptions) *scan {
	return &scan{ctx: ctx, objects: objects, opts: opts, isPackage: objects.Version() == tree.Package,
		links: map[inode]*link{}, settled: tree.TimeOf(opts.Now.Add(-racyWindow * time.Second))}
}

// top scans the root directory.
func (s *scan) top(dir string) (*item, error) {
	top, file, err := openTop(dir, s.opts.HostPath)
	if err != nil {
		return nil, err
	}
	defer top.Close()
	if err := s.cleanMappedPages(top); err != nil {
		return nil, err
	}
	if file != "" {
		s.fileName = file
		return s.singleFile(top, file)
	}
	st, err := statFile(top)
	if err != nil {
		return nil, err
	}
	x := &item{Entry: tree.Entry{Kind: tree.Dir}}
	if err := s.meta(x, &st, top); err != nil {
		return nil, &tree.EntryError{Path: ".", Err: err}
	}
	return x, s.dir(top, x, ".", 0, s.opts.Known)
}

// cleanMappedPages syncs the file system of f. That cleans the pages that were written through memory maps, so the next write to such a page updates
// the file's times.
func (s *scan) cleanMappedPages(f *os.File) error {
	if s.opts.Next == nil || s.opts.Quiet {
		return nil
	}
	return syncFS(f)
}

// singleFile scans one file as a directory that has nothing else. The real directory is not part of the data.
func (s *scan) singleFile(dir *os.File, name string) (*item, error) {
	x := &item{Entry: tree.Entry{Kind: tree.Dir, Mode: tree.ModeDir}}
	d := s.newDir(dir, ".", 0, s.opts.Known)
	if err := d.window([]string{name}); err != nil {
		return nil, err
	}
	if s.seen.Files != 1 || d.added != 1 {
		return nil, &tree.EntryError{Path: name, Err: errReplaced}
	}
	return x, d.finish(x)
}

func (s *scan) result(top *item) Scanned {
	return Scanned{Top: &top.Entry, Content: top.content, Cached: top.cached, Read: s.read.Load(), Unchanged: s.unchanged,
		AtRest: !s.isRecent.Load() && s.changed.Load() == 0, Changed: s.changed.Load(), Skipped: s.skipped, Left: s.left, Withheld: s.withheld, File: s.fileName, Mounts: s.mounts}
}

// scan is one call of Scan. Fields that are not atomic belong to the goroutine that goes through the directories.
type scan struct {
	ctx       context.Context
	objects   *tree.Writer
	opts      ScanOptions
	isPackage bool
	links     map[inode]*link
	seen      tree.Totals
	settled   tree.Time // a file changed after this time may change again without new timestamps
	unchanged uint64
	skipped   uint64
	left      []string
	withheld  []string         // as in Scanned
	fileName  string           // as in Scanned
	mounts    []string         // likewise
	clones    *reflinkCloneSet // nil unless it is a Capture
	listed    *paged.Log       // the same: see listing
	preview   *previewWalk     // nil unless it is PreviewOf

	read, changed atomic.Uint64
	isRecent      atomic.Bool // some entry has changed after settled
}

// link is a file with several hard links.
type link struct {
	path string // the first one met
	left uint64 // names not met yet
	size uint64
}

// item is one entry of a directory, with the result of scanning it.
type item struct {
	tree.Entry
	stat    fileStat
	gone    bool             // it is not there any more, or left out
	known   *scancache.File  // the cache record, if it is still valid
	earlier *scancache.File  // the cache record, if it is not
	clone   *os.File         // of a captured file that is still to be read
	listing *capturedListing // of a captured directory
	isPlain bool             // as in Visited
	racy    bool             // the next scan must read it again
	content tree.ID          // of a directory
	cached  uint64           // of a directory: its records in the next cache
	damage  error            // why a salvage lacks all or a part of it
	err     error
}

// change notes that an entry changed while it was read. In a package that is an error.
func (s *scan) change() error {
	if s.isPackage {
		return ErrChanged
	}
	s.changed.Add(1)
	return nil
}

func (s *scan) noteTime(st *fileStat) {
	if !st.ctime.Before(s.settled) {
		s.isRecent.Store(true)
	}
}

// leave notes something that the snapshot lacks.
func (s *scan) leave(what string) {
	if s.skipped++; len(s.left) < maxLeft {
		s.left = append(s.left, what)
	}
}

// withhold notes an entry that only root can read. The directory that every ext4 disk has for fsck is not data.
func (s *scan) withhold(rel string) {
	if above, name := path.Split(rel); name == "lost+found" && (above == "" || slices.Contains(s.mounts, path.Clean(above))) {
		return
	}
	if s.leave(rel + " (only root can read it)"); len(s.withheld) < maxExamples {
		s.withheld = append(s.withheld, rel)
	}
}

// dir scans an open directory and all beneath it, and completes its entry x.
func (s *scan) dir(f *os.File, x *item, rel string, depth int, known *scancache.Dir) error {
	if depth > s.opts.Limits.Depth {
		return &tree.EntryError{Path: rel, Err: tree.ErrTooDeep}
	}
	before, err := statFile(f)
	if err != nil {
		return &tree.EntryError{Path: rel, Err: err}
	}
	s.noteTime(&before)
	names, err := s.names(f, rel)
	if s.canSkipReadError(err) {
		s.leave(fmt.Sprintf("entries of %s (%v)", rel, underlyingErrno(err)))
	} else if err != nil {
		return tree.At(rel, err)
	}
	d := s.newDir(f, rel, depth, known)
	for some := range slices.Chunk(names, atOnce) {
		if err := d.window(some); err != nil {
			return err
		}
	}
	// A name that was added or removed meanwhile shows in the times of the directory.
	if after, err := statFile(f); err != nil || !after.same(&before) {
		if err := s.change(); err != nil {
			return &tree.EntryError{Path: rel, Err: err}
		}
	}
	return d.finish(x)
}

func (s *scan) newDir(f *os.File, rel string, depth int, known *scancache.Dir) *scanDir {
	d := &scanDir{scan: s, f: f, rel: rel, depth: depth, known: known, records: s.opts.Next.Dir()}
	if s.clones != nil || s.preview != nil {
		d.listing = new(capturedListing)
	} else {
		d.entries = s.objects.Dir()
	}
	return d
}

// finish completes the directory's own entry.
func (d *scanDir) finish(x *item) (err error) {
	if x.listing = d.listing; x.listing != nil {
		x.listing.flushToLog(d.listed)
		return nil
	}
	x.Dir, x.content, err = d.entries.Finish()
	x.cached = d.records.Finish()
	return err
}

// names lists a directory in order.
func (s *scan) names(f *os.File, rel string) ([]string, error) {
	var names []string
	for {
		some, err := f.Readdirnames(1024)
		names = append(names, some...)
		s.seen.Entries += uint64(len(some))
		if err := s.opts.Limits.Check(s.seen, rel); err != nil {
			return nil, err
		}
		if err == io.EOF {
			slices.Sort(names)
			return slices.Compact(names), nil // a name that is made anew meanwhile can come twice
		}
		if s.canSkipReadError(err) {
			slices.Sort(names)
			return names, err
		}
		if err == nil {
			err = s.ctx.Err()
		}
		if err != nil {
			return nil, err
		}
	}
}

// scanDir is one directory being scanned.
type scanDir struct {
	*scan
	f       *os.File
	rel     string
	depth   int
	known   *scancache.Dir
	entries *tree.DirWriter
	listing *capturedListing // in the place of entries, in a Capture
	records *scancache.DirWriter
	added   int // entries so far
}

// window scans a batch of names and adds them in order: directories in this goroutine, files on the workers. It returns
// the error of the first name that failed.
func (d *scanDir) window(names []string) error {
	items := make([]item, len(names))
	var files sync.WaitGroup
	for i, name := range names {
		x := &items[i]
		x.Name = name
		if x.err = d.ctx.Err(); x.err == nil {
			x.err = d.look(x)
		}
		if x.err != nil {
			break
		}
		switch {
		case x.Kind != tree.File || x.gone || x.known != nil:
		case d.preview != nil:
			d.noteLink(x)
		case x.stat.links > 1 && !d.isPackage: // its other hard links need the result, so read it now
			d.objects.Workers.Do(func() { x.err = d.file(x) })
			d.noteLink(x)
		default:
			d.objects.Workers.Go(&files, func() { x.err = d.file(x) })
		}
	}
	files.Wait()
	for i := range items {
		x := &items[i]
		if x.err != nil {
			return tree.At(tree.Join(d.rel, x.Name), x.err)
		}
		if x.damage != nil {
			d.recordDamagedEntry(x)
		}
		if err := d.add(x); err != nil {
			return err
		}
	}
	return nil
}

// look determines the kind and metadata of an entry, without reading a file's content.
func (d *scanDir) look(x *item) error {
	rel := tree.Join(d.rel, x.Name)
	err := tree.CheckName(x.Name)
	if err == nil && d.isPackage && len(rel) > d.opts.Limits.Path {
		err = tree.ErrPathTooLong
	}
	if err != nil {
		return err
	}
	if x.stat, err = statAt(d.f, x.Name); err == nil {
		x.Kind = x.stat.kind
		if x.gone = d.opts.Skip != nil && d.opts.Skip(rel, x.Kind == tree.Dir); x.gone {
			return nil
		}
		// A program that has nested directories without end must not cost all other files their snapshot.
		if x.gone = !d.isPackage && d.opts.Limits.LeavesOut(rel, x.Kind == tree.Dir); x.gone {
			d.leave(fmt.Sprintf("%.100s... (too deep in its directories)", rel))
			return nil
		}
		if x.gone = d.opts.Unprivileged && isPrivateToRoot(d.f, x.Name, &x.stat); x.gone {
			d.withhold(rel)
			return nil
		}
		if x.gone = isKernelMount(d.f, x.Name, &x.stat); x.gone {
			d.leave(rel + " (a file system of the kernel)")
			return nil
		}
		err = d.lookKind(rel, x)
	} else {
		err = d.skipIfUnreadable(x, err)
	}
	if isGone(err) { // removed or replaced since the directory was listed
		x.gone = true
		return d.change()
	}
	return err
}

// isGone reports whether an error means that an entry was just removed or replaced.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) || errors.Is(err, errReplaced)
}

func (d *scanDir) lookKind(rel string, x *item) (err error) {
	switch {
	case x.Kind == tree.Dir:
		return d.child(rel, x)
	case x.Kind == tree.File:
		return d.lookFile(rel, x)
	case x.Kind == tree.Symlink:
		if x.Target, err = readlinkAt(d.f, x.Name); err == nil && d.isPackage {
			x.Mode = tree.ModeSymlink
			return tree.CheckTarget(x.Target, d.depth)
		}
		err = d.skipIfUnreadable(x, err)
	case d.isPackage:
		return ErrSpecialFile
	case x.Kind != tree.Fifo:
		x.gone = true
		d.leave(rel + x.stat.leftAs)
		if d.preview != nil {
			break
		}
		d.opts.Log.Warn("a path is left out of the snapshot, because it is not a file, directory, symlink or fifo", "path", rel)
	}
	x.Mode, x.Meta = x.stat.mode, x.stat.meta()
	return err
}

// meta sets the metadata of an entry, which is open as f.
func (s *scan) meta(e *item, st *fileStat, f *os.File) error {
	if s.isPackage {
		e.Mode = tree.ModeFile
		if e.Kind == tree.Dir || st.mode&0o100 != 0 {
			e.Mode = tree.ModeExec // which is ModeDir too
		}
		return nil
	}
	e.Mode, e.Meta = st.mode, st.meta()
	names, err := listXattrs(f)
	if err == nil {
		e.isPlain = !st.isFixed && xattr.PrivilegedIn(names) == nil
		e.Xattrs, err = readListedXattrs(f, names)
	}
	if s.canSkipReadError(err) { // the content matters more
		return nil
	}
	return err
}

func (d *scanDir) child(rel string, x *item) error {
	sub, err := openDirAt(d.f, x.Name)
	if err != nil {
		return d.skipIfUnreadable(x, err)
	}
	defer sub.Close()
	if x.stat.isMount {
		d.mounts = append(d.mounts, rel)
		if err := d.cleanMappedPages(sub); err != nil {
			return err
		}
	}
	if err := d.meta(x, &x.stat, sub); err != nil {
		return err
	}
	return d.dir(sub, x, rel, d.depth+1, d.known.Dir(x.Name))
}

// lookFile records a file as a hard link to an earlier one, or takes it from the cache. Otherwise the file must be read.
func (d *scanDir) lookFile(rel string, x *item) error {
	if l := d.links[x.stat.inode]; l != nil {
		x.Kind, x.Target = tree.HardLink, l.path
		x.stat.size = l.size
		if l.left--; l.left == 0 {
			delete(d.links, x.stat.inode)
		}
		return nil
	}
	d.seen.Files++
	d.seen.Bytes += x.stat.size
	if err := d.opts.Limits.Check(d.seen, rel); err != nil {
		return err
	}
	old := d.known.File(x.Name)
	if old != nil && d.opts.AnyDevice {
		old.Dev = x.stat.dev
	}
	if old != nil && unchanged(old, &x.stat) && d.opts.Has(&old.Entry) {
		x.Entry, x.known = old.Entry, old
		d.unchanged++
		d.noteLink(x)
	} else {
		x.earlier = old
	}
	return nil
}

// unchanged reports whether a file is unchanged since its content was read. Programs cannot set ctime back.
func unchanged(old *scancache.File, st *fileStat) bool {
	return old.Entry.Size == st.size && old.Entry.Time == st.mtime && old.Ctime == st.ctime &&
		inode{old.Dev, old.Ino} == st.inode
}

func (d *scanDir) noteLink(x *item) {
	if x.stat.links > 1 && !x.gone {
		d.links[x.stat.inode] = &link{tree.Join(d.rel, x.Name), x.stat.links - 1, x.Size}
	}
}

// add puts an entry into the directory and the next cache.
func (d *scanDir) add(x *item) error {
	if x.gone {
		return nil
	}
	d.added++
	d.noteTime(&x.stat)
	rel := tree.Join(d.rel, x.Name)
	if d.preview != nil {
		return d.preview.countEntry(d.f, rel, x)
	}
	if d.opts.Visit != nil {
		if err := d.opts.Visit(Visited{In: d.f, Path: rel, Kind: x.stat.kind, Size: x.stat.size, Unchanged: x.known != nil, IsPlain: x.isPlain}); err != nil {
			return tree.At(rel, err)
		}
	}
	if d.listing != nil {
		d.listing.add(x, d.listed)
		return nil
	}
	if content := d.opts.Streamed[rel]; content != nil {
		x.Size, x.Level, x.Refs = content.Size, content.Level, content.Refs
	}
	switch {
	case x.Kind == tree.Dir:
		d.records.Dir(x.Name, x.cached)
	case x.known != nil:
		d.records.File(x.known)
	case x.Kind == tree.File && !x.racy:
		d.records.File(&scancache.File{Ctime: x.stat.ctime, Dev: x.stat.dev, Ino: x.stat.ino, Entry: x.Entry})
	case x.Kind == tree.File && x.Level > 0: // without an inode it matches no file, but tells where the chunks were
		d.records.File(&scancache.File{Entry: x.Entry})
	}
	return d.entries.Add(&x.Entry, x.content)
}

// file reads a regular file. If it changes meanwhile, a snapshot reads it again, a few times.
func (d *scanDir) file(x *item) error {
	// O_NONBLOCK avoids blocking on a fifo that has replaced the file.
	f, err := openFileAt(d.f, x.Name, unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if isGone(err) {
		x.gone = true
		return d.change()
	}
	if err != nil {
		return d.skipIfUnreadable(x, err)
	}
	defer f.Close()
	for try := 1; ; try++ {
		same, err := d.readFile(f, x)
		if err != nil || same || x.gone {
			return err
		}
		if try == readTries || d.isPackage || x.stat.size > maxReread {
			return d.change()
		}
	}
}

// readFile reads an open file once. It reports whether the file stayed the same.
func (d *scanDir) readFile(f *os.File, x *item) (same bool, err error) {
	before, err := statFile(f)
	if err != nil {
		return false, err
	}
	if before.kind != tree.File { // something else has taken its place
		x.gone = true
		return false, d.change()
	}
	x.stat = before
	if err := d.meta(x, &before, f); err != nil {
		return false, err
	}
	if x.clone = d.clones.tryClone(f, &before); x.clone != nil {
		x.Size = before.size
	} else if err := d.chunks(f, x); err != nil {
		return false, err
	}
	after, err := statFile(f)
	same = err == nil && x.Size == before.size && after.same(&before)
	x.racy = !same || x.damage != nil || !before.ctime.Before(d.settled) || !before.mtime.Before(d.settled)
	return same, err
}

// chunks gives the entry x the content of f.
func (s *scan) chunks(f *os.File, x *item) error {
	out := s.objects.File()
	defer out.Close()
	if x.earlier != nil && s.opts.Trees != nil {
		out.Resembles(s.opts.Trees.Leaves(s.ctx, &x.earlier.Entry, tree.Snapshot), s.opts.HasChunk)
	}
	if err := s.content(f, s.contentReader(f, x), &x.stat, out); err != nil {
		return err
	}
	return out.Finish(&x.Entry)
}

// content writes the bytes of a file to out, up to the size in st. In a snapshot it does not read holes.
func (s *scan) content(f *os.File, from io.ReaderAt, st *fileStat, out *tree.FileWriter) error {
	dataEnd := st.size
	if sparse := st.allocated < st.size; sparse && !s.isPackage {
		dataEnd = 0
	}
	for at := out.Size(); at < st.size; at = out.Size() {
		if err := s.ctx.Err(); err != nil {
			return err
		}
		if at >= dataEnd {
			var start uint64
			if start, dataEnd = dataFrom(f, at, st.size); start > at {
				if err := out.Skip(start - at); err != nil {
					return err
				}
				continue
			}
		}
		n, err := out.Add(io.NewSectionReader(from, int64(at), int64(dataEnd-at)), dataEnd-at)
		s.read.Add(uint64(n))
		if err == io.EOF { // the file has become shorter
			return nil
		}
		if err != nil {
			return fmt.Errorf("read: %w", err)
		}
	}
	return nil
}

// dataFrom returns the next data range, rounded outwards to multiples of tree.HoleGrain. A final partial grain is always data.
func dataFrom(f *os.File, at, size uint64) (start, end uint64) {
	const grain = tree.HoleGrain
	start, end = nextData(f, at, size)
	start = min(start, size) / grain * grain
	end = min((max(end, start)+grain-1)/grain*grain, size)
	if start >= size/grain*grain {
		end = size
	}
	return start, max(end, min(start+grain, size))
}
