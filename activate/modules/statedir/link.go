package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// ErrNotAllowed says that a Link leads out of the directories in which it may be.
var ErrNotAllowed = errors.New("this node does not allow services to use that path (isonomia node allow --allow-path)")

// Link is a symbolic link that the agent makes at a path that a model names. A service may change the directories above it at any moment.
type Link struct {
	Path   string
	Within []string // it must be below one of these directories, or be one; nil: anywhere
}

// Set atomically creates or replaces the link.
func (l Link) Set(to string) error {
	root, path, err := l.open()
	if err != nil {
		return err
	}
	defer root.Close()
	parent := filepath.Dir(path)
	fresh := filepath.Join(parent, "."+filepath.Base(path)+".new")
	if err := root.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	if err := root.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := root.Symlink(to, fresh); err != nil {
		return err
	}
	if err := root.Rename(fresh, path); err != nil {
		return err
	}
	dir, err := root.Open(parent)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Remove removes the link. One in a place that is not allowed any more stays.
func (l Link) Remove() error {
	root, path, err := l.open()
	if err == nil {
		defer root.Close()
		err = root.Remove(path)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrNotAllowed) {
		return nil
	}
	return err
}

// open returns the allowed directory that has the link, and the link's path in it.
func (l Link) open() (*os.Root, string, error) {
	parent := RealPath(filepath.Dir(l.Path))
	within := l.Within
	if within == nil || slices.ContainsFunc(within, func(dir string) bool { return filepath.Clean(dir) == l.Path }) {
		within = []string{parent}
	}
	for _, dir := range within {
		dir = RealPath(dir)
		if below, err := filepath.Rel(dir, parent); err == nil && filepath.IsLocal(below) {
			if err := os.MkdirAll(dir, 0o755); err != nil {
				return nil, "", err
			}
			root, err := os.OpenRoot(dir)
			return root, filepath.Join(below, filepath.Base(l.Path)), err
		}
	}
	return nil, "", fmt.Errorf("%s: %w", parent, ErrNotAllowed)
}

// RealPath follows the links in as much of an absolute path as exists. A service that can change the path can change the result.
func RealPath(path string) string {
	path = filepath.Clean(path)
	if real, err := filepath.EvalSymlinks(path); err == nil || path == "/" {
		return real
	}
	return filepath.Join(RealPath(filepath.Dir(path)), filepath.Base(path))
}
