package directory

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

var check = testkit.Check

// files makes a directory from path to content. A content that begins with "->" is a symlink.
func files(t testing.TB, content map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for path, data := range content {
		full := filepath.Join(dir, path)
		check(t, os.MkdirAll(filepath.Dir(full), 0o755))
		if target, ok := strings.CutPrefix(data, "->"); ok {
			check(t, os.Symlink(target, full))
		} else {
			check(t, os.WriteFile(full, []byte(data), 0o644))
		}
	}
	return dir
}

// noise is n bytes that do not compress.
func noise(seed byte, n int) string {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	return string(b)
}

// scanned scans a package; meddle, which may be nil, is called for each object.
func scanned(ctx context.Context, dir string, workers int, limits tree.Limits, meddle func()) (Scanned, error) {
	objects := tree.NewPackage(workers, func(plain []byte) (tree.ID, error) {
		if meddle != nil {
			meddle()
		}
		return tree.PlainName(plain), nil
	})
	return Scan(ctx, dir, objects, ScanOptions{Limits: limits.Or(tree.PackageLimits)})
}

// refused checks that a scan of dir names path and reason.
func refused(t *testing.T, dir string, limits tree.Limits, path string, reason error) {
	t.Helper()
	_, err := scanned(t.Context(), dir, 2, limits, nil)
	var e *tree.EntryError
	if !errors.As(err, &e) || e.Path != path || !errors.Is(err, reason) {
		t.Fatalf("got %v, want %q: %v", err, path, reason)
	}
}

func TestOnlyContentAndExecBitCount(t *testing.T) {
	t.Parallel()
	dir := files(t, map[string]string{"a": "x", "b/c": "y", "b/large": noise(1, 3<<20)})
	root := func(workers int) tree.ID {
		t.Helper()
		found, err := scanned(t.Context(), dir, workers, tree.Limits{}, nil)
		check(t, err)
		return found.Top.Dir.ID
	}
	before := root(1)
	check(t, os.Chmod(filepath.Join(dir, "a"), 0o600))
	check(t, os.Chmod(filepath.Join(dir, "b"), 0o700))
	if root(7) != before {
		t.Fatal("permissions or workers changed the root")
	}
	check(t, os.Chmod(filepath.Join(dir, "a"), 0o700))
	if root(1) == before {
		t.Fatal("the exec bit did not change the root")
	}
}

func TestSymlinks(t *testing.T) {
	t.Parallel()
	for target, reason := range map[string]error{
		"/etc/passwd":          tree.ErrSymlinkAbsolute,
		"../../x":              tree.ErrSymlinkEscapes,
		"..//.././x":           tree.ErrSymlinkEscapes,
		"sub/../../x":          tree.ErrSymlinkEscapes,
		"s/../x":               tree.ErrSymlinkEscapes, // s may lead to a directory that is less deep
		"../x":                 nil,
		"..":                   nil,
		".":                    nil,
		"./y/z":                nil,
		"...":                  nil,
		"..x/y":                nil,
		strings.Repeat("a", 9): nil,
	} {
		dir := files(t, map[string]string{"d/l": "->" + target})
		if reason == nil {
			_, err := scanned(t.Context(), dir, 1, tree.Limits{}, nil)
			check(t, err)
			continue
		}
		refused(t, dir, tree.Limits{}, "d/l", reason)
	}
}

func TestSpecialFiles(t *testing.T) {
	t.Parallel()
	dir := files(t, map[string]string{"d/a": "x"})
	check(t, unix.Mkfifo(filepath.Join(dir, "d/pipe"), 0o600))
	refused(t, dir, tree.Limits{}, "d/pipe", ErrSpecialFile)

	dir = files(t, map[string]string{"d/a": "x"})
	short, err := os.MkdirTemp("", "iso") // a socket's path must be short
	check(t, err)
	defer os.RemoveAll(short)
	l, err := net.Listen("unix", filepath.Join(short, "s"))
	check(t, err)
	defer l.Close()
	refused(t, short, tree.Limits{}, "s", ErrSpecialFile)

	if err := unix.Mknod(filepath.Join(dir, "d/null"), unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))); err != nil {
		testkit.Missing(t, "cannot make a device node: %v", err)
	}
	refused(t, dir, tree.Limits{}, "d/null", ErrSpecialFile)
}

func TestLimits(t *testing.T) {
	t.Parallel()
	dir := files(t, map[string]string{"a": "12345", "d/e/f": "123", "d/g": ""})
	refused(t, dir, tree.Limits{Entries: 4}, "d/e", tree.ErrTooManyEntries)
	refused(t, dir, tree.Limits{Files: 2}, "d/g", tree.ErrTooManyEntries)
	refused(t, dir, tree.Limits{Bytes: 7}, "d/e/f", tree.ErrTooManyBytes)
	refused(t, dir, tree.Limits{Depth: 1}, "d/e", tree.ErrTooDeep)
	refused(t, dir, tree.Limits{Path: 4}, "d/e/f", tree.ErrPathTooLong)
	_, err := scanned(t.Context(), dir, 1, tree.Limits{Entries: 5, Files: 3, Bytes: 8, Depth: 2, Path: 5}, nil)
	check(t, err)
}

func TestChangedWhileRead(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(dir string) error{
		"appended": func(dir string) error {
			f, err := os.OpenFile(filepath.Join(dir, "d/a"), os.O_WRONLY|os.O_APPEND, 0)
			if err != nil {
				return err
			}
			defer f.Close()
			_, err = f.WriteString("more")
			return err
		},
		"truncated": func(dir string) error { return os.Truncate(filepath.Join(dir, "d/a"), 3) },
		"added":     func(dir string) error { return os.WriteFile(filepath.Join(dir, "d/new"), nil, 0o644) },
		"removed":   func(dir string) error { return os.Remove(filepath.Join(dir, "d/a")) },
	} {
		dir := files(t, map[string]string{"d/a": noise(5, 3<<20)})
		var once sync.Once
		_, err := scanned(t.Context(), dir, 2, tree.Limits{}, func() { once.Do(func() { check(t, change(dir)) }) })
		var e *tree.EntryError
		if !errors.As(err, &e) || !errors.Is(err, ErrChanged) || !strings.HasPrefix(e.Path, "d") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCancelledScan(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	dir := files(t, map[string]string{"a": "x", "d/b": noise(1, 3<<20), "e": "y"})
	if _, err := scanned(ctx, dir, 2, tree.Limits{}, cancel); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}
