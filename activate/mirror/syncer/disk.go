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
	drbdMajor           = 147
	sectorsWrittenField = 6 // the index of the sectors-written counter in the stat file of a block device
)

// mountedDisk is an open handle on a mounted file system. It stays open because syncfs reports only the write errors since it was opened.
type mountedDisk struct {
	dir     *os.File
	number  uint64   // the number (major and minor) of the block device
	device  *os.File // nil if the directory is not on a device of its own
	flushed string   // the value of writeCounter before the last flush
}

func openDisk(mount string) (*mountedDisk, error) {
	dir, err := os.OpenFile(filepath.Join(mount, "state"), os.O_RDONLY|unix.O_DIRECTORY, 0) // this fails while nothing is mounted, because "state" is then a placeholder file instead of a directory
	if err != nil {
		return nil, err
	}
	d := &mountedDisk{dir: dir}
	if err := d.openDevice(mount); err != nil {
		dir.Close()
		return nil, err
	}
	return d, nil
}

func (d *mountedDisk) openDevice(mount string) error {
	var own, above unix.Stat_t
	if err := unix.Fstat(int(d.dir.Fd()), &own); err != nil {
		return err
	}
	if err := unix.Stat(filepath.Dir(mount), &above); err != nil || own.Dev == above.Dev {
		return err
	}
	d.number = own.Dev
	name, err := os.Readlink(d.sysfsPath())
	if err != nil {
		return err
	}
	d.device, err = os.Open("/dev/" + filepath.Base(name))
	return err
}

func (d *mountedDisk) sysfsPath() string {
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(d.number), unix.Minor(d.number))
}

// writeCounter returns a value that changes with each write to the device, or "" if it is unknown.
func (d *mountedDisk) writeCounter() string {
	var buf [512]byte
	if fields := strings.Fields(string(procfile.Read(buf[:], d.sysfsPath()+"/stat"))); len(fields) > sectorsWrittenField {
		return fields[sectorsWrittenField]
	}
	return ""
}

// sync makes all writes to the file system durable. It skips the device flush if nothing was written, unless mustFlush is set.
func (d *mountedDisk) sync(mustFlush bool) error {
	// Removing this nonexistent directory writes nothing, but blocks while XFS is frozen. syncfs alone would not block.
	_ = unix.Unlinkat(int(d.dir.Fd()), ".frozen", unix.AT_REMOVEDIR)
	if err := unix.Syncfs(int(d.dir.Fd())); err != nil {
		return os.NewSyscallError("syncfs", err)
	}
	// Flush the device too: after mere overwrites, XFS has no metadata to log and does not flush it.
	written := d.writeCounter()
	if idle := written != "" && written == d.flushed; d.device != nil && (mustFlush || !idle) {
		if err := d.device.Sync(); err != nil {
			return err
		}
		d.flushed = written
	}
	// A node that loses the primary role shuts XFS down, and then lets blocked writes return. This Stat then fails, so they are not confirmed.
	_, err := d.dir.Stat()
	return err
}

// isIOSuspended reports whether DRBD is blocking the device's I/O. It never blocks itself.
func (d *mountedDisk) isIOSuspended() bool {
	if unix.Major(d.number) != drbdMajor {
		return false
	}
	text, _ := os.ReadFile("/proc/drbd")
	return parseIOSuspendedFlag(string(text), unix.Minor(d.number))
}

// parseIOSuspendedFlag reads a device's suspend flag from /proc/drbd lines like " 7: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s-----".
func parseIOSuspendedFlag(procDRBD string, minor uint32) bool {
	for line := range strings.Lines(procDRBD) {
		if f := strings.Fields(line); len(f) > 0 && f[0] == fmt.Sprint(minor, ":") {
			return f[len(f)-1][0] == 's'
		}
	}
	return false
}
