// Package testkit has helpers that the tests of several packages share.
package testkit

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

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
