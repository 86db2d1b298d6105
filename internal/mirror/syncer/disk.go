package syncer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

const (
	drbdMajor      = 147
	sectorsWritten = 6 // the index in a block device's stat
)

// disk is a mounted file system. It stays open, because syncfs reports the errors since then.
type disk struct {
	dir     *os.File
	number  uint64   // of the device
	device  *os.File // nil if the directory is not on a device of its own
	flushed string   // what written returned before the last flush
}

func openDisk(mount string) (*disk, error) {
	dir, err := os.OpenFile(filepath.Join(mount, "state"), os.O_RDONLY|unix.O_DIRECTORY, 0) // a file, while nothing is mounted
	if err != nil {
		return nil, err
	}
	d := &disk{dir: dir}
	if err := d.openDevice(mount); err != nil {
		dir.Close()
		return nil, err
	}
	return d, nil
}

func (d *disk) openDevice(mount string) error {
	var own, above unix.Stat_t
	if err := unix.Fstat(int(d.dir.Fd()), &own); err != nil {
		return err
	}
	if err := unix.Stat(filepath.Dir(mount), &above); err != nil || own.Dev == above.Dev {
		return err
	}
	d.number = own.Dev
	name, err := os.Readlink(d.sysfs())
	if err != nil {
		return err
	}
	d.device, err = os.Open("/dev/" + filepath.Base(name))
	return err
}

func (d *disk) sysfs() string {
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(d.number), unix.Minor(d.number))
}

// written changes with each write to the device; "" = unknown.
func (d *disk) written() string {
	var buf [512]byte
	if fields := strings.Fields(string(procfile.Read(buf[:], d.sysfs()+"/stat"))); len(fields) > sectorsWritten {
		return fields[sectorsWritten]
	}
	return ""
}

// sync leaves an idle device alone, unless mustFlush is set.
func (d *disk) sync(mustFlush bool) error {
	// There is no such directory. The attempt writes nothing, but waits while XFS is frozen, which syncfs does not.
	_ = unix.Unlinkat(int(d.dir.Fd()), ".frozen", unix.AT_REMOVEDIR)
	if err := unix.Syncfs(int(d.dir.Fd())); err != nil {
		return os.NewSyscallError("syncfs", err)
	}
	// After mere overwrites, XFS has nothing to log, and so does not flush.
	written := d.written()
	if idle := written != "" && written == d.flushed; d.device != nil && (mustFlush || !idle) {
		if err := d.device.Sync(); err != nil {
			return err
		}
		d.flushed = written
	}
	// A deposed node shuts XFS down, and then lets held writes succeed. From then on this fails.
	_, err := d.dir.Stat()
	return err
}

// suspended reports whether DRBD holds the device's requests. It never blocks.
func (d *disk) suspended() bool {
	if unix.Major(d.number) != drbdMajor {
		return false
	}
	text, _ := os.ReadFile("/proc/drbd")
	return isSuspended(string(text), unix.Minor(d.number))
}

// isSuspended reads lines such as " 7: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s-----".
func isSuspended(procDRBD string, minor uint32) bool {
	for line := range strings.Lines(procDRBD) {
		if f := strings.Fields(line); len(f) > 0 && f[0] == fmt.Sprint(minor, ":") {
			return f[len(f)-1][0] == 's'
		}
	}
	return false
}
