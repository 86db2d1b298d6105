//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// WithExt4 is like WithDisk, but uses an ext4 image in a sparse file. A power cut loses unsynced data, and the disk does not count as the node's
// memory.
func WithExt4(bytes int64) Option {
	return func(c *config) {
		c.disk = bytes
		c.ext4 = true
	}
}

const (
	// The image need not survive a crash of the test machine, so it has no barriers. noauto_da_alloc and a long commit interval keep renames and
	// periodic commits from hiding a missing sync.
	ext4MountOptions = "loop,nobarrier,noinit_itable,noauto_da_alloc,commit=600"

	ext4Shutdown           = 0x8004587D // EXT4_IOC_SHUTDOWN
	ext4ShutdownNoLogFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
)

func requireExt4(t testing.TB) {
	t.Helper()
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		testkit.Missing(t, "no disks for nodes: %v", err)
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		testkit.Missing(t, "no disks for nodes: %v", err)
	}
}

// ext4Disk is the mount point of an ext4 image file, which is stored next to that directory.
type ext4Disk string

func (d ext4Disk) imagePath() string { return string(d) + ".img" }

func (d ext4Disk) format(bytes int64) error {
	if err := runTool("mkfs.ext4", "-q", "-m0", "-E", "lazy_journal_init", d.imagePath(), fmt.Sprint(bytes>>10, "k")); err != nil {
		return err
	}
	if err := d.mount(); err != nil {
		return err
	}
	return os.Remove(filepath.Join(string(d), "lost+found"))
}

func (d ext4Disk) mount() error {
	return runTool("mount", "-t", "ext4", "-o", ext4MountOptions, d.imagePath(), string(d))
}

func (d ext4Disk) sync() error { return d.withMountedFD("syncfs", unix.Syncfs) }

// cutPower makes the file system write nothing more, not even its journal.
func (d ext4Disk) cutPower() error {
	return d.withMountedFD("shut down ext4", func(fd int) error { return unix.IoctlSetPointerInt(fd, ext4Shutdown, ext4ShutdownNoLogFlush) })
}

// withMountedFD calls an ioctl or sync on the disk. It refuses if nothing is mounted, because the call would hit the test machine's own file system.
func (d ext4Disk) withMountedFD(what string, call func(fd int) error) error {
	root, err := os.Open(string(d))
	if err != nil {
		return err
	}
	defer root.Close()
	var own, above unix.Stat_t
	known := unix.Fstat(int(root.Fd()), &own) == nil && unix.Stat(filepath.Dir(string(d)), &above) == nil
	if !known || own.Dev == above.Dev {
		return fmt.Errorf("%s: nothing is mounted at %s", what, d)
	}
	return os.NewSyscallError(what, call(int(root.Fd())))
}

// remountAfterPowerCut mounts the data that survived cutPower. It mounts a copy, because other hosts' namespaces may still hold the dead mount.
func (d ext4Disk) remountAfterPowerCut() error {
	if err := unix.Unmount(string(d), unix.MNT_DETACH); err != nil {
		return os.NewSyscallError("unmount "+string(d), err)
	}
	survived := d.imagePath() + ".new"
	if err := runTool("cp", "--sparse=always", d.imagePath(), survived); err != nil {
		return err
	}
	if err := os.Remove(d.imagePath()); err != nil { // remove the old image first, because a rename over it would flush the copy
		return err
	}
	if err := os.Rename(survived, d.imagePath()); err != nil {
		return err
	}
	return d.mount()
}

func runTool(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}
