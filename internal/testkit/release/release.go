// Package release gives tests the source tree and the program of each release. Both come from the git history of this
// checkout, and are cached in $ISONOMIA_RELEASES, or else in the temporary directory.
package release

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// A Release is named by its commit.
type Release string

// The releases of Isonomia, each identified by its commit.
const (
	First   Release = "1ccab31"
	Second  Release = "85000fe"
	Third   Release = "a471ed3"
	Fourth  Release = "da9688d"
	Fifth   Release = "1cc8dc8"
	Sixth   Release = "cb9a0d2"
	Seventh Release = "fd2b74a5"
	Latest          = Seventh
)

// All returns the releases, oldest first.
func All() []Release { return []Release{First, Second, Third, Fourth, Fifth, Sixth, Seventh} }

// Selected returns the releases whose live clusters are upgraded. Normally that is only the latest, because recordings stand in for the
// others. In soak tests, and with ISONOMIA_TEST_RELEASES=all as in make ci-releases, it is all releases.
func Selected() []Release {
	if soak.On() || os.Getenv("ISONOMIA_TEST_RELEASES") == "all" {
		return All()
	}
	return []Release{Latest}
}

// EachSince runs a subtest for each selected release that is not older than first.
func EachSince(t *testing.T, first Release, test func(*testing.T, Release)) {
	t.Helper()
	for _, r := range Selected() {
		if !r.IsBefore(first) {
			t.Run(string(r), func(t *testing.T) { test(t, r) })
		}
	}
}

// IsBefore reports whether r is older than another release.
func (r Release) IsBefore(other Release) bool {
	return slices.Index(All(), r) < slices.Index(All(), other)
}

// Source returns the directory of the release's source tree. Tests share it, and must not change it.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	return r.ensureCacheEntry(t, "src", func(path string) {
		root, err := runCommand("", "git", "rev-parse", "--show-toplevel")
		if err == nil {
			_, err = runCommand(root, "git", "archive", "--prefix=src/", "-o", path+".tar", string(r))
		}
		if err != nil {
			testkit.Missing(t, "release %s needs git and the whole history of this repository: %v", r, err)
		}
		if _, err := runCommand(filepath.Dir(path), "tar", "-xf", path+".tar"); err != nil {
			t.Fatalf("unpack release %s: %v", r, err)
		}
		if err := r.rewriteGoMod(root, path); err != nil {
			t.Fatalf("choose the libraries of release %s: %v", r, err)
		}
	})
}

// Program returns the path of the release's program.
func (r Release) Program(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	return r.ensureCacheEntry(t, "isonomia", func(path string) {
		if _, err := runCommand(source, "go", "build", "-trimpath", "-buildvcs=false", "-o", path, "."); err != nil {
			t.Fatalf("build release %s: %v", r, err)
		}
	})
}

// ensureCacheEntry returns the path of an entry of the cache. If it is missing, one test process calls create with a path of the
// same name in a scratch directory, and the others wait.
func (r Release) ensureCacheEntry(t testing.TB, name string, create func(path string)) string {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatalf("cache release %s: %v", r, err)
		}
	}
	cache, err := filepath.Abs(cmp.Or(os.Getenv("ISONOMIA_RELEASES"), filepath.Join(os.TempDir(), "isonomia-releases")))
	check(err)
	dir := filepath.Join(cache, r.cacheKey())
	check(os.MkdirAll(dir, 0o755))
	lock, err := os.Open(dir)
	check(err)
	defer lock.Close()
	check(unix.Flock(int(lock.Fd()), unix.LOCK_EX))

	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	scratch, err := os.MkdirTemp(dir, "part")
	check(err)
	defer os.RemoveAll(scratch)
	create(filepath.Join(scratch, name))
	check(os.Rename(filepath.Join(scratch, name), path))
	return path
}

func runCommand(dir string, command ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "CGO_ENABLED=0"), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
