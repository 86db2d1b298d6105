package drbd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	loopControl     = "/dev/loop-control"
	maxLoopAttempts = 100 // attaching is retried, because other processes compete for free loop devices
	sectorSize      = 512
)

// createLoopDevice creates a loop device for a file. The kernel frees it when its last user closes it, so a crash leaks none.
func createLoopDevice(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	loop, err := attachFreeLoopDevice(file)
	for try := 1; errors.Is(err, unix.EBUSY) && try < maxLoopAttempts; try++ {
		loop, err = attachFreeLoopDevice(file)
	}
	if err != nil {
		return nil, fmt.Errorf("create a loop device for %s: %w", path, err)
	}
	// With direct I/O, writing back dirty pages needs no further memory. If the file system lacks it, the page cache is used.
	_ = unix.IoctlSetInt(int(loop.Fd()), unix.LOOP_SET_DIRECT_IO, 1)
	// Disable discards, or the weekly fstrim would release the preallocated space. In a container, /sys is read-only.
	err = os.WriteFile("/sys/block/"+filepath.Base(loop.Name())+"/queue/discard_max_bytes", []byte("0"), 0)
	if err != nil && !errors.Is(err, unix.EROFS) {
		loop.Close()
		return nil, err
	}
	return loop, nil
}

func attachFreeLoopDevice(file *os.File) (*os.File, error) {
	control, err := os.Open(loopControl)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, err
	}
	loop, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(file.Fd()), Size: sectorSize, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	if err := unix.IoctlLoopConfigure(int(loop.Fd()), &config); err != nil {
		loop.Close()
		return nil, err
	}
	return loop, nil
}

func forEachLoopDevice(path string, f func(fd int) error) error {
	var file unix.Stat_t
	if err := unix.Stat(path, &file); err != nil {
		return &os.PathError{Op: "stat", Path: path, Err: err}
	}
	devices, err := filepath.Glob("/sys/block/loop*")
	for _, device := range devices {
		backing, _ := os.ReadFile(device + "/loop/backing_file")
		if !strings.HasSuffix(string(backing), "/"+filepath.Base(path)+"\n") {
			continue
		}
		loop, openErr := os.Open("/dev/" + filepath.Base(device))
		if openErr != nil {
			continue // the device is being freed
		}
		if info, infoErr := unix.IoctlLoopGetStatus64(int(loop.Fd())); infoErr == nil && info.Device == file.Dev && info.Inode == file.Ino {
			err = errors.Join(err, f(int(loop.Fd())))
		}
		loop.Close()
	}
	return err
}
