package testkit

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// SourceFiles returns the paths of the repository's files whose names end in suffix. It leaves out testdata, and the files that make and CI put into
// the checkout, which may change meanwhile.
func SourceFiles(t testing.TB, root, suffix string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || path == root:
			return err
		case !d.IsDir():
			if strings.HasSuffix(path, suffix) {
				paths = append(paths, path)
			}
		case d.Name()[0] == '.', d.Name() == "testdata", d.Name() == "node_modules", path == filepath.Join(root, "bin"), path == filepath.Join(root, "dist"):
			return fs.SkipDir
		}
		return nil
	})
	if err != nil || len(paths) == 0 {
		t.Fatalf("%d files %s below %s: %v", len(paths), suffix, root, err)
	}
	return paths
}
