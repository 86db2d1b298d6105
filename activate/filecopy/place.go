// Package filecopy implements the sender and the receiver of "isonomia cp": it packs a file or tree as tar, and unpacks it. It also packs the
// imports of volumes, and unpacks the exports of snapshots. Neither side trusts the other, or local symlinks: all access goes through an os.Root, and the receiver chooses the
// destination's name.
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

// maxDirectoryDepth limits the nesting of directories, because all parent directories stay open while a file is packed.
const maxDirectoryDepth = 256

// Place is the source or destination of a copy. Symlinks in Dir are followed; symlinks in Path only if they stay inside Dir.
type Place struct {
	Dir, Path string
	IsDir     bool // the user wrote the path with a trailing slash
	owners    bool
	follows   bool
}

// WithOwners returns the Place with the choice of whether copied files keep their user and group IDs.
func (p Place) WithOwners(keep bool) Place {
	p.owners = keep
	return p
}

// Following returns the Place with the choice of whether a source that is a symlink stands for its target.
func (p Place) Following(follow bool) Place {
	p.follows = follow
	return p
}

// At returns the Place for a path. If the path is a symlink that is followed, its target must lie within the symlink's own directory.
func At(path string) Place {
	if info, err := os.Lstat(path); err == nil && info.IsDir() { // open the directory itself, because its parent may be unreadable
		return Place{Dir: path, Path: ".", IsDir: true}
	}
	dir, name := filepath.Split(filepath.Clean(path))
	return Place{Dir: cmp.Or(dir, "."), Path: name, IsDir: endsInSlash(path)}
}

// Below returns the Place for a path that must not lead out of dir.
func Below(dir, path string) Place {
	return Place{Dir: dir, Path: filepath.Clean(path), IsDir: endsInSlash(path)}
}

func endsInSlash(path string) bool { return path != "" && os.IsPathSeparator(path[len(path)-1]) }

func (p Place) String() string { return filepath.Join(p.Dir, p.Path) }

// openRootAndStat opens Dir as an os.Root, and returns the file information for Path, which is nil if Path does not exist.
func (p Place) openRootAndStat() (*os.Root, fs.FileInfo, error) {
	return p.openRootAnd((*os.Root).Stat)
}

func (p Place) openRootAnd(stat func(*os.Root, string) (fs.FileInfo, error)) (*os.Root, fs.FileInfo, error) {
	root, err := os.OpenRoot(p.Dir)
	if err != nil {
		return nil, nil, errorWithFullPath(p.Dir, err)
	}
	info, err := stat(root, p.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return root, nil, nil
	case err == nil && p.IsDir && !info.IsDir():
		err = errors.New("not a directory")
	case err == nil:
		return root, info, nil
	case !errors.As(err, new(syscall.Errno)): // os.Root has refused a path that escapes from the root
		err = fmt.Errorf("the path leads out of %s: specify the target by its absolute path", p.Dir)
	}
	root.Close()
	return nil, nil, errorWithFullPath(p.String(), err)
}

// openSource is openRootAndStat for a source that is packed under name. It follows a symlink only on request, or if the user wrote LINK/ or LINK/.
func (p Place) openSource(name string) (*os.Root, fs.FileInfo, error) {
	if p.follows || p.IsDir || name == Contents {
		return p.openRootAndStat()
	}
	return p.openRootAnd((*os.Root).Lstat)
}

// NameOf returns the name under which a source path is copied into an existing directory. The path must use forward slashes.
func NameOf(source string) string {
	name := path.Base(source)
	if name == ".." || name == "/" {
		return Contents
	}
	return name
}

// errorWithFullPath adds the full path to an error, and drops the system call's name and relative path.
func errorWithFullPath(path string, err error) error {
	if err == nil {
		return nil
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno
	}
	return fmt.Errorf("%q: %w", path, err)
}
