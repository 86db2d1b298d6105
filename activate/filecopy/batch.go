package filecopy

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"
)

const (
	tempPrefix    = ".isonomia-cp-"
	maxBatchFiles = 128      // each may keep two descriptors open
	maxBatchBytes = 64 << 20 // until the commit, the disk also holds the files that are replaced
)

// batch holds files under temporary names until they are on disk, so that a power cut leaves the old or the new version of each. It syncs them
// all at once: a file system then commits them together, where one fsync after another would wait for the disk each time. syncfs would wait for
// the writes of every other program, and exists only on Linux.
type batch struct {
	top   *os.Root
	shown string // the path of top in errors
	// onlyAdds means that a program uses top: no name is replaced, and no unfinished file has a name, as far as the file system allows.
	onlyAdds bool

	files  []*stagedFile
	bytes  int64
	dirs   map[string]*os.Root // the open directories, by their paths below top
	placed map[string]string   // the paths of all committed files, by their lower-case forms
}

// stagedFile is a file of any kind that waits for its name.
type stagedFile struct {
	path        string // below the top directory
	dir         *os.Root
	temp        string   // the name in dir
	open        *os.File // of a regular file
	bytes       int64
	isHardLink  bool
	isDirectory bool
}

func (s *stagedFile) tempPath() string { return filepath.Join(filepath.Dir(s.path), s.temp) }

func newBatch(top *os.Root, shown string) batch {
	return batch{top: top, shown: shown, dirs: map[string]*os.Root{}, placed: map[string]string{}}
}

// enter returns a directory that stays open until the next commit.
func (b *batch) enter(dir string) (*os.Root, error) {
	if b.dirs[dir] == nil {
		opened, err := b.top.OpenRoot(dir)
		if err != nil {
			return nil, err
		}
		b.dirs[dir] = opened
	}
	return b.dirs[dir], nil
}

// add lets create make a file in dir under a temporary name. Renaming that never writes through a symlink.
func (b *batch) add(dir *os.Root, file string, create func(*stagedFile) error) error {
	s := &stagedFile{path: file, dir: dir, temp: tempPrefix + rand.Text()}
	if b.onlyAdds { // the same name each time, so that a second attempt removes what a crash has left
		s.temp = fmt.Sprintf("%s%.12x", tempPrefix, sha256.Sum256([]byte(filepath.Base(file))))
		_ = dir.Remove(s.temp)
	}
	if old, err := dir.Lstat(filepath.Base(file)); err == nil && b.onlyAdds {
		return fs.ErrExist
	} else if err == nil && old.Mode().Type()&^os.ModeSymlink != 0 {
		return errors.New("a file cannot replace a directory or a device")
	} else if err == nil && isMountPoint(dir, filepath.Base(file)) {
		return errors.New("a copy cannot replace a file that is mounted by itself: edit it in the project and deploy, or write to it with a command in the service, such as tee")
	}
	if err := create(s); err != nil {
		_ = s.open.Close()
		_ = dir.Remove(s.temp)
		return err
	}
	b.files, b.bytes = append(b.files, s), b.bytes+s.bytes
	return nil
}

// presentPath returns where the file is that has, or will get, the given path.
func (b *batch) presentPath(file string) string {
	present := file
	for _, s := range b.files {
		if s.path == file {
			present = s.tempPath()
		}
	}
	return present
}

func (b *batch) commitIfFull() error {
	if !b.onlyAdds && len(b.files) < maxBatchFiles && len(b.dirs) < maxBatchFiles && b.bytes < maxBatchBytes {
		return nil
	}
	return b.commit()
}

// commit syncs the files and gives them their names. After a failure it removes the remaining ones.
func (b *batch) commit() error {
	var syncing syncGroup
	for _, s := range b.files {
		if s.open != nil {
			syncing.syncAndClose(s.open, filepath.Join(b.shown, s.path), syncFile)
		}
	}
	err := syncing.Wait()
	for _, s := range b.files {
		if err == nil {
			err = errorWithFullPath(filepath.Join(b.shown, s.path), b.place(s))
		}
		if err != nil || s.isHardLink || b.onlyAdds { // a rename onto another name of the same file leaves both
			_ = s.dir.Remove(s.temp)
		}
	}
	for _, dir := range b.dirs {
		_ = dir.Close() // a directory handle has no unwritten data to lose
	}
	clear(b.dirs)
	b.files, b.bytes = nil, 0
	return err
}

// place renames a file, unless a file system that ignores case would let it replace another file of the same copy.
func (b *batch) place(s *stagedFile) error {
	name, folded := filepath.Base(s.path), strings.ToLower(s.path)
	if similar, ok := b.placed[folded]; ok && similar != s.path {
		first, err1 := b.top.Lstat(similar)
		second, err2 := s.dir.Lstat(name)
		if cmp.Or(err1, err2) == nil && os.SameFile(first, second) {
			return cannotStore(fmt.Sprintf("it beside %q", similar), errors.New("names that differ only in case are the same there"))
		}
	}
	b.placed[folded] = s.path
	place := s.dir.Rename
	if b.onlyAdds && !s.isDirectory { // a link fails if the name has appeared meanwhile, and a directory's rename replaces at most an empty one
		place = s.dir.Link
	}
	err := place(s.temp, name)
	if errors.Is(err, syscall.ENAMETOOLONG) || errors.Is(err, syscall.EILSEQ) || errors.Is(err, syscall.EINVAL) {
		return cannotStore("its name", err)
	}
	return err
}

// syncGroup syncs files at the same time.
type syncGroup struct{ errgroup.Group }

func (g *syncGroup) syncAndClose(f *os.File, shown string, sync func(*os.File) error) {
	g.Go(func() error { return errorWithFullPath(shown, errors.Join(sync(f), f.Close())) })
}

// syncDirectory does nothing where directories cannot be synced, as on Windows and some network file systems.
func syncDirectory(dir *os.File) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	if err := dir.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}
