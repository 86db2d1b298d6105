package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// isStream reports whether path leads to a device, a pipe or the like.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// writeOutput writes the file of an --output whole, and keeps the symbolic links to it. A device or pipe is written to,
// not replaced.
func writeOutput(path string, mode fs.FileMode, fill func(*os.File) error) error {
	if isStream(path) {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(fill(f), f.Close())
	}
	if _, err := os.Stat(path); err == nil { // the kernel may refuse another user's link
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
	}
	return durable.Replace(path, mode, fill)
}

// replaceOutput is writeOutput for content that is not private. A file keeps its mode.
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
