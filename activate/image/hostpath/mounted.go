package hostpath

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/rights"
)

// IsReplaced reports whether a running container may have written to a directory or file that is no longer at the host path which it mounted.
// An editor replaces a file whenever it saves, so a file counts only if the container has changed its own one since.
func IsReplaced(pid int, m rights.Mount) bool {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(root)
	mounted, isMounted := statAndClose(unix.Openat2(root, m.At, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT}))
	now, exists := statAndClose(Open(m.From))
	switch {
	case !isMounted || mounted.Attributes&unix.STATX_ATTR_MOUNT_ROOT == 0: // the program has changed its root directory
		return false
	case !exists:
		return true
	case mounted.Ino == now.Ino && mounted.Dev_major == now.Dev_major && mounted.Dev_minor == now.Dev_minor:
		return false
	case mounted.Mode&unix.S_IFMT != unix.S_IFREG:
		return mounted.Mode&unix.S_IFMT == unix.S_IFDIR
	}
	created := now.Ctime
	if now.Mask&unix.STATX_BTIME != 0 {
		created = now.Btime
	}
	return mounted.Mtime.Sec > created.Sec || mounted.Mtime.Sec == created.Sec && mounted.Mtime.Nsec > created.Nsec
}

func statAndClose(fd int, err error) (st unix.Statx_t, ok bool) {
	if err != nil {
		return st, false
	}
	defer unix.Close(fd)
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st)
	return st, err == nil
}
