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

// user is a process that has a directory or a file of a mount open.
type user struct {
	pid  int
	name string
}

func (u user) String() string { return fmt.Sprintf("%q (process %d)", u.name, u.pid) }

// usersOf reads links and follows none, for another file system may hang.
func usersOf(points []string) (users []user) {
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
			users = append(users, user{pid, strings.TrimSpace(string(name))})
		}
	}
	return users
}

// vacate unmounts a disk whose services have stopped. It hangs up on what still uses it, or a forgotten shell would keep them down.
func (d Disk) vacate(ctx context.Context, s slot) error {
	unmount := func() error { return d.unmount(ctx, s) }
	if err := persist(ctx, unmount); err == nil || ctx.Err() != nil {
		return err
	}
	for _, u := range usersOf(s.mountPoints()) {
		isOurs := u.pid == os.Getpid() || strings.HasPrefix(u.name, "isonomia")
		if !isOurs && u.pid > 1 {
			_ = unix.Kill(u.pid, unix.SIGHUP) // the error below names one that stays
		}
	}
	err := persist(ctx, unmount)
	if users := usersOf(s.mountPoints()); err != nil && len(users) > 0 {
		return fmt.Errorf("the mirrored disk cannot be unmounted while a process uses it: kill %v (%w)", users[0], err)
	}
	return err
}
