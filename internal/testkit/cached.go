package testkit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// CachedDir returns the directory that a shell script has filled. It is kept in the user's cache until the script or its arguments change.
func CachedDir(t testing.TB, name, script string, args ...string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "isonomia-test", fmt.Sprintf("%s-%.8x", name, sha256.Sum256(fmt.Append(nil, script, args))))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	fill := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script, name}, args...)...)
	fill.Dir = fmt.Sprintf("%s.tmp%d", dir, os.Getpid())
	if err := os.MkdirAll(fill.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(fill.Dir)
	if out, err := fill.CombinedOutput(); err != nil {
		t.Fatalf("make %s: %v\n%s", dir, err, out)
	}
	if err := os.Rename(fill.Dir, dir); err != nil && !errors.Is(err, fs.ErrExist) { // a concurrent test may have filled the directory first
		t.Fatal(err)
	}
	return dir
}
