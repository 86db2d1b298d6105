package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// tmpfsOptions limit the size of the tmpfs that takes everything a sandbox writes outside its shared directories.
const tmpfsOptions = "size=512m,mode=0755"

var (
	// separatelyMountedDirs are mounted separately in a sandbox, instead of through an overlay.
	separatelyMountedDirs = []string{"/dev", "/proc", "/sys"}
	// skippedFSTypePrefixes match the file system types that appear as empty directories in a sandbox: they may hang, or are container roots.
	skippedFSTypePrefixes = []string{"autofs", "ceph", "cifs", "fuse", "nfs", "nsfs", "overlay", "smb"}
	devices               = []string{"null", "zero", "full", "random", "urandom", "tty"}
	deviceLinks           = map[string]string{"fd": "/proc/self/fd", "stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2", "ptmx": "pts/ptmx"}
)

// newRootDir is where the sandbox's root directory is assembled, relative to Spec.Dir.
const newRootDir = "root"

// changeRoot replaces the root directory of this mount namespace.
func changeRoot(spec Spec) error {
	if err := mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	shared, trees := append(slices.Clone(spec.Shared), Shared{From: self, At: executablePath}), []int{}
	for _, s := range shared {
		tree, err := unix.OpenTree(unix.AT_FDCWD, s.From, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return &fs.PathError{Op: "share", Path: s.From, Err: err}
		}
		trees = append(trees, tree)
	}
	if err := assembleRootDir(spec.Dir); err != nil {
		return err
	}
	if err := pivotRoot(); err != nil {
		return fmt.Errorf("leave the machine's root directory: %w", err)
	}
	for i, s := range shared { // attach only after the pivot, when no symlink can lead to the host's files
		err := attachMount(trees[i], s.At)
		if err == nil && s.ReadOnly {
			err = remountReadOnly(s.At)
		}
		if err != nil {
			return &fs.PathError{Op: "share", Path: s.At, Err: err}
		}
	}
	return nil
}

func assembleRootDir(dir string) error {
	table, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err
	}
	if err := cmp.Or(mount("tmpfs", dir, "tmpfs", 0, tmpfsOptions), os.Chdir(dir)); err != nil {
		return err
	}
	if err := cmp.Or(os.Mkdir(newRootDir, 0o755), mount(newRootDir, newRootDir, "", unix.MS_BIND, "")); err != nil {
		return err
	}
	m := hostOverlay{types: map[string]string{}}
	for _, mounted := range table {
		m.types[mounted.Mountpoint] = mounted.FSType
	}
	m.exposeDirEntries("/")
	if programs, _ := os.ReadDir(newRootDir + "/usr"); len(programs) == 0 {
		return errors.Join(errors.New("the machine's programs cannot be mounted into the sandbox with overlayfs"), m.failed)
	}
	return cmp.Or(makeDevices(), mount("proc", newRootDir+"/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""),
		mount("/sys", newRootDir+"/sys", "", unix.MS_BIND|unix.MS_REC, ""), remountReadOnly(newRootDir+"/sys")) // the cgroup mounts below /sys stay writable, so that limits can be set
}

// hostOverlay makes the host's files visible in the sandbox's root directory. Files that it cannot mount are left out.
type hostOverlay struct {
	types  map[string]string
	layers int
	failed error // error of the last overlay that could not be mounted
}

func (m *hostOverlay) exposeDirEntries(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		m.exposePath(filepath.Join(dir, e.Name()))
	}
}

func (m *hostOverlay) exposePath(path string) {
	skipped := func(prefix string) bool { return strings.HasPrefix(m.types[path], prefix) }
	if slices.Contains(separatelyMountedDirs, path) || slices.ContainsFunc(skippedFSTypePrefixes, skipped) && path != "/usr" && path != "/etc" {
		_ = os.Mkdir(newRootDir+path, 0o755)
		return
	}
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil {
		return
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFLNK:
		if target, err := os.Readlink(path); err == nil {
			_ = os.Symlink(target, newRootDir+path)
		}
	case unix.S_IFREG:
		if bindMountFile(path) == nil && remountReadOnly(newRootDir+path) != nil {
			_ = unix.Unmount(newRootDir+path, unix.MNT_DETACH)
		}
	case unix.S_IFDIR:
		m.exposeDir(path, st)
	}
}

func (m *hostOverlay) exposeDir(dir string, st unix.Stat_t) {
	mkdirWithOwnerAndMode(newRootDir+dir, st)
	switch below, err := m.mountsBelow(dir), m.mountOverlay(dir, st); {
	case err == nil:
		for _, path := range below {
			m.exposePath(path)
		}
	case len(below) > 0: // without root, the kernel refuses an overlay that would uncover what a mount hides
		m.exposeDirEntries(dir)
	default:
		m.failed = err
	}
}

// mountsBelow returns the topmost mount points inside dir, leaving out mounts that are nested in other mounts.
func (m *hostOverlay) mountsBelow(dir string) (points []string) {
	for point := range m.types {
		above := filepath.Dir(point)
		for len(above) > len(dir) && m.types[above] == "" {
			above = filepath.Dir(above)
		}
		if above == dir {
			points = append(points, point)
		}
	}
	return points
}

func (m *hostOverlay) mountOverlay(dir string, st unix.Stat_t) error {
	lower, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0) // passing a descriptor avoids quoting the path in the mount options
	if err != nil {
		return err
	}
	defer unix.Close(lower)
	m.layers++
	upper, work := "upper"+strconv.Itoa(m.layers), "work"+strconv.Itoa(m.layers)
	mkdirWithOwnerAndMode(upper, st)
	options := fmt.Sprintf("lowerdir=/proc/self/fd/%d,upperdir=%s,workdir=%s", lower, upper, work)
	if os.Geteuid() != 0 {
		options += ",userxattr"
	}
	return cmp.Or(os.Mkdir(work, 0o700), mount("overlay", newRootDir+dir, "overlay", unix.MS_NOSUID|unix.MS_NODEV, options))
}

func mkdirWithOwnerAndMode(dir string, st unix.Stat_t) {
	if os.Mkdir(dir, 0o700) == nil {
		_ = os.Chown(dir, int(st.Uid), int(st.Gid)) // Chown fails unless this process is root
		_ = unix.Chmod(dir, st.Mode&^unix.S_IFMT)
	}
}

func makeDevices() (err error) {
	const dev = newRootDir + "/dev/"
	for _, name := range devices {
		err = errors.Join(err, bindMountFile("/dev/"+name))
	}
	for name, target := range deviceLinks {
		err = errors.Join(err, os.Symlink(target, dev+name))
	}
	return errors.Join(err, os.Mkdir(dev+"shm", 0o700), unix.Chmod(dev+"shm", 0o1777),
		os.Mkdir(dev+"pts", 0o755), mount("devpts", dev+"pts", "devpts", 0, "newinstance,ptmxmode=0666"))
}

func bindMountFile(path string) error {
	_ = unix.Mknod(newRootDir+path, unix.S_IFREG, 0) // ignore the error: the file may already be visible through an overlay
	return mount(path, newRootDir+path, "", unix.MS_BIND, "")
}

func remountReadOnly(point string) error {
	return os.NewSyscallError("mount_setattr", unix.MountSetattr(unix.AT_FDCWD, point, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}))
}

func mount(from, at, typ string, flags uintptr, options string) error {
	if err := unix.Mount(from, at, typ, flags, options); err != nil {
		return &fs.PathError{Op: "mount " + from + " at", Path: strings.TrimPrefix(at, newRootDir), Err: err}
	}
	return nil
}

func pivotRoot() error {
	if err := unix.Chdir(newRootDir); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return err
	}
	return cmp.Or(unix.Unmount(".", unix.MNT_DETACH), unix.Chdir("/"))
}

func attachMount(tree int, at string) error {
	var err error
	if at == executablePath {
		err = cmp.Or(os.MkdirAll(Own, 0o755), os.WriteFile(at, nil, 0o600))
	} else {
		err = os.MkdirAll(at, 0o755)
	}
	return cmp.Or(err, unix.MoveMount(tree, "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS))
}
