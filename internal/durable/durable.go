// Package durable replaces files atomically: a crash of the program or the machine leaves either the complete old file
// or the complete new one.
//
// The usual libraries (google/renameio, natefinch/atomic) do not sync the directory, so a power cut could undo the
// replacement.
package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// WriteFile replaces the file at path with one that holds data. It returns once the new file would survive a power cut.
func WriteFile(path string, data []byte, mode fs.FileMode) error {
	return Replace(path, mode, func(f *os.File) error {
		_, err := f.Write(data)
		return err
	})
}

// Replace is WriteFile for content that fill writes. If fill fails, the old file stays.
func Replace(path string, mode fs.FileMode, fill func(f *os.File) error) error {
	if err := replace(path, mode, fill); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func replace(path string, mode fs.FileMode, fill func(f *os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), unfinished(path)+"*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // after the rename it has another name
	if err = fill(f); err == nil {
		err = errors.Join(f.Chmod(mode), f.Sync())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// unfinished returns the name prefix of the temporary files for path.
func unfinished(path string) string { return "." + filepath.Base(path) + ".new-" }

// Sweep removes the temporary files that killed writers left beside path. Nothing may write to path meanwhile.
func Sweep(path string) {
	entries, _ := os.ReadDir(filepath.Dir(path))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), unfinished(path)) {
			_ = os.Remove(filepath.Join(filepath.Dir(path), e.Name())) // a leftover only wastes space
		}
	}
}

// SyncDir syncs the entries of a directory, but not the contents of its files.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" { // which cannot sync a directory
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// RemoveAll removes a tree, even if it has read-only directories, like packages and Go's module cache.
func RemoveAll(dir string) error {
	if os.RemoveAll(dir) == nil {
		return nil
	}
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, _ error) error {
		if d != nil && d.IsDir() {
			_ = os.Chmod(path, 0o700)
		}
		return nil
	})
	return os.RemoveAll(dir)
}
