package intake

import (
	"archive/tar"
	"cmp"
	"context"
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

type fileID struct{ device, inode uint64 }

// inode holds the metadata that a tar header lacks. It is zero on systems that do not provide it.
type inode struct {
	file          fileID
	changed, room int64
	linked        bool
}

type sourceEntry struct {
	inode
	header *tar.Header
	dir    *os.Root // the directory that contains the file; nil if the whole source is one file
	name   string   // the file's name within dir
}

// fileInfoWithoutOwnerNames wraps a FileInfo so that archive/tar does not look up user and group names.
type fileInfoWithoutOwnerNames struct{ fs.FileInfo }

func (fileInfoWithoutOwnerNames) Uname() (string, error) { return "", nil }
func (fileInfoWithoutOwnerNames) Gname() (string, error) { return "", nil }

type sourceWalker struct {
	Source
	visit func(sourceEntry) error
	first map[fileID]string // the first path seen for each hard-linked file
}

func (s Source) walk(ctx context.Context, visit func(sourceEntry) error) error {
	w := sourceWalker{s, visit, map[fileID]string{}}
	info, err := os.Stat(s.Path)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		return w.visitEntry(sourceEntry{name: info.Name()}, info.Name(), info)
	case !info.IsDir():
		return errors.New("the source is neither a directory nor a file")
	}
	top, err := os.OpenRoot(s.Path)
	if err != nil {
		return err
	}
	defer top.Close()
	if err = w.walkTree(ctx, top, cmp.Or(s.Only, "."), cmp.Or(s.As, s.Only, ".")); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrInUse, err)
	}
	return err
}

func (w sourceWalker) walkTree(ctx context.Context, parent *os.Root, name, rel string) error {
	info, err := parent.Lstat(name)
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return err
	}
	if skipped := w.Skip != nil && rel != "." && w.Skip(rel, info.IsDir()); skipped || info.Mode()&fs.ModeSocket != 0 {
		return nil
	}
	if info.Mode()&fs.ModeDevice != 0 {
		return fmt.Errorf("%q is a device, which cannot be imported: delete it, or import a tar archive without it", rel)
	}
	if err := w.visitEntry(sourceEntry{dir: parent, name: name}, rel, info); err != nil || !info.IsDir() {
		return err
	}
	dir, err := parent.OpenRoot(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := listDirectoryNames(dir)
	for _, child := range names {
		if err := w.walkTree(ctx, dir, child, path.Join(rel, child)); err != nil {
			return err
		}
	}
	return err
}

func listDirectoryNames(dir *os.Root) ([]string, error) {
	f, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(0)
	slices.Sort(names)
	return names, err
}

func (w sourceWalker) visitEntry(e sourceEntry, rel string, info fs.FileInfo) (err error) {
	target := ""
	if info.Mode()&fs.ModeSymlink != 0 {
		if target, err = e.dir.Readlink(e.name); err != nil {
			return err
		}
	}
	h, err := tar.FileInfoHeader(fileInfoWithoutOwnerNames{info}, filepath.ToSlash(target))
	if err != nil {
		return fmt.Errorf("%s: %w", rel, err)
	}
	// Leave out the access time, because reading the file changes it.
	h = &tar.Header{Format: tar.FormatPAX, Typeflag: h.Typeflag, Name: rel, Linkname: h.Linkname, Size: h.Size, Mode: modeOf(h), Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}
	if w.Admit != nil {
		if err := w.Admit(h); err != nil {
			return err
		}
	}
	e.header, e.inode = h, inodeOf(info)
	if first, again := w.first[e.file]; again {
		h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
	} else if e.linked && h.Typeflag == tar.TypeReg {
		w.first[e.file] = rel
	}
	return w.visit(e)
}

func (e sourceEntry) writeToTar(out *tar.Writer) error {
	h := e.header
	if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeDir {
		return out.WriteHeader(h)
	}
	f, err := e.dir.OpenFile(e.name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // the file may have been replaced by a named pipe meanwhile, on which open would block
	if err != nil {
		return err
	}
	defer f.Close()
	attributes, err := xattr.OfFile(f)
	if err != nil {
		return fmt.Errorf("read the attributes of %s: %w", h.Name, err)
	}
	attributes.AddTo(h)
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	if _, err = io.CopyN(out, f, h.Size); errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: %s has shrunk", ErrInUse, h.Name)
	}
	return err
}
