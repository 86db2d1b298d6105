package rootfs

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/image/layer"
)

// FS reads an image's files as its overlay shows them, without mounting it. Names may begin with a slash, and no link
// leads out of the image. Read directories with fs.ReadDir.
type FS struct {
	Dirs []string // the overlay's lower directories (image layers), the topmost first
}

// layerPaths are the paths on disk that make up a file or a merged directory, top layer first. The first supplies the attributes.
type layerPaths []string

func isWhiteout(mode fs.FileMode) bool { return mode&fs.ModeCharDevice != 0 }

// lookUpChild looks a name up in a merged directory of the image. For a symlink it also returns the target.
func (p layerPaths) lookUpChild(name string) (found layerPaths, target string, err error) {
	for _, dir := range p {
		at := filepath.Join(dir, name)
		info, err := os.Lstat(at)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, "", errors.Unwrap(err)
		case info.IsDir():
			found = append(found, at)
		case found != nil:
			return found, "", nil
		case isWhiteout(info.Mode()):
			return nil, "", syscall.ENOENT
		case info.Mode().Type() == fs.ModeSymlink:
			target, err = os.Readlink(at)
			return layerPaths{at}, target, err
		default:
			return layerPaths{at}, "", nil
		}
	}
	if found == nil {
		err = syscall.ENOENT
	}
	return found, "", err
}

func (f *FS) resolvePath(name string, follow bool) (layerPaths, error) {
	dir, last := path.Split(name)
	if follow || last == "" || last == "." || last == ".." {
		dir, last = name, ""
	}
	_, found, err := layer.Resolve(layerPaths(f.Dirs), dir, layerPaths.lookUpChild)
	if err == nil && last != "" {
		found, _, err = found.lookUpChild(last)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return found, nil
}

// Open opens a file of the image. It does not block on a named pipe.
func (f *FS) Open(name string) (fs.File, error) {
	at, err := f.resolvePath(name, true)
	if err != nil {
		return nil, err
	}
	return os.OpenFile(at[0], os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// Stat returns information about a file of the image, following symlinks.
func (f *FS) Stat(name string) (fs.FileInfo, error) {
	at, err := f.resolvePath(name, true)
	if err != nil {
		return nil, err
	}
	return os.Lstat(at[0])
}

// Lstat describes a file, or the symbolic link at name.
func (f *FS) Lstat(name string) (fs.FileInfo, error) {
	at, err := f.resolvePath(name, false)
	if err != nil {
		return nil, err
	}
	return os.Lstat(at[0])
}

// ReadLink returns the target of a symbolic link.
func (f *FS) ReadLink(name string) (string, error) {
	at, err := f.resolvePath(name, false)
	if err != nil {
		return "", err
	}
	return os.Readlink(at[0])
}

// ReadDir lists a directory in the order of names.
func (f *FS) ReadDir(name string) ([]fs.DirEntry, error) {
	at, err := f.resolvePath(name, true)
	if err != nil {
		return nil, err
	}
	return at.listMergedDirectory()
}

func (p layerPaths) listMergedDirectory() (all []fs.DirEntry, err error) {
	for _, dir := range p {
		some, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	slices.SortStableFunc(all, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	all = slices.CompactFunc(all, func(a, b fs.DirEntry) bool { return a.Name() == b.Name() })
	return slices.DeleteFunc(all, func(e fs.DirEntry) bool { return isWhiteout(e.Type()) }), nil
}

// CopyTo copies a directory of the image, if it exists, into the empty directory to, which must so far be accessible only to root. It keeps modes,
// times and links, and adds shift to the owner IDs. It drops capabilities and set-id bits, because the copy is on the host's file system.
func (f *FS) CopyTo(to, from string, shift uint32) error {
	at, err := f.resolvePath(from, true)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	if info, err := os.Lstat(at[0]); err != nil || !info.IsDir() {
		return err
	}
	return imageTreeCopier{shift, map[uint64]string{}}.copyEntry(to, at, "")
}

type imageTreeCopier struct {
	shift uint32
	first map[uint64]string // the path of each inode's first copy, to recreate hard links
}

func (c imageTreeCopier) copyEntry(to string, from layerPaths, target string) (err error) {
	var st syscall.Stat_t
	if err := syscall.Lstat(from[0], &st); err != nil {
		return err
	}
	e := layer.Entry{Mode: st.Mode & 0o777, UID: st.Uid + c.shift, GID: st.Gid + c.shift, Target: target}
	e.Sec, e.Nsec = st.Mtim.Unix()
	if c.shift > 0 { // clamp the IDs, because one beyond the container's range would belong to another user of the host
		e.UID, e.GID = min(st.Uid, nobodyUID)+c.shift, min(st.Gid, nobodyUID)+c.shift
	}
	switch st.Mode & syscall.S_IFMT {
	case syscall.S_IFDIR:
		e.Mode, err = st.Mode&0o7777, c.copyDirectory(to, from)
	case syscall.S_IFLNK:
		e.Kind, err = layer.Symlink, os.Symlink(target, to)
	case syscall.S_IFIFO:
		err = syscall.Mkfifo(to, 0o600)
	default:
		if first := c.first[st.Ino]; first != "" {
			return os.Link(first, to)
		}
		c.first[st.Ino], err = to, copyFile(to, from[0], st.Size)
	}
	if err != nil {
		return err
	}
	return setAttributes(to, e)
}

const nobodyUID = 65534

func (c imageTreeCopier) copyDirectory(to string, from layerPaths) error {
	entries, err := from.listMergedDirectory()
	if err = cmp.Or(err, os.MkdirAll(to, 0o700)); err != nil {
		return err
	}
	for _, e := range entries {
		at, target, err := from.lookUpChild(e.Name())
		if err == nil {
			err = c.copyEntry(filepath.Join(to, e.Name()), at, target)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func copyFile(to, from string, size int64) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	return createFile(to, in, size)
}

func createFile(path string, content io.Reader, size int64) error {
	out, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(out, content, size)
	return errors.Join(err, out.Close())
}
