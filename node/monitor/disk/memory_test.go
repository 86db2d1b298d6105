package disk

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestSecretsNeverGoToADisk hides the in-memory file systems from one thread, behind a directory on a disk.
func TestSecretsNeverGoToADisk(t *testing.T) {
	testkit.NeedNamespaces(t)
	t.Setenv("TMPDIR", "/var/tmp") // /tmp is often in memory
	onDisk := t.TempDir()
	var fs unix.Statfs_t
	if err := unix.Statfs(onDisk, &fs); err != nil || fs.Type == unix.TMPFS_MAGIC {
		testkit.Missing(t, "%s is not on a disk: %v", onDisk, err)
	}
	t.Setenv("XDG_RUNTIME_DIR", onDisk)
	err := ownthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return err
		}
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			return err
		}
		if err := errors.Join(unix.Mount(onDisk, "/run", "", unix.MS_BIND, ""), unix.Mount(onDisk, "/dev/shm", "", unix.MS_BIND, "")); err != nil {
			return err
		}
		if dir, err := new(Memory).Find(); err == nil {
			t.Errorf("secrets would be written to %s, which is on a disk", dir)
		}
		return nil
	})
	testkit.Check(t, err)
}
