package confine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Owners holds the user namespaces that map the owners of a container's files.
type Owners struct {
	// Layers, Volumes and Kept are the user namespaces that map the file owners of the image's layers, of volumes, and of Root.Keep.
	Layers, Volumes, Kept *os.File
	// Upper maps the ids in Root.Layer: like Volumes, and the node's root to itself, because overlayfs writes as that user.
	Upper *os.File
	Root  User // the container's root user, with its ids on the node
}

// Staged lists the prepared mounts from which the OCI runtime assembles a container.
type Staged struct {
	Root  string
	Binds []Bind
}

// OwnMounts gives the calling thread a mount namespace whose changes reach no other. The thread must end afterwards.
func OwnMounts() error {
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	return os.NewSyscallError("isolate mounts", unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""))
}

// Stage mounts the image and the binds side by side in dir, after OwnMounts. The runtime can reach them there without any
// right on the node, and resolves no path that a service could change.
func (r Root) Stage(dir string, o Owners) (Staged, error) {
	s := Staged{Root: filepath.Join(dir, "root")}
	if err := OwnMounts(); err != nil {
		return s, err
	}
	unix.Umask(0o022) // the umask is private to this thread
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=711"); err != nil {
		return s, fmt.Errorf("make mount points: %w", err)
	}
	if err := os.Mkdir(s.Root, 0o755); err != nil {
		return s, fmt.Errorf("make mount points: %w", err)
	}
	if err := r.mountImageOverlay(s.Root, o); errors.Is(err, unix.ENOSPC) {
		return s, fmt.Errorf("mount the image: %w", err)
	} else if err != nil {
		return s, fmt.Errorf("mount the image (this needs overlays of idmapped mounts, available since Linux 5.19, and %s must be on a file system such as ext4, xfs or btrfs): %w", r.Work, err)
	}
	var err error
	add := func(b Bind, ids *os.File) {
		at := filepath.Join(dir, strconv.Itoa(len(s.Binds)))
		s.Binds, err = append(s.Binds, Bind{From: at, At: b.At}), cmp.Or(err, b.mountForRuntime(at, ids))
	}
	for _, kept := range r.Keep {
		add(Bind{From: kept, At: kept}, o.Kept)
	}
	for _, b := range r.Binds {
		switch {
		case b.Volume:
			add(b, o.Volumes)
		case b.NodeOwners:
			add(b, o.Layers)
		default:
			add(b, nil)
		}
	}
	return s, err
}

// mountImageOverlay mounts the image's layers as an overlay file system.
func (r Root) mountImageOverlay(at string, o Owners) error {
	if err := unix.Chdir(r.Work); err != nil {
		return err
	}
	options, err := r.attachWritableLayer(o)
	if err != nil {
		return err
	}
	lower, err := r.attachLayers(&unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(o.Layers.Fd())})
	if err != nil {
		return err
	}
	if err := unix.Mount("overlay", at, "overlay", unix.MS_NODEV, options+",lowerdir="+strings.Join(lower, ":")); err != nil {
		return err
	}
	return prepareOverlay(at, o.Root)
}

func (b Bind) mountForRuntime(at string, ids *os.File) error {
	fd, err := b.clone(unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if st := new(unix.Stat_t); unix.Fstat(fd, st) != nil || st.Mode&unix.S_IFMT == unix.S_IFLNK { // the OCI runtime would follow the symlink
		return fmt.Errorf("mount %s: it is a symbolic link", b.From)
	}
	if ids != nil {
		if err := b.applyIDMapping(fd, ids); err != nil {
			return fmt.Errorf("mount %s (its file system must support idmapped mounts): %w", b.From, err)
		}
	}
	if err := cmp.Or(piece{fd: fd, at: at}.makePlace(), unix.MoveMount(fd, "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH)); err != nil {
		return &fs.PathError{Op: "mount", Path: b.From, Err: err}
	}
	return nil
}

// applyIDMapping makes a detached mount idmapped. A path of the node may be on NFS, or have /proc below it. What the kernel
// cannot map stays as it is, which gives the container fewer rights.
func (b Bind) applyIDMapping(mount int, ids *os.File) error {
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ids.Fd())}
	for _, depth := range []uint{unix.AT_RECURSIVE, 0} {
		err := unix.MountSetattr(mount, "", unix.AT_EMPTY_PATH|depth, &attr)
		if unsupported := err == unix.EINVAL || err == unix.EPERM; !unsupported || !b.NodeOwners {
			return err
		}
	}
	return nil
}

// Dirs returns the group's cgroup v2 directory, and its cgroup v1 directories by controller.
func (g *Group) Dirs() (version2 string, version1 map[string]string) { return g.dir, maps.Clone(g.old) }

// remountWritable returns dir or, if a container has mounted dir read-only, a private writable mount of the same directory.
func remountWritable(dir *os.File) *os.File {
	if st := new(unix.Statfs_t); unix.Fstatfs(int(dir.Fd()), st) != nil || st.Flags&unix.ST_RDONLY == 0 {
		return dir
	}
	fd, err := cloneAt(int(dir.Fd()), "", true, &unix.MountAttr{})
	if err != nil {
		return dir
	}
	_ = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}) // if the remount fails, the caller's write reports the error
	defer dir.Close()
	return os.NewFile(uintptr(fd), dir.Name())
}
