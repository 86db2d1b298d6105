package remote

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/pkg/sftp"
)

const (
	sftpPacketBytes     = 32 << 10 // the largest SFTP packet that every server accepts
	sftpPacketsInFlight = 64       // unanswered packets allowed per transfer
	minFreeBytes        = 1 << 20  // a disk with less free space counts as full
)

// sftpFiles implements fileSystem on an SFTP server. It syncs files only if the server has OpenSSH's fsync extension.
type sftpFiles struct{ client *sftp.Client }

func (s sftpFiles) canSync() bool {
	_, ok := s.client.HasExtension("fsync@openssh.com")
	return ok
}

func (s sftpFiles) writeFile(name string, content io.Reader) error {
	f, err := s.client.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err == nil {
		if _, err = f.ReadFromWithConcurrency(content, sftpPacketsInFlight); err == nil && s.canSync() {
			err = f.Sync()
		}
		err = cmp.Or(err, f.Close())
	}
	return s.explainWriteError(name, err)
}

// explainWriteError explains a failed write. SFTP reports a full disk only as "failure", so it asks the server for its free space.
func (s sftpFiles) explainWriteError(name string, err error) error {
	if err == nil {
		return nil
	}
	dir := path.Dir(name)
	if _, vague := errors.AsType[*sftp.StatusError](err); !vague {
		return fmt.Errorf("in %s: %w", dir, err)
	}
	if disk, statErr := s.client.StatVFS(dir); statErr == nil && (disk.Blocks > 0 && disk.Bavail*disk.Frsize < minFreeBytes || disk.Files > 0 && disk.Favail == 0) {
		return fmt.Errorf("%w: no space is left in %s", ErrFull, dir)
	}
	return fmt.Errorf("in %s: %w; the disk or the user's quota may be full, or the disk may be read-only", dir, err)
}

func (s sftpFiles) readRange(t *operationAttempt, name string, offset, length int64) ([]byte, error) {
	// Get the size concurrently and close in the background, so that neither costs an extra round trip.
	var info fs.FileInfo
	stat := make(chan error, 1)
	go func() {
		var err error
		info, err = s.client.Stat(name)
		stat <- err
	}()
	f, err := s.client.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { go f.Close() }()
	if err := <-stat; err != nil {
		return nil, err
	}
	return readRangeInParallel(t, f, offset, min(length, info.Size()-offset), sftpPacketBytes, sftpPacketsInFlight)
}

func (s sftpFiles) readDir(t *operationAttempt, name string) ([]fs.FileInfo, error) {
	return s.client.ReadDirContext(t.ctx, name)
}

func (s sftpFiles) mkdir(name string) error {
	err := s.client.Mkdir(name)
	if err == nil {
		return nil
	}
	if info, statErr := s.client.Stat(name); statErr == nil && info.IsDir() {
		return fs.ErrExist
	} else if statErr == nil {
		return fmt.Errorf("%s is not a directory", name)
	}
	if _, statErr := s.client.Stat(path.Dir(name)); errors.Is(statErr, fs.ErrNotExist) {
		err = statErr
	}
	return s.explainWriteError(name, err)
}

// syncDir syncs a directory if possible, and ignores errors: SFTP does not guarantee that a directory can be opened as a file.
func (s sftpFiles) syncDir(name string) error {
	if !s.canSync() {
		return nil
	}
	if dir, err := s.client.Open(name); err == nil {
		_ = dir.Sync()
		go dir.Close()
	}
	return nil
}

func (s sftpFiles) rename(from, to string) error {
	if _, ok := s.client.HasExtension("posix-rename@openssh.com"); ok {
		return s.client.PosixRename(from, to)
	}
	err := s.client.Rename(from, to)
	if err != nil { // a plain rename cannot overwrite, but an existing file of that name has the same content
		if _, statErr := s.client.Stat(to); statErr == nil {
			return s.remove(from)
		}
	}
	return err
}

func (s sftpFiles) remove(name string) error { return s.client.Remove(name) }
