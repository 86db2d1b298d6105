// Package testkit has helpers that the tests of several packages share.
package testkit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Check ends the test if any of the errors is not nil.
func Check(t testing.TB, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// Contains fails the test for each of the parts that the text lacks.
func Contains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("does not contain %q:\n%s", part, text)
		}
	}
}

// WriteFiles writes files, given by their paths below dir, with the directories that they need. It returns dir.
func WriteFiles(t testing.TB, dir string, files map[string]string) string {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		Check(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	return dir
}

// MountTmpfs mounts a tmpfs with options such as "size=1m" on dir until the test ends, and returns dir. It needs root.
func MountTmpfs(t testing.TB, dir, options string) string {
	t.Helper()
	NeedNamespaces(t)
	Check(t, os.NewSyscallError("mount", unix.Mount("tmpfs", dir, "tmpfs", 0, options)))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }) // the test may have unmounted it
	return dir
}

// MountDisk returns the mount point of a new file system of a kind such as "ext4".
func MountDisk(t testing.TB, kind string, bytes int64) string {
	t.Helper()
	NeedNamespaces(t)
	image, at := filepath.Join(t.TempDir(), "image"), t.TempDir()
	Check(t, os.WriteFile(image, nil, 0o600), os.Truncate(image, bytes))
	for _, args := range [][]string{{"mkfs." + kind, "-q", image}, {"mount", "-o", "loop", image, at}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			Missing(t, "%s: %v: %s", args[0], err, out)
		}
	}
	t.Cleanup(func() { Check(t, unix.Unmount(at, unix.MNT_DETACH)) })
	return at
}

// Await polls why until it returns "". After the timeout within, it fails the test with the last reason.
func Await(t testing.TB, within time.Duration, what string, why func() string) {
	t.Helper()
	give := time.Now().Add(within)
	for {
		reason := why()
		if reason == "" {
			return
		}
		if time.Now().After(give) {
			t.Fatalf("%s: not within %v: %s", what, within, reason)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// OpenDir returns a temporary directory that other users can traverse, like a data directory.
func OpenDir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	for d := dir; d != os.TempDir() && d != "/"; d = filepath.Dir(d) {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// Exit ends a helper process of a test. It prints err and exits with status 1, or with 0 if err is nil.
func Exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	_ = unix.Exec("/bin/true", []string{"true"}, nil) // the race detector would linger for a second
	os.Exit(0)
}
