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
	"strings"
	"syscall"
	"time"
)

// Pack writes the file or directory at from as a tar archive, under name. Symlinks inside a tree stay symlinks. warn is called for each skipped
// entry.
func Pack(w io.Writer, from Place, name string, warn func(string)) error {
	root, info, err := from.open()
	if err != nil {
		return err
	}
	defer root.Close()
	switch {
	case info == nil:
		return pathError(from.String(), fs.ErrNotExist)
	case !info.IsDir() && !info.Mode().IsRegular():
		return pathError(from.String(), errSpecialFile)
	}
	p := packer{tar.NewWriter(w), warn, from.owners}
	if err := p.add(root, from.Path, info, name); err != nil {
		return err
	}
	return p.out.Close()
}

var (
	errSpecialFile = errors.New("not a file, a directory or a link")
	errTooDeep     = fmt.Errorf("more than %d directories deep", maxDepth)
	errChanged     = errors.New("the file changed while it was read: try again")
)

type packer struct {
	out    *tar.Writer
	warn   func(string)
	owners bool
}

func (p packer) add(dir *os.Root, file string, info fs.FileInfo, name string) (err error) {
	h := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime().Truncate(time.Second)}
	if p.owners {
		h.Uid, h.Gid = ownerOf(info)
	}
	switch {
	case strings.Count(name, "/") > maxDepth:
		err = errTooDeep
	case info.IsDir():
		return p.addDir(dir, file, h)
	case info.Mode().IsRegular():
		err = p.addFile(dir, file, h)
	case info.Mode()&fs.ModeSymlink != 0:
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = dir.Readlink(file); err == nil {
			h.Linkname = filepath.ToSlash(h.Linkname)
			err = p.out.WriteHeader(h)
		}
	default:
		p.warn(skippedWarning(name, errSpecialFile))
	}
	return pathError(name, err)
}

func ownerOf(info fs.FileInfo) (uid, gid int) {
	h, err := tar.FileInfoHeader(info, "")
	if err != nil { // a socket, which is left out
		return 0, 0
	}
	return h.Uid, h.Gid
}

func skippedWarning(name string, why error) string {
	return fmt.Sprint("left out ", pathError(name, why))
}

func (p packer) addFile(dir *os.Root, file string, h *tar.Header) error {
	f, err := dir.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return cmp.Or(err, errChanged)
	}
	h.Typeflag, h.Size = tar.TypeReg, info.Size()
	if err := p.out.WriteHeader(h); err != nil {
		return err
	}
	if _, err = io.CopyN(p.out, f, h.Size); err == io.EOF { // a log that grows is cut at this size
		return errChanged
	}
	return err
}

func (p packer) addDir(parent *os.Root, file string, h *tar.Header) error {
	dir, err := parent.OpenRoot(file)
	if err != nil {
		return pathError(h.Name, err)
	}
	defer dir.Close()
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return pathError(h.Name, err)
	}
	h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
	if err := p.out.WriteHeader(h); err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(h.Name, e.Name())
		info, err := dir.Lstat(e.Name())
		if err = pathError(name, err); err == nil {
			err = p.add(dir, e.Name(), info, name)
		}
		if errors.Is(err, fs.ErrNotExist) { // the running service has deleted the file
			p.warn(skippedWarning(name, errors.New("the file was deleted during the copy")))
		} else if err != nil {
			return err
		}
	}
	return nil
}
