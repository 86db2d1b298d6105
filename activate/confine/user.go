package confine

import (
	"errors"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"
)

// files calls f with the user's file permissions. The calling thread must be locked and run as root.
func (u User) files(f func() error, groups ...int) error {
	had, err := unix.Getgroups()
	if err != nil {
		return err
	}
	if err = errors.Join(unix.Setgroups(groups), unix.Setfsgid(int(u.GID)), unix.Setfsuid(int(u.UID))); err == nil {
		err = f()
	}
	if stuck := errors.Join(unix.Setfsuid(0), unix.Setfsgid(unix.Getegid()), unix.Setgroups(had)); stuck != nil {
		return stuck
	}
	return err
}

// WorkDir returns a path for dir that a child of the calling thread can safely change to, until done is called. The
// thread must be locked. as is the child's user, or nil.
//
// A child changes its directory while it still has its parent's descriptors. Without WorkDir, a link to /proc/self/fd
// could lead it into any directory that the parent has open.
func WorkDir(dir string, as *syscall.Credential) (name string, done func(), err error) {
	if as == nil || as.Uid == 0 || dir == "" || dir == "/" {
		return dir, func() {}, nil
	}
	var groups []int
	for _, g := range as.Groups {
		groups = append(groups, int(g))
	}
	var fd int
	err = User{UID: as.Uid, GID: as.Gid}.files(func() (err error) {
		fd, err = unix.Openat2(unix.AT_FDCWD, dir, &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS})
		return err
	}, groups...)
	if errors.Is(err, unix.ENOSYS) { // before Linux 5.6
		return dir, func() {}, nil
	}
	if err != nil {
		return "", nil, fmt.Errorf("work in %q: %w", dir, err)
	}
	return fmt.Sprintf("/proc/self/fd/%d", fd), func() { unix.Close(fd) }, nil
}
