package raftfsm

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// noCopyOnWrite is FS_NOCOW_FL, the attribute that chattr +C sets.
const noCopyOnWrite = 0x00800000

// overwriteInPlace makes btrfs write the log into the blocks that it has, like other file systems. Otherwise each write needs new blocks, and fails on
// a full disk. Only an empty file can get that attribute, so an existing log is replaced by a copy.
func overwriteInPlace(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	var system unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &system); err != nil || uint32(system.Type) != unix.BTRFS_SUPER_MAGIC {
		return os.NewSyscallError("fstatfs", err)
	}
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil || flags&noCopyOnWrite != 0 {
		return os.NewSyscallError("ioctl", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return errors.Join(ErrInUse, err)
	}
	durable.Sweep(path)
	return durable.Replace(path, 0o600, func(to *os.File) error {
		if err := unix.IoctlSetPointerInt(int(to.Fd()), unix.FS_IOC_SETFLAGS, noCopyOnWrite); err != nil {
			return os.NewSyscallError("ioctl", err)
		}
		_, err := io.Copy(to, struct{ io.Reader }{f}) // between two files, the kernel would try to share the blocks
		return err
	})
}
