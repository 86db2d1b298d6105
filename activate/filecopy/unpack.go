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
)

var errEntryOutsidePath = errors.New("the archive contains this entry, which is outside the path that was requested")

// Unpack extracts an archive that holds one file, link or tree with the given name (any names, if name is Contents). As with cp -a, the copy goes
// inside the destination if that is a directory, and otherwise becomes the destination. Each file appears atomically, without set-id bits, and
// everything is on disk when Unpack returns. warn is called for each skipped pipe.
func Unpack(r io.Reader, to Place, name string, warn func(string)) error {
	if name != NameOf(name) || !filepath.IsLocal(name) {
		return fmt.Errorf("%q is not a valid file name on this machine", name)
	}
	root, found, err := to.openRootAndStat()
	if err != nil {
		return err
	}
	defer root.Close()
	if found != nil && found.IsDir() {
		if root, err = root.OpenRoot(to.Path); err != nil {
			return errorWithFullPath(to.String(), err)
		}
		defer root.Close()
		to = Place{Dir: to.String(), Path: name, owners: to.owners}
	}
	u := &unpacker{parent: root, to: to, name: name, warn: warn}
	err = EachEntry(r, u.unpackEntry)
	if u.out != nil {
		err = cmp.Or(err, u.out.close())
	}
	switch {
	case errors.Is(err, ErrCannotStore) && to.owners:
		return fmt.Errorf("%w: copy without --archive, to another file system, or as a tar archive", err)
	case errors.Is(err, ErrCannotStore):
		return fmt.Errorf("%w: copy to another file system, or as a tar archive", err)
	case err != nil:
		return err
	case u.out == nil:
		return fmt.Errorf("read the archive: %w", io.EOF)
	}
	return errorWithFullPath(to.String(), withOpenDirectory(root, filepath.Dir(to.Path), syncDirectory))
}

// UnpackExport extracts the archive of a snapshot into a new, empty directory, which gets the metadata of the archive's top directory. If the
// caller is root, files get their owners. The data is the operator's own, so there are no limits, and named pipes are restored. Errors name
// files by their paths in the archive.
func UnpackExport(r io.Reader, dir string, warn func(string)) error {
	top, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	if err := withOpenDirectory(top, ".", func(f *os.File) error { return removeOtherACLs(f, nil) }); err != nil { // it may have inherited some
		return errors.Join(err, top.Close())
	}
	out := newTreeWriter(top, Place{owners: os.Geteuid() == 0}, warn)
	out.isNewTree = true
	var ofTop *tar.Header // it comes last, so that other users cannot enter the directory while it is filled
	hasWarned := false
	err = EachEntry(r, func(h *tar.Header, content io.Reader) error {
		if !hasWarned && h.Typeflag == tar.TypeReg && keptMode(h) != h.FileInfo().Mode()&modeBits {
			hasWarned = true
			warn(fmt.Sprintf("files are unpacked without their set-uid and set-gid bits, which a tar archive keeps; the first is %.300q", h.Name))
		}
		if h.Typeflag == tar.TypeDir && path.Clean(h.Name) == Contents {
			ofTop = h
			return nil
		}
		return out.write(Contents, h, content)
	})
	if err = cmp.Or(err, out.batch.commit()); err == nil && ofTop != nil {
		err = out.write(Contents, ofTop, nil)
	}
	return cmp.Or(err, out.close())
}

// Add unpacks directories, files and symlinks into a directory that is in use. Each appears atomically and survives a power cut. An existing directory
// stays as it is, and any other existing name is never replaced: the error is fs.ErrExist. As root, Add restores owners, but no set-id bits.
func Add(r io.Reader, root *os.Root) error {
	top, err := root.OpenRoot(".")
	if err != nil {
		return err
	}
	out := newTreeWriter(top, Place{owners: os.Geteuid() == 0}, func(string) {})
	out.batch.onlyAdds = true
	err = EachEntry(r, func(h *tar.Header, content io.Reader) error {
		if h.Typeflag == tar.TypeLink || h.Typeflag == tar.TypeFifo {
			return errorWithFullPath(h.Name, errSpecialFile)
		}
		return out.write(Contents, h, content)
	})
	return cmp.Or(err, out.close())
}

// unpacker chooses the destination by the archive's first entry.
type unpacker struct {
	parent *os.Root
	to     Place
	name   string
	warn   func(string)
	out    *treeWriter
}

func (u *unpacker) unpackEntry(h *tar.Header, content io.Reader) error {
	if u.out == nil {
		if u.name != Contents && h.Typeflag != tar.TypeDir {
			return cmp.Or(u.unpackSingleFile(h, content), fs.SkipAll)
		}
		if err := u.openTopDirectory(h); err != nil {
			return errorWithFullPath(u.to.String(), err)
		}
	}
	file, err := pathInTree(u.name, h.Name)
	switch {
	case err != nil:
		return err
	case strings.Count(file, string(filepath.Separator)) > maxDirectoryDepth:
		return errorWithFullPath(u.name, errTooDeep)
	case file == "." && u.to.Path == Contents: // only the contents were asked for, so the destination keeps its own mode and owner
		return nil
	}
	return u.out.write(u.name, h, content)
}

func (u *unpacker) unpackSingleFile(h *tar.Header, content io.Reader) error {
	switch {
	case h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeSymlink || h.Name != u.name:
		return errorWithFullPath(h.Name, errEntryOutsidePath)
	case u.to.IsDir:
		return errorWithFullPath(u.to.String(), errors.New("no such directory"))
	}
	dir, err := u.parent.OpenRoot(filepath.Dir(u.to.Path))
	if err != nil {
		return errorWithFullPath(u.to.String(), err)
	}
	u.out = newTreeWriter(dir, Place{Dir: filepath.Dir(u.to.String()), owners: u.to.owners}, u.warn)
	h.Name = filepath.Base(u.to.Path)
	return u.out.write(Contents, h, content)
}

// openTopDirectory makes the extracted directory the root of all writes, so that symlinks in it cannot reach sibling files.
func (u *unpacker) openTopDirectory(first *tar.Header) error {
	mode := fs.ModePerm
	if path.Clean(first.Name) == u.name {
		mode = privateDirectoryMode
	}
	isNew, err := makeDirectory(u.parent, u.to.Path, mode)
	if err == nil && isNew {
		err = u.to.chown(u.parent, u.to.Path, first)
	}
	if err != nil {
		return err
	}
	top, err := u.parent.OpenRoot(u.to.Path)
	if err == nil {
		u.out = newTreeWriter(top, u.to, u.warn)
	}
	return err
}

// pathInTree returns the local path of an archive's entry, relative to the entry named top.
func pathInTree(top, entry string) (string, error) {
	file, err := filepath.Rel(top, filepath.FromSlash(entry))
	switch {
	case err != nil || !filepath.IsLocal(file):
		return "", errorWithFullPath(entry, errEntryOutsidePath)
	case filepath.Separator != '/' && strings.ContainsRune(entry, filepath.Separator):
		return "", errorWithFullPath(entry, cannotStore("its name", errors.ErrUnsupported))
	}
	return file, nil
}

func withOpenDirectory(root *os.Root, dir string, use func(*os.File) error) error {
	f, err := root.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}
