package remote

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

type localFiles struct{}

var remoteErrorByErrno = map[syscall.Errno]error{
	syscall.ENOSPC: ErrFull, syscall.EDQUOT: ErrFull,
	syscall.EACCES: ErrDenied, syscall.EPERM: ErrDenied, syscall.EROFS: ErrDenied,
	// Network file systems return these errors when their server is unreachable.
	syscall.EIO: ErrUnavailable, syscall.ESTALE: ErrUnavailable, syscall.ETIMEDOUT: ErrUnavailable,
	syscall.ENOTCONN: ErrUnavailable, syscall.EHOSTDOWN: ErrUnavailable, syscall.EAGAIN: ErrUnavailable,
}

func (l localFiles) withFileSystem(_ *operationAttempt, op func(fileSystem) error) error {
	err := op(l)
	if errno, ok := errors.AsType[syscall.Errno](err); ok && remoteErrorByErrno[errno] != nil {
		return fmt.Errorf("%w: %w", remoteErrorByErrno[errno], err)
	}
	return err
}

func (localFiles) writeFile(path string, content io.Reader) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, content); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (localFiles) readRange(t *operationAttempt, path string, offset, length int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return readRangeInParallel(t, f, offset, min(length, info.Size()-offset), 1<<20, 1)
}

func (localFiles) readDir(t *operationAttempt, path string) (entries []fs.FileInfo, _ error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	for t.ctx.Err() == nil {
		some, err := dir.Readdir(100)
		if err == io.EOF {
			return entries, nil
		} else if err != nil {
			return nil, err
		}
		entries = append(entries, some...)
		t.reportProgress()
	}
	return nil, t.ctx.Err()
}

func (localFiles) syncDir(path string) error {
	err := durable.SyncDir(path)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) { // some network file systems cannot sync a directory
		return nil
	}
	return err
}

func (localFiles) mkdir(path string) error      { return os.Mkdir(path, 0o700) }
func (localFiles) rename(from, to string) error { return os.Rename(from, to) }
func (localFiles) remove(path string) error     { return os.Remove(path) }
func (localFiles) close() error                 { return nil }
