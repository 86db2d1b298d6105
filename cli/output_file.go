package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

func isSpecialFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// writeOutput atomically replaces the file named by --output, following symlinks. A device or pipe is written to directly.
func writeOutput(path string, mode fs.FileMode, fill func(*os.File) error) error {
	if isSpecialFile(path) {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(fill(f), f.Close())
	}
	if _, err := os.Stat(path); err == nil { // Stat first, because the kernel may refuse to follow another user's symlink
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
	}
	return durable.Replace(path, mode, fill)
}

// replaceOutput is like writeOutput, for content that is not secret. An existing file keeps its mode, and a new one gets 0644.
func replaceOutput(path string, content []byte) error {
	mode := fs.FileMode(0o644)
	if info, err := os.Stat(path); err == nil {
		mode = info.Mode().Perm()
	}
	return writeOutput(path, mode, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}
