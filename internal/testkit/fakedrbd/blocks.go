//go:build linux

package fakedrbd

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	ioctlFreeze   = 0xC0045877 // FIFREEZE
	ioctlThaw     = 0xC0045878 // FITHAW
	ioctlShutDown = 0x8004587D // XFS_IOC_GOINGDOWN
	noLogFlush    = 2          // the argument of XFS_IOC_GOINGDOWN; the other ioctls ignore it
)

func (d *device) size() int64 {
	size, _ := d.data.Seek(0, io.SeekEnd)
	return size
}

func (d *device) isMounted() bool {
	syscall.ForkLock.RLock() // block forks, because a forked child would keep the device open exclusively until its exec
	defer syscall.ForkLock.RUnlock()
	file, err := os.OpenFile(d.data.Name(), os.O_EXCL, 0)
	file.Close()
	return errors.Is(err, unix.EBUSY)
}

// ioctlXFS sends ioctl requests to the device's XFS, through a second, detached mount.
func (d *device) ioctlXFS(requests ...uint) error {
	if !d.isMounted() {
		return unix.EINVAL
	}
	config, err := unix.Fsopen("xfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(config)
	if err := unix.FsconfigSetString(config, "source", d.data.Name()); err != nil {
		return err
	}
	if err := unix.FsconfigCreate(config); err != nil {
		return err
	}
	mount, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(mount)
	root, err := unix.Openat(mount, ".", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	for _, request := range requests {
		err = errors.Join(err, unix.IoctlSetPointerInt(root, request, noLogFlush))
	}
	return err
}

func (d *device) imagePath() string {
	path, _ := os.ReadFile("/sys/block/" + filepath.Base(d.data.Name()) + "/loop/backing_file")
	return d.machine.outside(strings.TrimSuffix(string(path), "\n"))
}

func (d *device) copyTo(peer *device) {
	d.machine.world.failOnError(copyImage(d.imagePath(), peer.imagePath()))
}

// copyImage copies only the written ranges of a disk image, and keeps the target's size and allocated space.
func copyImage(source, target string) error {
	from, err := os.Open(source)
	if err != nil {
		return err
	}
	defer from.Close()
	_ = unix.Fadvise(int(from.Fd()), 0, 0, unix.FADV_RANDOM) // turn off read-ahead, because pages that the kernel reads ahead would count as written data
	to, err := os.OpenFile(target, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer to.Close()
	size, err := to.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	for _, mode := range []uint32{unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, 0} {
		if err := unix.Fallocate(int(to.Fd()), mode, 0, size); err != nil {
			return err
		}
	}
	for end := int64(0); ; {
		start, err := from.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || start >= size {
			return to.Sync()
		}
		if err != nil {
			return err
		}
		if end, err = from.Seek(start, unix.SEEK_HOLE); err != nil {
			return err
		}
		if _, err := io.Copy(io.NewOffsetWriter(to, start), io.NewSectionReader(from, start, min(end, size)-start)); err != nil {
			return err
		}
	}
}
