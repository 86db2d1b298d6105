package filecopy

import (
	"archive/tar"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
)

// A new file or directory is private until it has its own permissions.
const (
	privateFileMode      fs.FileMode = 0o600
	privateDirectoryMode fs.FileMode = 0o700
)

// treeWriter turns the entries of an archive into files below a directory.
type treeWriter struct {
	top       *os.Root
	to        Place // the path of top in errors, and whether to set owners
	isNewTree bool  // nothing else is in top, so pipes are restored
	warn      func(string)

	batch  batch
	dirs   map[string]directory // every directory that was written to, by its path below top
	buffer []byte

	warnedOfAttributes bool
}

// directory is what a treeWriter remembers of a directory. Its owner's permissions and its time are set last, because it must be filled first.
type directory struct {
	isListed bool // the archive has an entry for it
	mode     fs.FileMode
	time     time.Time
	// hasCopiedACLs means that it, or a directory above it, has ACLs from the archive. Then the archive decides the ACLs of all that is in it.
	// Elsewhere, a file without an ACL gets the destination's default ACL, as any new file does.
	hasCopiedACLs bool
}

// newTreeWriter takes over top, which close closes.
func newTreeWriter(top *os.Root, to Place, warn func(string)) *treeWriter {
	return &treeWriter{top: top, to: to, warn: warn, batch: newBatch(top, to.String()), dirs: map[string]directory{".": {}}, buffer: make([]byte, readBufferSize)}
}

// write extracts one entry of an archive in which the top directory has the name topName.
func (w *treeWriter) write(topName string, h *tar.Header, content io.Reader) error {
	file, err := pathInTree(topName, h.Name)
	if err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		err = w.writeDirectory(file, h)
	case tar.TypeReg, tar.TypeGNUSparse:
		err = w.writeFile(file, h, content)
	case tar.TypeLink:
		err = w.writeHardLink(file, topName, h)
	case tar.TypeSymlink:
		err = w.writeSymlink(file, h)
	case tar.TypeFifo:
		err = w.writePipe(file, h)
	default:
		err = errDevice
	}
	if err != nil {
		return errorWithFullPath(filepath.Join(w.to.String(), file), err)
	}
	return w.batch.commitIfFull()
}

// enterParent returns the directory that contains file. Archives that other programs wrote may lack entries for it and those above it.
func (w *treeWriter) enterParent(file string) (*os.Root, error) {
	dir := filepath.Dir(file)
	if _, known := w.dirs[dir]; !known {
		if err := w.top.MkdirAll(dir, fs.ModePerm); err != nil {
			return nil, err
		}
		w.rememberImplied(dir)
	}
	return w.batch.enter(dir)
}

func (w *treeWriter) rememberImplied(dir string) directory {
	d, known := w.dirs[dir]
	if !known {
		d.hasCopiedACLs = w.rememberImplied(filepath.Dir(dir)).hasCopiedACLs
		w.dirs[dir] = d
	}
	return d
}

func (w *treeWriter) writeDirectory(dir string, h *tar.Header) error {
	parent, err := w.enterParent(dir)
	if err != nil {
		return err
	}
	attributes, err := xattr.OfHeader(h)
	if err != nil {
		return err
	}
	d := directory{isListed: true, mode: keptMode(h), time: h.ModTime, hasCopiedACLs: attributes.HasACL() || w.dirs[filepath.Dir(dir)].hasCopiedACLs}
	create := func(name string) error {
		if _, err := makeDirectory(parent, name, privateDirectoryMode); err != nil {
			return err
		}
		return withOpenDirectory(parent, name, func(f *os.File) error {
			return w.setMetadata(f, h, attributes, d.hasCopiedACLs, d.mode|privateDirectoryMode)
		})
	}
	if !w.batch.onlyAdds {
		err = create(filepath.Base(dir))
	} else if old, missing := parent.Lstat(filepath.Base(dir)); missing == nil && old.IsDir() {
		d = directory{}
	} else { // the program must never find it without its owner
		err = w.batch.add(parent, dir, func(s *stagedFile) error { s.isDirectory = true; return create(s.temp) })
	}
	if err == nil {
		w.dirs[dir] = d
	}
	return err
}

// makeDirectory creates a directory unless it exists.
func makeDirectory(root *os.Root, dir string, mode fs.FileMode) (isNew bool, err error) {
	info, err := root.Lstat(dir)
	switch {
	case err != nil:
		return true, root.Mkdir(dir, mode)
	case !info.IsDir():
		return false, errors.New("a directory cannot replace a file or a link")
	}
	return false, nil
}

func (w *treeWriter) writeFile(file string, h *tar.Header, content io.Reader) error {
	attributes, err := xattr.OfHeader(h)
	if err != nil {
		return err
	}
	return w.stage(file, func(s *stagedFile) (err error) {
		s.bytes = h.Size
		fill := func(f *os.File) error { return writeSparse(f, content, w.buffer) }
		if w.batch.onlyAdds {
			s.open, err = createComplete(s.dir, s.temp, fill)
		}
		if s.open == nil { // also if the file system has no unnamed files
			if s.open, err = s.dir.OpenFile(s.temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, privateFileMode); err == nil {
				err = fill(s.open)
			}
		}
		if err != nil {
			return err
		}
		_ = s.dir.Chtimes(s.temp, time.Time{}, h.ModTime) // the error is ignored, because not every file system can set times
		return w.setMetadata(s.open, h, attributes, w.dirs[filepath.Dir(file)].hasCopiedACLs, keptMode(h))
	})
}

func (w *treeWriter) writeHardLink(file, topName string, h *tar.Header) error {
	other, err := pathInTree(topName, h.Linkname)
	if err != nil {
		return err
	}
	return w.stage(file, func(s *stagedFile) error {
		s.isHardLink = true
		return cannotStore("a hard link", w.top.Link(w.batch.presentPath(other), s.tempPath()))
	})
}

func (w *treeWriter) writeSymlink(file string, h *tar.Header) error {
	return w.stage(file, func(s *stagedFile) error {
		if err := s.dir.Symlink(h.Linkname, s.temp); err != nil {
			return cannotStore("a symbolic link", err)
		}
		return w.to.chown(s.dir, s.temp, h)
	})
}

// writePipe skips a pipe that it cannot create, because a pipe holds no data.
func (w *treeWriter) writePipe(file string, h *tar.Header) error {
	err := errPipeOrSocket
	if w.isNewTree {
		err = w.stage(file, func(s *stagedFile) error {
			if err := makePipe(s.dir, s.temp); err != nil {
				return errPipeOrSocket
			}
			_ = s.dir.Chtimes(s.temp, time.Time{}, h.ModTime) // as for a file
			return errors.Join(w.to.chown(s.dir, s.temp, h), s.dir.Chmod(s.temp, keptMode(h)))
		})
	}
	if errors.Is(err, errPipeOrSocket) {
		w.warn(skippedFileWarning(h.Name, err))
		return nil
	}
	return err
}

// stage lets create make a file under a temporary name, and adds it to the batch.
func (w *treeWriter) stage(file string, create func(*stagedFile) error) error {
	dir, err := w.enterParent(file)
	if err != nil {
		return err
	}
	return w.batch.add(dir, file, create)
}

// close puts the complete files in place, finishes the directories, and syncs all of it. It does so after a failed entry too.
func (w *treeWriter) close() error {
	defer w.top.Close()
	err := w.batch.commit()
	dirs := slices.Collect(maps.Keys(w.dirs))
	slices.SortFunc(dirs, func(a, b string) int { return cmp.Compare(pathLength(b), pathLength(a)) }) // its mode may close a directory, so its children come first
	for some := range slices.Chunk(dirs, maxBatchFiles) {
		err = cmp.Or(err, w.finishDirectories(some))
	}
	return err
}

func pathLength(dir string) int {
	if dir == "." {
		return 0
	}
	return len(dir)
}

func (w *treeWriter) finishDirectories(dirs []string) error {
	var syncing syncGroup
	var failed error
	for _, dir := range dirs {
		shown := filepath.Join(w.to.String(), dir)
		f, err := w.top.Open(dir)
		if err == nil {
			if d := w.dirs[dir]; d.isListed {
				_ = w.top.Chtimes(dir, time.Time{}, d.time) // as for a file
				err = setMode(f, d.mode)
			}
			syncing.syncAndClose(f, shown, syncDirectory)
		}
		failed = cmp.Or(failed, errorWithFullPath(shown, err))
	}
	return cmp.Or(failed, syncing.Wait())
}
