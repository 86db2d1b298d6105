// Package disk is the interface through which the store writes to its own directory. Tests substitute a Disk that
// crashes, fails, or loses unsynced data.
package disk

import (
	"cmp"
	"io"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// Disk changes files and directories.
type Disk interface {
	Create(path string) (File, error) // fails if the file exists
	Reopen(path string) (File, error) // fails if there is none
	Rename(from, to string) error
	Remove(path string) error
	SyncDir(path string) error
}

// File is an open file.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Truncate(size int64) error
	Close() error
}

// OS is the Disk of the operating system.
type OS struct{}

func (OS) Create(path string) (File, error) {
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

func (OS) Reopen(path string) (File, error) { return os.OpenFile(path, os.O_RDWR, 0) }
func (OS) Rename(from, to string) error     { return os.Rename(from, to) }
func (OS) Remove(path string) error         { return os.Remove(path) }

func (OS) SyncDir(path string) error { return durable.SyncDir(path) }

// TempSuffix ends the names of files that are not complete. A store removes them when it is opened.
const TempSuffix = ".tmp"

// WriteFile creates or replaces a file atomically, and syncs it.
func WriteFile(d Disk, path string, data []byte) error {
	temp := path + TempSuffix
	f, err := d.Create(temp)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync()
	}
	if err = cmp.Or(err, f.Close()); err == nil {
		err = d.Rename(temp, path)
	}
	if err != nil {
		_ = d.Remove(temp)
		return err
	}
	return d.SyncDir(filepath.Dir(path))
}
