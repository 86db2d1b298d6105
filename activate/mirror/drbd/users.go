package drbd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

type mountUser struct {
	pid  int
	name string
}

func (u mountUser) String() string { return fmt.Sprintf("%q (process %d)", u.name, u.pid) }

// findProcessesUsingMounts returns the processes that use the mount points. It reads the links in /proc without following them, since a file system may hang.
func findProcessesUsingMounts(points []string) (users []mountUser) {
	leadsInside := func(link string) bool {
		target, _ := os.Readlink(link)
		return slices.ContainsFunc(points, func(point string) bool { return strings.HasPrefix(target+"/", point+"/") })
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		files, _ := filepath.Glob(dir + "/fd/*")
		if slices.ContainsFunc(append(files, dir+"/cwd", dir+"/exe"), leadsInside) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			name, _ := os.ReadFile(dir + "/comm")
			users = append(users, mountUser{pid, strings.TrimSpace(string(name))})
		}
	}
	return users
}

// unmountEvictingUsers unmounts a disk whose services have stopped. It sends SIGHUP to processes that still use it, such as a forgotten shell.
func (d Disk) unmountEvictingUsers(ctx context.Context, s deviceSlot) error {
	unmount := func() error { return d.unmount(ctx, s) }
	if err := retryWhileBusy(ctx, unmount); err == nil || ctx.Err() != nil {
		return err
	}
	for _, u := range findProcessesUsingMounts(s.mountPoints()) {
		isOurs := u.pid == os.Getpid() || strings.HasPrefix(u.name, "isonomia")
		if !isOurs && u.pid > 1 {
			_ = unix.Kill(u.pid, unix.SIGHUP) // if a process survives, the error returned below names it
		}
	}
	err := retryWhileBusy(ctx, unmount)
	if users := findProcessesUsingMounts(s.mountPoints()); err != nil && len(users) > 0 {
		return fmt.Errorf("the mirrored disk cannot be unmounted while a process uses it: kill %v (%w)", users[0], err)
	}
	return err
}
