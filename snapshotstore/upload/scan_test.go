package upload_test

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

func name(plain []byte) (tree.ID, error) { return tree.PlainName(plain), nil }

var must = testkit.Check

func write(dir, rel, text string, mode fs.FileMode) error {
	path := filepath.Join(dir, rel)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), mode))
}

func open(t *testing.T, dir string) upload.Dir {
	t.Helper()
	top, err := upload.Open(t.Context(), dir)
	must(t, err)
	t.Cleanup(func() { top.Close() })
	return top
}

func idOnANode(t *testing.T, dir string, skip func(string, bool) bool) tree.ID {
	t.Helper()
	found, err := directory.Scan(t.Context(), dir, tree.NewPackage(1, name), directory.ScanOptions{Limits: tree.PackageLimits, Skip: skip})
	must(t, err)
	return found.Top.Dir.ID
}

func TestScanGivesTheIDOfANode(t *testing.T) {
	t.Parallel()
	dir, large := t.TempDir(), make([]byte, 3<<20+1)
	rand.Read(large)
	must(t, write(dir, "bin/large", string(large), 0o700), write(dir, "empty", "", 0o600), write(dir, "Empty", "x", 0o655),
		write(dir, "latin\xe9/a\\b", "x", 0o644), write(dir, "bin/skipped/x", "x", 0o644), os.Mkdir(dir+"/none", 0o700),
		os.Symlink("../empty", dir+"/bin/link"), os.Symlink("nowhere", dir+"/dangling"), os.Link(dir+"/Empty", dir+"/hard"),
		write(dir, "sparse", "x", 0o644), os.Truncate(dir+"/sparse", 1<<20))
	for i := range 300 {
		must(t, write(dir, "many/"+strconv.Itoa(i), strconv.Itoa(i), 0o644))
	}
	skip := func(rel string, isDir bool) bool { return rel == "bin/skipped" && isDir }
	if got, err := upload.Scan(open(t, dir), skip)(t.Context(), name); err != nil || got != idOnANode(t, dir, skip) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestScanNamesWhatAPackageCannotHold(t *testing.T) {
	t.Parallel()
	for want, create := range map[error]func(string) error{
		upload.ErrSpecialFile:   func(path string) error { return syscall.Mkfifo(path, 0o600) },
		tree.ErrSymlinkAbsolute: func(path string) error { return os.Symlink("/x", path) },
		tree.ErrSymlinkEscapes:  func(path string) error { return os.Symlink("../../x", path) },
		upload.ErrChanged:       func(path string) error { return os.WriteFile(path, make([]byte, 8<<20), 0o600) },
	} {
		dir := t.TempDir()
		must(t, os.Mkdir(dir+"/d", 0o700), create(dir+"/d/x"))
		_, err := upload.Scan(open(t, dir), nil)(t.Context(), func(plain []byte) (tree.ID, error) {
			return tree.PlainName(plain), os.Truncate(dir+"/d/x", 1) // only the file gets this far
		})
		if at, ok := errors.AsType[*tree.EntryError](err); !ok || at.Path != "d/x" || !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestACheckoutWithoutModesIsTheSamePackage(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("git"); err != nil {
		testkit.Missing(t, "git")
	}
	repo := t.TempDir()
	dir := repo + "/web"
	must(t, write(dir, "bin/trä cked", "no magic", 0o755), write(dir, "sourced.sh", "#!/bin/sh", 0o644), os.Symlink("bin", dir+"/link"),
		exec.CommandContext(t.Context(), "git", "-C", repo, "init").Run(), exec.CommandContext(t.Context(), "git", "-C", repo, "add", "-f", ".").Run(),
		write(dir, "script", "#!/bin/sh", 0o755), write(dir, "bin/built", "\x7fELF...", 0o755), write(dir, "data", "#", 0o644))
	want := idOnANode(t, dir, nil)
	must(t, os.Chmod(dir+"/bin/trä cked", 0o666), os.Chmod(dir+"/script", 0o666), os.Chmod(dir+"/bin/built", 0o666),
		os.Remove(dir+"/link"), write(dir, "link", "bin", 0o666))
	if got, err := upload.Scan(upload.InferModes(t.Context(), open(t, dir), dir), nil)(t.Context(), name); err != nil || got != want {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
