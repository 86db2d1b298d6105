package filecopy

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
)

// ErrFileChanged means that a file has shrunk or was replaced while it was packed.
var ErrFileChanged = errors.New("the file changed while it was read")

// Walker describes a file or a tree as the entries of a tar archive, in a fixed order. It follows no symlink.
type Walker struct {
	Skip  func(name string, info fs.FileInfo) bool // must leave out sockets, which tar cannot describe
	Visit func(Entry) error
	// Vanished, if set, allows the tree to change: it is told of each file that is deleted meanwhile, and a replaced file is packed as it is now.
	Vanished func(name string)

	first map[inode]string // the first name of each file that has several
}

type inode struct{ device, number uint64 }

// Entry is a file that a Walker has found. Visit may change its Header before it calls AddTo.
type Entry struct {
	*tar.Header
	Info fs.FileInfo

	dir           *os.Root
	file          string
	mayBeReplaced bool
}

// withoutOwnerNames keeps archive/tar from looking up user and group names.
type withoutOwnerNames struct{ fs.FileInfo }

func (withoutOwnerNames) Uname() (string, error) { return "", nil }
func (withoutOwnerNames) Gname() (string, error) { return "", nil }

// Walk visits a file in dir, which info describes, and all that is below it. name is the file's name in the archive.
func (w *Walker) Walk(dir *os.Root, file string, info fs.FileInfo, name string) error {
	if w.Skip(name, info) {
		return nil
	}
	h, err := headerOf(dir, file, info, name)
	if err != nil {
		return errorWithFullPath(name, err)
	}
	isLinked := info.Mode().IsRegular() && hasOtherNames(info)
	if first, again := w.first[inodeOf(info)]; isLinked && again {
		h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
	}
	if err := w.Visit(Entry{h, info, dir, file, w.Vanished != nil && !isLinked}); err != nil {
		return err
	}
	switch {
	case info.IsDir():
		return w.walkChildren(dir, file, name)
	case isLinked && h.Typeflag == tar.TypeReg:
		if w.first == nil {
			w.first = map[inode]string{}
		}
		w.first[inodeOf(info)] = name
	}
	return nil
}

// headerOf leaves out the access time, because reading the file changes it.
func headerOf(dir *os.Root, file string, info fs.FileInfo, name string) (_ *tar.Header, err error) {
	target := ""
	if info.Mode()&fs.ModeSymlink != 0 {
		if target, err = dir.Readlink(file); err != nil {
			return nil, err
		}
	}
	h, err := tar.FileInfoHeader(withoutOwnerNames{info}, filepath.ToSlash(target))
	if err != nil {
		return nil, err
	}
	return &tar.Header{Format: tar.FormatPAX, Typeflag: h.Typeflag, Name: name, Linkname: h.Linkname, Size: h.Size, Mode: h.Mode, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}, nil
}

func (w *Walker) walkChildren(parent *os.Root, file, name string) error {
	dir, err := parent.OpenRoot(file)
	if err != nil {
		return errorWithFullPath(name, err)
	}
	defer dir.Close()
	var children []string
	err = withOpenDirectory(dir, ".", func(f *os.File) (err error) {
		children, err = f.Readdirnames(0)
		return err
	})
	if err != nil {
		return errorWithFullPath(name, err)
	}
	slices.Sort(children)
	for _, child := range children {
		childName := path.Join(name, child)
		info, err := dir.Lstat(child)
		if err = errorWithFullPath(childName, err); err == nil {
			err = w.Walk(dir, child, info, childName)
		}
		if errors.Is(err, fs.ErrNotExist) && w.Vanished != nil {
			w.Vanished(childName)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// AddTo writes the entry with its extended attributes and content. A file that grows meanwhile, such as a log, is cut at the size in its header.
func (e Entry) AddTo(out *tar.Writer) error {
	if e.Typeflag != tar.TypeReg && e.Typeflag != tar.TypeDir {
		return out.WriteHeader(e.Header)
	}
	f, err := e.dir.OpenFile(e.file, os.O_RDONLY|syscall.O_NONBLOCK, 0) // the file may have been replaced by a named pipe meanwhile, on which open would block
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Mode().Type() != e.Info.Mode().Type() || !e.mayBeReplaced && !os.SameFile(info, e.Info) {
		return cmp.Or(err, ErrFileChanged)
	}
	if e.Typeflag == tar.TypeReg {
		e.Size = info.Size()
	}
	attributes, err := xattr.OfFile(f)
	if err != nil {
		return fmt.Errorf("read the attributes of %s: %w", e.Name, err)
	}
	attributes.AddTo(e.Header)
	if err := out.WriteHeader(e.Header); err != nil {
		return err
	}
	if _, err = io.CopyN(out, f, e.Size); err == io.EOF {
		return ErrFileChanged
	}
	return err
}
