package statedir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Mirror copies a state in which most files never change. It reaches every file by its name in an open directory,
// follows no links, and never interprets the contents.
type Mirror struct {
	// Never reports whether a file never changes. If so, it gets a hard link instead of a copy.
	Never func(path string) bool
	// Leave reports whether to skip a path, such as a temporary file or a cache.
	Leave func(path string) bool
	Owner *Owner // the owner of the copy, which must be able to read it
}

// Copy copies the contents of from into the directory to. It returns the sockets and devices that it skipped, for people.
func (m Mirror) Copy(from, to string) (left []string, err error) {
	err = Walk(from, func(e *Entry) error {
		if m.Leave(e.Path) {
			return fs.SkipDir
		}
		target := filepath.Join(to, e.Path)
		switch e.Mode & unix.S_IFMT {
		case unix.S_IFDIR:
			err := os.Mkdir(target, fs.FileMode(e.Mode&0o777|0o700))
			if errors.Is(err, fs.ErrExist) {
				err = nil
			}
			return errors.Join(err, m.Owner.own(target))
		case unix.S_IFREG:
			return m.file(e, target)
		case unix.S_IFLNK:
			to, err := readlink(e)
			if err != nil {
				return err
			}
			return errors.Join(os.Symlink(to, target), m.Owner.own(target))
		case unix.S_IFIFO:
			return errors.Join(unix.Mkfifo(target, e.Mode&0o777), m.Owner.own(target))
		}
		left = append(left, e.Path+" ("+Kind(e.Mode)+")")
		return nil
	})
	return left, err
}

// CopyAfter is like Copy, but reads the files in first before all others, so the others are at least as new. The files
// in first need not exist.
func (m Mirror) CopyAfter(from, to string, first ...string) (left []string, err error) {
	before := map[string][]byte{}
	err = Walk(from, func(e *Entry) error {
		if e.Is(unix.S_IFDIR) && slices.ContainsFunc(first, func(path string) bool { return strings.HasPrefix(path, e.Path+"/") }) {
			return nil
		}
		if !slices.Contains(first, e.Path) {
			return fs.SkipDir
		}
		f, err := e.Open()
		if err != nil {
			return err
		}
		defer f.Close()
		before[e.Path], err = io.ReadAll(io.LimitReader(f, 1<<20))
		return err
	})
	if err == nil {
		left, err = m.Copy(from, to)
	}
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(to) // the state may have links by now, and so may its copy
	if err != nil {
		return nil, err
	}
	defer root.Close()
	for path, b := range before {
		if err := root.WriteFile(path, b, 0o600); err != nil {
			return nil, err
		}
	}
	return left, nil
}

// Kind returns "a socket" or "a device": the kinds of files that are never part of a state.
func Kind(mode uint32) string {
	if mode&unix.S_IFMT == unix.S_IFSOCK {
		return "a socket"
	}
	return "a device"
}

func readlink(e *Entry) (string, error) {
	b := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(int(e.At.Fd()), e.Name, b)
	if err != nil {
		return "", &fs.PathError{Op: "readlink", Path: e.Path, Err: err}
	}
	return string(b[:n]), nil
}

// file links a file that the owner can read and that never changes; any other is copied.
func (m Mirror) file(e *Entry, target string) error {
	if m.Never(e.Path) && m.Owner.reads(e) {
		err := unix.Linkat(int(e.At.Fd()), e.Name, unix.AT_FDCWD, target, 0)
		if err == nil || errors.Is(err, unix.ENOENT) {
			return nil
		}
	}
	in, err := e.Open()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer in.Close()
	fi, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if m.Owner != nil {
		err = errors.Join(err, out.Chown(m.Owner.UID, m.Owner.GID))
	}
	err = errors.Join(err, out.Chmod(fi.Mode().Perm()), out.Close(), os.Chtimes(target, time.Time{}, fi.ModTime()))
	if err != nil {
		return fmt.Errorf("copy %q: %w", e.Path, err)
	}
	return nil
}

// reads reports whether the owner can read a file. nil is the agent, which may find that it cannot.
func (o *Owner) reads(e *Entry) bool {
	switch {
	case o == nil || o.UID == int(e.UID):
		return true
	case o.GID == int(e.GID):
		return e.Mode&0o040 != 0
	}
	return e.Mode&0o004 != 0
}
