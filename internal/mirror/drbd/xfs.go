package drbd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	stateName = "state"

	ioctlFreeze = 0xC0045877 // FIFREEZE
	ioctlThaw   = 0xC0045878 // FITHAW

	// XFS grows by allocation groups of its first size, and wants two. So the first gets nearly all of a small disk.
	smallestGroup = 32 * mebibyte
	largestGroup  = 16 << 30
)

var errNotMounted = errors.New("the mirrored disk is not mounted")

// newerFeatures are turned off where mkfs.xfs knows them, so that Linux 5.10 mounts the disk.
var newerFeatures = []struct{ section, name string }{{"-i", "nrext64"}, {"-i", "exchange"}, {"-n", "parent"}, {"-m", "metadir"}}

func makeXFS(ctx context.Context, path string, size int64) error {
	args := []string{"-q", "-K", "-s", "size=4096", "-b", "size=4096", "-l", "size=64m,agnum=0", "-m", "crc=1,reflink=1,bigtime=1,rmapbt=0",
		"-d", fmt.Sprint("agsize=", min(size-smallestGroup, largestGroup))}
	usage := fmt.Sprint(run(ctx, "mkfs.xfs"))
	for _, feature := range newerFeatures {
		if strings.Contains(usage, feature.name+"=") {
			args = append(args, feature.section, feature.name+"=0")
		}
	}
	return run(ctx, "mkfs.xfs", append(args, path)...)
}

// makeMountPoint makes a directory in which nobody can make a state while nothing is mounted.
func makeMountPoint(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // services' users pass through
		return err
	}
	return os.WriteFile(filepath.Join(dir, stateName), nil, 0o644)
}

func mountXFS(device, dir string, flags uintptr) error {
	// An abandoned mount with the same UUID may linger.
	switch err := unix.Mount(device, dir, "xfs", unix.MS_NODEV|flags, "nouuid"); {
	case err == nil:
		return nil
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EUCLEAN), errors.Is(err, unix.EBADMSG), errors.Is(err, unix.EIO):
		return fmt.Errorf("%w: %w (dmesg says more)", ErrDamaged, err)
	default:
		return fmt.Errorf("mount %s at %s: %w (dmesg says more)", device, dir, err)
	}
}

func (d Disk) mount(s slot) error {
	if len(s.mountPoints()) == 0 {
		if err := os.MkdirAll(d.MountPoint(), 0o755); err != nil {
			return err
		}
		if err := mountXFS(s.path(), d.MountPoint(), 0); err != nil {
			return err
		}
	}
	if err := d.thaw(s); err != nil { // Hold may have followed a Promote that was cut short
		return err
	}
	state := filepath.Join(d.MountPoint(), stateName)
	if err := os.MkdirAll(state, 0o755); err != nil {
		return err
	}
	return os.Chmod(state, 0o755)
}

var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// mountPoints returns where this namespace has the slot's device, or a part of it.
func (s slot) mountPoints() (points []string) {
	number := s.deviceNumber()
	table, _ := os.ReadFile("/proc/thread-self/mountinfo")
	for line := range strings.Lines(string(table)) {
		if field := strings.SplitN(line, " ", 6); len(field) == 6 && field[2] == number {
			points = append(points, unescapeMountPoint.Replace(field[4]))
		}
	}
	return points
}

// unmount leaves the steps that write to other processes: a thread that waits for a held write would keep a killed agent
// from ending, and so the next one from starting.
func (d Disk) unmount(ctx context.Context, s slot, options ...string) error {
	for _, point := range slices.Backward(s.mountPoints()) {
		err := run(ctx, "umount", slices.Concat(options, []string{"--no-canonicalize", "--no-mtab", point})...)
		if err != nil && slices.Contains(s.mountPoints(), point) {
			return err
		}
	}
	if err := s.clear(markMounted); err != nil {
		return err
	}
	_ = d.replaceMountPoint(ctx) // a full or failed disk refuses, which matters only if the device then stays open
	return nil
}

// replaceMountPoint ends the copies of the mount in other namespaces, hidden ones too: Linux detaches them when their
// directory is removed.
func (d Disk) replaceMountPoint(ctx context.Context) error {
	other := d.MountPoint() + unfinished
	remove := func(dir string) error {
		return run(ctx, "sh", "-c", `rm -f "$1/$2" && rmdir "$1"`, "sh", dir, stateName)
	}
	if exists(other) {
		if err := remove(other); err != nil {
			return err
		}
	}
	if err := makeMountPoint(other); err != nil {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, other, unix.AT_FDCWD, d.MountPoint(), unix.RENAME_EXCHANGE); err != nil {
		return err
	}
	return remove(other)
}

// openRoot opens the XFS, and never the file system below the mount point. One that has shut down gives EIO.
func (d Disk) openRoot(s slot, flags int) (int, error) {
	fd, err := unix.Open(d.MountPoint(), flags|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, &os.PathError{Op: "open", Path: d.MountPoint(), Err: err}
	}
	var stat unix.Stat_t
	err = unix.Fstat(fd, &stat)
	if err == nil && formatDevice(stat.Dev) != s.deviceNumber() {
		err = errNotMounted
	}
	if err != nil {
		unix.Close(fd)
		return -1, &os.PathError{Op: "stat", Path: d.MountPoint(), Err: err}
	}
	return fd, nil
}

func (d Disk) control(s slot, request uint) error {
	fd, err := d.openRoot(s, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return os.NewSyscallError("freeze or thaw "+d.MountPoint(), unix.IoctlSetInt(fd, request, 0))
}

// Usage returns the bytes of the mounted XFS, without any I/O. Once that has shut itself down, the error is EIO.
func (d Disk) Usage() (used, free int64, err error) {
	s, err := d.slot()
	if err != nil {
		return 0, 0, err
	}
	fd, err := d.openRoot(s, unix.O_PATH)
	if err != nil {
		return 0, 0, err
	}
	defer unix.Close(fd)
	var stat unix.Statfs_t
	err = os.NewSyscallError("statfs", unix.Fstatfs(fd, &stat))
	return int64(stat.Blocks-stat.Bfree) * int64(stat.Bsize), int64(stat.Bavail) * int64(stat.Bsize), err
}

func (d Disk) readPoint() string { return filepath.Join(d.Dir, "read") }

// Read mounts a copy that is down, without DRBD. That changes blocks behind DRBD's back, so only Blank or Delete may follow.
func (d Disk) Read(ctx context.Context, use func(stateDir string) error) error {
	if _, err := d.device(); !errors.Is(err, ErrDown) {
		return errors.Join(fmt.Errorf("cannot read this node's copy of mirrored disk %s while its DRBD device is up", d.Name), err)
	}
	if err := d.endRead(ctx); err != nil {
		return err
	}
	if err := os.Mkdir(d.readPoint(), 0o700); err != nil {
		return err
	}
	loop, err := openLoop(d.dataFile())
	if err != nil {
		return err
	}
	err = mountXFS(loop.Name(), d.readPoint(), unix.MS_NOSUID)
	loop.Close()
	if err == nil {
		err = use(filepath.Join(d.readPoint(), stateName))
	}
	return errors.Join(err, d.endRead(context.WithoutCancel(ctx)))
}

func (d Disk) endRead(ctx context.Context) error {
	if _, err := os.Lstat(d.readPoint()); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	// Not lazily: a mount that lingered would write into the next copy.
	err := persist(ctx, func() error {
		if err := unix.Unmount(d.readPoint(), 0); errors.Is(err, unix.EBUSY) {
			return &os.PathError{Op: "unmount", Path: d.readPoint(), Err: err}
		}
		return nil
	})
	os.Remove(d.readPoint())
	return err
}
