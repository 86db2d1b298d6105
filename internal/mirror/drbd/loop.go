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
	loopControl = "/dev/loop-control"
	loopTries   = 100 // others take free devices too
	sectorSize  = 512
)

// openLoop returns a loop device on a file. The kernel frees it when its last user has closed it, so a crash leaves none.
func openLoop(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	loop, err := takeFreeLoop(file)
	for try := 1; errors.Is(err, unix.EBUSY) && try < loopTries; try++ {
		loop, err = takeFreeLoop(file)
	}
	if err != nil {
		return nil, fmt.Errorf("create a loop device for %s: %w", path, err)
	}
	// Direct I/O needs no memory to free memory. Where the file system has none, the cache will do.
	_ = unix.IoctlSetInt(int(loop.Fd()), unix.LOOP_SET_DIRECT_IO, 1)
	// A discard, as by the weekly fstrim, would give reserved room back. In a container, /sys is read-only.
	err = os.WriteFile("/sys/block/"+filepath.Base(loop.Name())+"/queue/discard_max_bytes", []byte("0"), 0)
	if err != nil && !errors.Is(err, unix.EROFS) {
		loop.Close()
		return nil, err
	}
	return loop, nil
}

func takeFreeLoop(file *os.File) (*os.File, error) {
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

// eachLoop calls f with the descriptor of each loop device on a file.
func eachLoop(path string, f func(fd int) error) error {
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
			continue // it is being freed
		}
		if info, infoErr := unix.IoctlLoopGetStatus64(int(loop.Fd())); infoErr == nil && info.Device == file.Dev && info.Inode == file.Ino {
			err = errors.Join(err, f(int(loop.Fd())))
		}
		loop.Close()
	}
	return err
}
