package hostpath

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unsafe"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

// Identity is the data directory of a host path's volume. A file there records the file systems that hold the path, so that the directory below an
// unmounted disk is not mistaken for the data.
type Identity string

// fileSystem is a mount. Device numbers and mount ids are left out, because they change with a reboot.
type fileSystem struct {
	MountPoint string `json:"mount_point"`
	Type       string `json:"type"`
	ID         string `json:"id,omitempty"` // empty if the file system has no lasting id
}

func (f fileSystem) isSameAs(other fileSystem) bool {
	return f.MountPoint == other.MountPoint && f.Type == other.Type && (f.ID == other.ID || f.ID == "" || other.ID == "")
}

// OtherFileSystemError says that a host path, or a part of it, is no longer on the file system that had its data.
type OtherFileSystemError struct{ Path, MountPoint string }

func (e *OtherFileSystemError) Error() string {
	return fmt.Sprintf("%s is no longer on the file system that was mounted at %s", e.Path, e.MountPoint)
}

func (dir Identity) file() string { return filepath.Join(string(dir), "file-systems.json") }

// Record accepts the file systems that hold a host path now. The path need not exist yet.
func (dir Identity) Record(path string) error {
	now, err := fileSystemsOf(path)
	if err != nil {
		return err
	}
	if err := dir.forgetKind(); err != nil {
		return err
	}
	return dir.write(now)
}

func (dir Identity) kindFile() string { return filepath.Join(string(dir), "kind") }

// CheckKind returns an error if a host path was a file and is a directory now, or the reverse. The first call records the kind.
func (dir Identity) CheckKind(path string, isDir bool) error {
	kind := map[bool]string{true: "directory", false: "file"}[isDir]
	was, err := os.ReadFile(dir.kindFile())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return dir.writeFile(dir.kindFile(), []byte(kind))
	case err != nil || string(was) == kind:
		return err
	}
	return fmt.Errorf("%[1]s was a %[2]s, and is a %[3]s now: remove the %[3]s and run isonomia restore %[1]s; if the path is as it should be, run isonomia snapshot --new-disk %[1]s", path, was, kind)
}

func (dir Identity) forgetKind() error {
	if err := os.Remove(dir.kindFile()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Check returns an *OtherFileSystemError unless all recorded file systems still hold the host path. It records those that are new inside the path.
func (dir Identity) Check(path string) error {
	recorded, now, err := dir.thenAndNow(path)
	if err != nil {
		return err
	}
	for _, was := range recorded {
		if !slices.ContainsFunc(now, was.isSameAs) {
			return &OtherFileSystemError{Path: path, MountPoint: was.MountPoint}
		}
	}
	if slices.Equal(recorded, now) {
		return nil
	}
	return dir.write(now)
}

// CheckMounted returns an error if nothing is mounted where a file system of the host path was. Unlike Check, it accepts a replaced disk.
func (dir Identity) CheckMounted(path string) error {
	recorded, now, err := dir.thenAndNow(path)
	if err != nil {
		return err
	}
	for _, was := range recorded {
		isReplaced := func(f fileSystem) bool { return f.MountPoint == was.MountPoint }
		if isCovered := rights.IsWithin(now[0].MountPoint, was.MountPoint); !isCovered && !slices.ContainsFunc(now, isReplaced) {
			return fmt.Errorf("no disk is mounted at %s", was.MountPoint)
		}
	}
	return nil
}

func (dir Identity) thenAndNow(path string) (recorded, now []fileSystem, err error) {
	text, err := os.ReadFile(dir.file())
	if err == nil {
		err = json.Unmarshal(text, &recorded)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("read which file systems held %s: %w", path, err)
	}
	now, err = fileSystemsOf(path)
	return recorded, now, err
}

// IsOnOtherDisk reports whether Check would find that a recorded file system is gone.
func (dir Identity) IsOnOtherDisk(path string) bool {
	recorded, now, _ := dir.thenAndNow(path) // after an error nothing is recorded
	return slices.ContainsFunc(recorded, func(was fileSystem) bool { return !slices.ContainsFunc(now, was.isSameAs) })
}

// IsRecorded reports whether there is a record.
func (dir Identity) IsRecorded() bool {
	_, err := os.Lstat(dir.file())
	return !errors.Is(err, fs.ErrNotExist)
}

// Forget deletes the record.
func (dir Identity) Forget() error {
	if err := dir.forgetKind(); err != nil {
		return err
	}
	if err := os.Remove(dir.file()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (dir Identity) write(all []fileSystem) error {
	text, _ := json.Marshal(all) // cannot fail for plain structs
	return dir.writeFile(dir.file(), text)
}

func (dir Identity) writeFile(name string, text []byte) error {
	if err := os.MkdirAll(string(dir), 0o755); err != nil { // on a new node the volume has not started yet
		return err
	}
	return durable.WriteFile(name, text, 0o600)
}

// MountPoints returns where the file systems that hold a host path are mounted, except the root file system.
func MountPoints(path string) (points []string) {
	all, _ := fileSystemsOf(path) // without the mount table, Check fails too
	for _, f := range all {
		if f.MountPoint != "/" {
			points = append(points, f.MountPoint)
		}
	}
	return points
}

// fileSystemsOf returns the file system that contains a path, followed by those that are mounted inside it.
func fileSystemsOf(path string) ([]fileSystem, error) {
	path = Resolve(path)
	if fd, err := Open(path); err == nil { // an automounter mounts a disk only when it is accessed
		_ = unix.Faccessat(fd, ".", unix.F_OK, 0)
		unix.Close(fd)
	}
	table, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}
	all := mountsHolding(table, path)
	for i := range all {
		all[i].ID = lastingID(all[i])
	}
	return all, nil
}

// mountsHolding returns the visible mounts of a mount table that hold a part of a path, sorted by mount point.
func mountsHolding(table []*mountinfo.Info, path string) []fileSystem {
	types := map[string]string{}
	for _, m := range table {
		types[m.Mountpoint] = m.FSType // of two mounts at one point, the later one is visible
	}
	top := path
	for types[top] == "" && top != "/" {
		top = filepath.Dir(top)
	}
	all := []fileSystem{{MountPoint: top, Type: types[top]}}
	for point, typ := range types {
		if point != top && rights.IsWithin(point, path) {
			all = append(all, fileSystem{MountPoint: point, Type: typ})
		}
	}
	slices.SortFunc(all, func(a, b fileSystem) int { return strings.Compare(a.MountPoint, b.MountPoint) })
	return all
}

// getFileSystemUUID is the ioctl FS_IOC_GETFSUUID of Linux 6.9.
const getFileSystemUUID = 0x80111500

// lastingID returns an id that tells two disks apart and survives a reboot, or "" if the file system has none.
func lastingID(f fileSystem) string {
	var system unix.Statfs_t
	switch f.Type {
	case "ext2", "ext3", "ext4", "btrfs": // these derive the id from their UUID, and the others from the device number
		if unix.Statfs(f.MountPoint, &system) == nil {
			return fmt.Sprintf("%08x%08x", uint32(system.Fsid.Val[0]), uint32(system.Fsid.Val[1]))
		}
	case "xfs":
		fd, err := unix.Open(f.MountPoint, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return ""
		}
		defer unix.Close(fd)
		var uuid [17]byte // its length, and up to 16 bytes
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), getFileSystemUUID, uintptr(unsafe.Pointer(&uuid))); errno == 0 {
			return fmt.Sprintf("%x", uuid[1:])
		}
	}
	return ""
}
