package drbd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const (
	stateDirName = "state"

	ioctlFreeze = 0xC0045877 // the ioctl FIFREEZE
	ioctlThaw   = 0xC0045878 // the ioctl FITHAW

	// XFS grows in allocation groups of the first group's size, and needs at least two. So the first group gets nearly all of a small disk.
	minAllocationGroupBytes = 32 * mebibyte
	maxAllocationGroupBytes = 16 << 30
)

var errNotMounted = errors.New("the mirrored disk is not mounted")

// disabledXFSFeatures are turned off if mkfs.xfs knows them, so that Linux 5.10 can still mount the disk.
var disabledXFSFeatures = []struct{ section, name string }{{"-i", "nrext64"}, {"-i", "exchange"}, {"-n", "parent"}, {"-m", "metadir"}}

func makeXFS(ctx context.Context, path string, size int64) error {
	args := []string{"-q", "-K", "-s", "size=4096", "-b", "size=4096", "-l", "size=64m,agnum=0", "-m", "crc=1,reflink=1,bigtime=1,rmapbt=0",
		"-d", fmt.Sprint("agsize=", min(size-minAllocationGroupBytes, maxAllocationGroupBytes))}
	usage := fmt.Sprint(runProgram(ctx, "mkfs.xfs"))
	for _, feature := range disabledXFSFeatures {
		if strings.Contains(usage, feature.name+"=") {
			args = append(args, feature.section, feature.name+"=0")
		}
	}
	return runProgram(ctx, "mkfs.xfs", append(args, path)...)
}

// makeMountPoint creates a mount point with a file named state, so that no service data can be created in it while nothing is mounted.
func makeMountPoint(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // the services' users must be able to traverse this directory
		return err
	}
	return os.WriteFile(filepath.Join(dir, stateDirName), nil, 0o644)
}

func mountXFS(device, dir string, flags uintptr) error {
	// Use nouuid, because an abandoned mount with the same UUID may still exist.
	switch err := unix.Mount(device, dir, "xfs", unix.MS_NODEV|flags, "nouuid"); {
	case err == nil:
		return nil
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EUCLEAN), errors.Is(err, unix.EBADMSG), errors.Is(err, unix.EIO):
		return fmt.Errorf("%w: %w (dmesg says more)", ErrDamaged, err)
	default:
		return fmt.Errorf("mount %s at %s: %w (dmesg says more)", device, dir, err)
	}
}

func (d Disk) mount(s deviceSlot) error {
	if len(s.mountPoints()) == 0 {
		if err := os.MkdirAll(d.MountPoint(), 0o755); err != nil {
			return err
		}
		if err := mountXFS(s.devicePath(), d.MountPoint(), 0); err != nil {
			return err
		}
	}
	if err := d.thawFileSystem(s); err != nil { // a call of Hold after an interrupted Promote may have frozen the file system
		return err
	}
	state := filepath.Join(d.MountPoint(), stateDirName)
	if err := os.MkdirAll(state, 0o755); err != nil {
		return err
	}
	return os.Chmod(state, 0o755)
}

// mountPoints returns where the slot's device, or a directory on it, is mounted in this mount namespace.
func (s deviceSlot) mountPoints() (points []string) {
	number := s.deviceNumber()
	table, _ := mountinfo.GetMounts(nil)
	for _, m := range table {
		if fmt.Sprintf("%d:%d", m.Major, m.Minor) == number {
			points = append(points, m.Mountpoint)
		}
	}
	return points
}

// unmount unmounts the disk by running umount, so that no thread of the agent writes. A thread blocked in a write would keep a killed agent from
// exiting, and the next one from starting.
func (d Disk) unmount(ctx context.Context, s deviceSlot, options ...string) error {
	for _, point := range slices.Backward(s.mountPoints()) {
		err := runProgram(ctx, "umount", slices.Concat(options, []string{"--no-canonicalize", "--no-mtab", point})...)
		if err != nil && slices.Contains(s.mountPoints(), point) {
			return err
		}
	}
	if err := s.clearMarker(mountedMarker); err != nil {
		return err
	}
	_ = d.replaceMountPoint(ctx) // ignore the error of a full or failed disk; it matters only if another mount namespace keeps the device open
	return nil
}

// replaceMountPoint replaces the mount point's directory. Linux then detaches the copies of the mount in all other namespaces, even hidden ones.
func (d Disk) replaceMountPoint(ctx context.Context) error {
	other := d.MountPoint() + tempSuffix
	remove := func(dir string) error {
		return runProgram(ctx, "sh", "-c", `rm -f "$1/$2" && rmdir "$1"`, "sh", dir, stateDirName)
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

// openMountedRootDir opens the root of the mounted XFS, and never the directory underneath the mount. If XFS has shut down, the error is EIO.
func (d Disk) openMountedRootDir(s deviceSlot, flags int) (int, error) {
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

func (d Disk) ioctlOnRoot(s deviceSlot, request uint) error {
	fd, err := d.openMountedRootDir(s, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return os.NewSyscallError("freeze or thaw "+d.MountPoint(), unix.IoctlSetInt(fd, request, 0))
}

// Usage returns the used and free bytes of the mounted XFS, without any I/O. If XFS has shut itself down, the error is EIO.
func (d Disk) Usage() (used, free int64, err error) {
	s, err := d.findDeviceSlot()
	if err != nil {
		return 0, 0, err
	}
	fd, err := d.openMountedRootDir(s, unix.O_PATH)
	if err != nil {
		return 0, 0, err
	}
	defer unix.Close(fd)
	var stat unix.Statfs_t
	err = os.NewSyscallError("statfs", unix.Fstatfs(fd, &stat))
	return int64(stat.Blocks-stat.Bfree) * int64(stat.Bsize), int64(stat.Bavail) * int64(stat.Bsize), err
}

func (d Disk) mountPointForRead() string { return filepath.Join(d.Dir, "read") }

// Read mounts the image of a disk that is down, without DRBD, and calls use. DRBD misses the mount's writes, so only Blank or Delete may follow.
func (d Disk) Read(ctx context.Context, use func(stateDir string) error) error {
	if _, err := d.currentDeviceStatus(); !errors.Is(err, ErrDown) {
		return errors.Join(fmt.Errorf("cannot read this node's copy of mirrored disk %s while its DRBD device is up", d.Name), err)
	}
	if err := d.unmountAfterRead(ctx); err != nil {
		return err
	}
	if err := os.Mkdir(d.mountPointForRead(), 0o700); err != nil {
		return err
	}
	loop, err := createLoopDevice(d.dataImagePath())
	if err != nil {
		return err
	}
	err = mountXFS(loop.Name(), d.mountPointForRead(), unix.MS_NOSUID)
	loop.Close()
	if err == nil {
		err = use(filepath.Join(d.mountPointForRead(), stateDirName))
	}
	return errors.Join(err, d.unmountAfterRead(context.WithoutCancel(ctx)))
}

func (d Disk) unmountAfterRead(ctx context.Context) error {
	if _, err := os.Lstat(d.mountPointForRead()); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	// Do not unmount lazily: a lingering mount could write into the image file after it has been reset for a new copy.
	err := retryWhileBusy(ctx, func() error {
		if err := unix.Unmount(d.mountPointForRead(), 0); errors.Is(err, unix.EBUSY) {
			return &os.PathError{Op: "unmount", Path: d.mountPointForRead(), Err: err}
		}
		return nil
	})
	os.Remove(d.mountPointForRead())
	return err
}
