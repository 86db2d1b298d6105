// Package filecopy is both ends of isonomia cp: it packs a file or a tree as tar, and unpacks that. Neither end trusts the other,
// or the links on its own disk: all access goes through an os.Root, and the receiver chooses the name of what arrives.
package filecopy

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"
)

// Contents is the archive name that means a directory's contents without the directory itself.
const Contents = "."

// maxDepth bounds the directories above a file. Each is open while it is packed.
const maxDepth = 256

// Place is a source or a destination. Links in Dir are followed; those in Path only as long as they stay in Dir.
type Place struct {
	Dir, Path string
	IsDir     bool // it was written with a final slash
	owners    bool
}

// WithOwners says whether files keep their users and groups on their way to or from the place.
func (p Place) WithOwners(keep bool) Place {
	p.owners = keep
	return p
}

// At returns the place of a path. A link at its end may lead only to something beside or below it.
func At(path string) Place {
	if info, err := os.Lstat(path); err == nil && info.IsDir() { // its parent may be unreadable
		return Place{Dir: path, Path: ".", IsDir: true}
	}
	dir, name := filepath.Split(filepath.Clean(path))
	return Place{Dir: cmp.Or(dir, "."), Path: name, IsDir: endsInSlash(path)}
}

// Below returns the place of a path that must stay in dir.
func Below(dir, path string) Place {
	return Place{Dir: dir, Path: filepath.Clean(path), IsDir: endsInSlash(path)}
}

func endsInSlash(path string) bool { return path != "" && os.IsPathSeparator(path[len(path)-1]) }

func (p Place) String() string { return filepath.Join(p.Dir, p.Path) }

// open returns Dir and what is at Path; nil if nothing is.
func (p Place) open() (*os.Root, fs.FileInfo, error) {
	root, err := os.OpenRoot(p.Dir)
	if err != nil {
		return nil, nil, pathError(p.Dir, err)
	}
	info, err := root.Stat(p.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return root, nil, nil
	case err == nil && p.IsDir && !info.IsDir():
		err = errors.New("not a directory")
	case err == nil:
		return root, info, nil
	case !errors.As(err, new(syscall.Errno)): // os.Root's own refusal
		err = fmt.Errorf("the path leads out of %s: specify the target by its absolute path", p.Dir)
	}
	root.Close()
	return nil, nil, pathError(p.String(), err)
}

// NameOf returns the name that a source gets inside an existing directory. The path has slashes.
func NameOf(source string) string {
	name := path.Base(source)
	if name == ".." || name == "/" {
		return Contents
	}
	return name
}

// pathError adds the full path to an error, and drops the system call's name and relative path.
func pathError(path string, err error) error {
	if err == nil {
		return nil
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno
	}
	return fmt.Errorf("%q: %w", path, err)
}
