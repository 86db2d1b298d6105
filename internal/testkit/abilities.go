package testkit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
)

// In a container even root may lack privileges, so these functions try the operations that a test needs.

// NeedNamespaces skips the test (or fails it, on CI) unless this process may create namespaces and mount file systems.
func NeedNamespaces(t testing.TB) {
	t.Helper()
	if err := runInOwnNamespaces(func() error { return nil }); err != nil {
		Missing(t, "needs the right to create namespaces and to mount, which root has, and a container with --privileged: %v", err)
	}
}

// NeedOverlays is like NeedNamespaces, and also needs a temporary directory that can hold the changes of an overlay.
func NeedOverlays(t testing.TB) {
	t.Helper()
	NeedNamespaces(t)
	dir := t.TempDir()
	lower, upper, work := filepath.Join(dir, "lower"), filepath.Join(dir, "upper"), filepath.Join(dir, "work")
	if err := errors.Join(os.Mkdir(lower, 0o700), os.Mkdir(upper, 0o700), os.Mkdir(work, 0o700)); err != nil {
		t.Fatal(err)
	}
	err := runInOwnNamespaces(func() error {
		return unix.Mount("overlay", lower, "overlay", 0, "lowerdir="+lower+",upperdir="+upper+",workdir="+work)
	})
	if err != nil {
		Missing(t, "needs an overlay that writes to %[1]s; in a container, make %[1]s a volume: %v", os.TempDir(), err)
	}
}

// runInOwnNamespaces calls try on a thread with its own mount namespace, so that its mounts are private and end with the thread.
func runInOwnNamespaces(try func() error) error {
	return ownthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET); err != nil {
			return err
		}
		if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
			return err
		}
		return try()
	})
}

// MakeDevice creates a character device. Only the number 0 needs no privilege, but the overlay of a container refuses that one.
func MakeDevice(t testing.TB, path string) {
	t.Helper()
	const null = 1<<8 | 3 // the number of /dev/null
	if unix.Mknod(path, unix.S_IFCHR, 0) == nil {
		return
	}
	if err := unix.Mknod(path, unix.S_IFCHR, null); err != nil {
		Missing(t, "needs the right to create a device: %v", err)
	}
}
