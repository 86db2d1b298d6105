package filecopy

import (
	"archive/tar"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

var errEntryOutsidePath = errors.New("the archive contains this entry, which is outside the path that was requested")

// Unpack extracts an archive that holds one file or tree with the given name (any names, if name is Contents). As with cp -r, the copy goes inside
// the destination if that is a directory, and otherwise becomes the destination. Each file is written atomically, without set-id bits.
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
	if u.root != nil {
		_ = u.root.Close() // a directory handle has no unwritten data to lose
	}
	if err == nil && !u.hasEntries {
		return fmt.Errorf("read the archive: %w", io.EOF)
	}
	return err
}

type unpacker struct {
	parent     *os.Root
	to         Place
	name       string
	warn       func(string)
	hasEntries bool
	root       *os.Root // the extracted directory itself, so that symlinks in it cannot reach sibling files
}

func (t *unpacker) unpackEntry(h *tar.Header, content io.Reader) error {
	if !t.hasEntries {
		t.hasEntries = true
		if t.name != Contents && h.Typeflag != tar.TypeDir {
			return cmp.Or(t.unpackSingleFile(h, content), fs.SkipAll)
		}
		if err := t.openTopDirectory(h); err != nil {
			return errorWithFullPath(t.to.String(), err)
		}
	}
	file, err := t.relativePathOfEntry(h.Name)
	if err != nil {
		return err
	}
	return errorWithFullPath(filepath.Join(t.to.String(), file), t.extractEntry(file, h, content))
}

func (t *unpacker) unpackSingleFile(h *tar.Header, content io.Reader) error {
	switch {
	case h.Typeflag != tar.TypeReg || h.Name != t.name:
		return errorWithFullPath(h.Name, errEntryOutsidePath)
	case t.to.IsDir:
		return errorWithFullPath(t.to.String(), errors.New("no such directory"))
	}
	return errorWithFullPath(t.to.String(), t.to.writeFile(t.parent, t.to.Path, h, content))
}

func (t *unpacker) openTopDirectory(first *tar.Header) (err error) {
	top := &tar.Header{Mode: int64(fs.ModePerm), Uid: first.Uid, Gid: first.Gid}
	if path.Clean(first.Name) == t.name {
		top = first
	}
	if err = t.to.makeDir(t.parent, t.to.Path, top); err == nil {
		t.root, err = t.parent.OpenRoot(t.to.Path)
	}
	return err
}

func (t *unpacker) relativePathOfEntry(entry string) (string, error) {
	file, err := filepath.Rel(t.name, filepath.FromSlash(entry))
	switch {
	case err != nil || !filepath.IsLocal(file):
		return "", errorWithFullPath(entry, errEntryOutsidePath)
	case strings.Count(file, string(filepath.Separator)) > maxDirectoryDepth:
		return "", errorWithFullPath(t.name, errTooDeep)
	}
	return file, nil
}

func (t *unpacker) extractEntry(file string, h *tar.Header, content io.Reader) error {
	if err := t.root.MkdirAll(filepath.Dir(file), fs.ModePerm); err != nil { // archives that other programs wrote may lack entries for the parent directories
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return t.to.makeDir(t.root, file, h)
	case tar.TypeReg, tar.TypeGNUSparse:
		return t.to.writeFile(t.root, file, h, content)
	case tar.TypeLink:
		other, err := t.relativePathOfEntry(h.Linkname)
		if err != nil {
			return err
		}
		return replaceFileAtomically(t.root, file, func(temp string, _ bool) error { return t.root.Link(other, temp) })
	case tar.TypeSymlink:
		err := replaceFileAtomically(t.root, file, func(temp string, _ bool) error {
			if err := t.root.Symlink(h.Linkname, temp); err != nil {
				return err
			}
			return t.to.chown(t.root, temp, h)
		})
		if err == nil || runtime.GOOS != "windows" { // on Windows, symlinks need a privilege, so only warn
			return err
		}
		t.warn(skippedFileWarning(h.Name, err))
	default:
		t.warn(skippedFileWarning(h.Name, errSpecialFile))
	}
	return nil
}

// makeDir creates a directory unless it exists. A new directory is made writable, so that files can be extracted into it.
func (p Place) makeDir(root *os.Root, dir string, h *tar.Header) error {
	info, err := root.Lstat(dir)
	switch {
	case err != nil:
		if err := root.Mkdir(dir, h.FileInfo().Mode().Perm()|0o700); err != nil {
			return err
		}
		return p.chown(root, dir, h)
	case !info.IsDir():
		return errors.New("a directory cannot replace a file or a link")
	}
	return nil
}

func (p Place) writeFile(root *os.Root, file string, h *tar.Header, content io.Reader) error {
	return replaceFileAtomically(root, file, func(temp string, exists bool) error {
		f, err := root.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, h.FileInfo().Mode().Perm())
		if err != nil {
			return err
		}
		if _, err = io.Copy(f, content); err == nil && exists { // sync before the rename, so that a power cut cannot lose both versions
			err = f.Sync()
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		_ = root.Chtimes(temp, time.Time{}, h.ModTime) // the error is ignored, because not every file system can set times
		return p.chown(root, temp, h)
	})
}

func (p Place) chown(root *os.Root, file string, h *tar.Header) error {
	if p.owners && root.Lchown(file, h.Uid, h.Gid) != nil {
		return fmt.Errorf("the file's owner cannot be set to %d:%d: copy the file without --archive", h.Uid, h.Gid)
	}
	return nil
}

// replaceFileAtomically creates a temporary file and renames it over the old file, so it never writes through a symlink.
func replaceFileAtomically(root *os.Root, file string, create func(temp string, exists bool) error) error {
	old, err := root.Lstat(file)
	exists := err == nil
	if exists && old.Mode().Type()&^fs.ModeSymlink != 0 {
		return errors.New("a file cannot replace a directory or a device")
	}
	temp := filepath.Join(filepath.Dir(file), ".isonomia-cp-"+rand.Text())
	defer root.Remove(temp)
	if err := create(temp, exists); err != nil {
		return err
	}
	return root.Rename(temp, file)
}
