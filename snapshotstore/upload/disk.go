package upload

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

// Open opens a directory of this machine. On Windows the modes of its files are inferred.
func Open(ctx context.Context, path string) (Dir, error) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	if runtime.GOOS == "windows" {
		return inferModes(ctx, Disk{root}, path), nil
	}
	return Disk{root}, nil
}

// Disk is a directory of this machine.
type Disk struct{ *os.Root }

// Names lists a directory.
func (d Disk) Names(name string) ([]string, error) {
	f, err := d.Root.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}

// Readlink returns the target of a symlink, with slashes.
func (d Disk) Readlink(name string) (string, error) {
	target, err := d.Root.Readlink(name)
	return filepath.ToSlash(strings.TrimPrefix(target, filepath.VolumeName(target))), err // strip only a Windows drive letter, so that an absolute target stays absolute
}

// Open opens a file. It does not block if a FIFO has replaced the file.
func (d Disk) Open(name string) (fs.File, error) {
	return d.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// OpenDir opens a directory.
func (d Disk) OpenDir(name string) (Dir, error) {
	sub, err := d.OpenRoot(name)
	return Disk{sub}, err
}

// Add creates a file that only its owner may read, and returns its size.
func (d Disk) Add(name string, content io.Reader) (int64, error) {
	f, err := d.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	n, err := io.Copy(f, content)
	return n, errors.Join(err, f.Close())
}
