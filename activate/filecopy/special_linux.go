package filecopy

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func makePipe(in *os.Root, name string) error {
	return withOpenDirectory(in, ".", func(dir *os.File) error {
		return syscall.Mknodat(int(dir.Fd()), name, syscall.S_IFIFO|uint32(privateFileMode), 0)
	})
}

// createComplete fills an unnamed file, and names it only when it is on disk. The file is nil if no such file can be opened.
func createComplete(in *os.Root, name string, fill func(*os.File) error) (f *os.File, err error) {
	err = withOpenDirectory(in, ".", func(dir *os.File) error {
		fd, err := unix.Openat(int(dir.Fd()), ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, uint32(privateFileMode))
		if err != nil {
			return err
		}
		f = os.NewFile(uintptr(fd), name)
		if err := fill(f); err != nil {
			return err
		}
		if err := syncFile(f); err != nil {
			return err
		}
		return unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", fd), int(dir.Fd()), name, unix.AT_SYMLINK_FOLLOW)
	})
	return f, err
}

// isMountPoint reports whether something is mounted at a name. A rename onto it from outside the container would succeed, and remove the mount.
func isMountPoint(in *os.Root, name string) bool {
	var info unix.Statx_t
	err := withOpenDirectory(in, ".", func(dir *os.File) error {
		return unix.Statx(int(dir.Fd()), name, unix.AT_SYMLINK_NOFOLLOW, 0, &info)
	})
	return err == nil && info.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}
