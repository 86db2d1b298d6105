package confine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
)

// Root is the root file system of a program that runs from a container image. It has the image's files, which the program may
// change, and the machine's /dev, /proc and /sys. It is a mount namespace, so it disappears when its last process has ended.
type Root struct {
	Files string `json:"files"` // the directory with the image's files, which stays as it is
	// Layers take the place of Files: the lower directories of the overlay, the top one first.
	Layers []string `json:"layers,omitempty"`
	// Work is a directory for what the program changes. Files in its directory "upper" cover those of the image.
	Work string `json:"work"`
	// Layer, unless "", takes the place of Work as the directory in which a container's changes outlast this start.
	Layer string `json:"layer,omitempty"`
	Dir   string `json:"dir"` // working directory; it is made if the image has none
	Tmp   string `json:"tmp"` // mounted at /tmp and /var/tmp
	// Keep are directories of the machine that the program sees at their usual paths, both with and without symbolic links resolved.
	Keep  []string `json:"keep,omitempty"`
	Binds []Bind   `json:"binds,omitempty"`
}

// Bind is a directory or a file that is seen at another path.
type Bind struct {
	From     string `json:"from"`
	At       string `json:"at"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// NoLinks refuses a From with a symbolic link anywhere in it: a service may have made that link.
	NoLinks bool `json:"no_links,omitempty"`
	// Volume says that From is a volume, where a container stores owners in a form that is the same on all nodes.
	Volume bool `json:"volume,omitempty"`
	// Shared marks a Volume that several services mount. It has that form also for a program that is no container.
	Shared bool `json:"shared,omitempty"`
	// NodeOwners shows a container the ids on disk as its own, as far as the file system can.
	NodeOwners bool `json:"node_owners,omitempty"`
	// IDs, unless nil, is the user namespace that maps the owners for such a program.
	IDs *os.File `json:"-"`
}

// Make creates the mount namespace, in which nothing runs yet. The image's files are root's on disk; in the namespace
// they belong to the user that owner maps to user 0. If owner is nil, they stay root's.
func (r Root) Make(owner *os.File, u User) (ns *os.File, err error) {
	err = ownthread.Run(func() error {
		ns, err = r.build(owner, u)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create the root directory of an image: %w", err)
	}
	return ns, nil
}

// piece is a detached mount.
type piece struct {
	fd       int
	at       string
	optional bool // the image may lack the directory
}

// unshareMounts gives the calling thread a mount namespace, from which nothing propagates to the machine.
func unshareMounts() error {
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("isolate the mounts of the service: %w", err)
	}
	return nil
}

func (r Root) build(owner *os.File, u User) (*os.File, error) {
	if err := unshareMounts(); err != nil {
		return nil, err
	}
	ns, err := os.Open("/proc/thread-self/ns/mnt") // while no image can influence that path
	if err != nil {
		return nil, err
	}
	if err := r.fill(owner, u); err != nil {
		return nil, errors.Join(err, ns.Close())
	}
	return ns, nil
}

// fill makes the mounts in the calling thread's own namespace.
func (r Root) fill(owner *os.File, u User) error {
	unix.Umask(0o022) // this thread's own
	pieces, err := r.pieces()
	defer func() {
		for _, p := range pieces {
			unix.Close(p.fd)
		}
	}()
	if err != nil {
		return err
	}
	if err := r.ensureKernelMountPoints(); err != nil {
		return err
	}
	if err := r.overlay(owner); err != nil {
		return err
	}
	if err := pivot(filepath.Join(r.Work, "root")); err != nil {
		return err
	}
	// From here on every path resolves inside the image, even through links. Mount points are created as root only now:
	// after the first attach, a path can lead to the machine's files. Errors are ignored here because they recur below.
	_ = makeDir(r.Dir, u)
	for _, p := range pieces {
		if !p.optional {
			_ = p.makePlace()
		}
	}
	for _, p := range pieces {
		if err := p.attach(u); err != nil {
			return err
		}
	}
	return u.files(func() error { return makeDir(r.Dir, u) })
}

// pieces clones the mounts of the machine that the program sees.
func (r Root) pieces() (all []piece, err error) {
	add := func(from, at string, attr uint64, optional bool) {
		if err != nil {
			return
		}
		var fd int
		if fd, err = clone(from, true, &unix.MountAttr{Attr_set: attr}); err == nil {
			all = append(all, piece{fd, at, optional})
		}
	}
	add("/dev", "/dev", unix.MOUNT_ATTR_NOSUID, false)
	add("/sys", "/sys", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_RDONLY, false)
	add("/proc", "/proc", unix.MOUNT_ATTR_NOSUID, false)
	own := uint64(unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV)
	add(r.Tmp, "/tmp", own, false)
	add(r.Tmp, "/var/tmp", own, true)
	for _, dir := range r.Keep {
		real, failed := filepath.EvalSymlinks(dir)
		if failed != nil {
			return all, failed
		}
		if add(real, real, own, false); real != dir {
			add(real, dir, own, false)
		}
	}
	for _, b := range slices.SortedStableFunc(slices.Values(r.Binds), func(a, b Bind) int { return len(a.At) - len(b.At) }) {
		fd, failed := b.clone(own)
		if failed != nil {
			return all, failed
		}
		all = append(all, piece{fd: fd, at: b.At})
	}
	return all, err
}

// clone returns a mount of From with the given attributes.
func (b Bind) clone(attr uint64) (int, error) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC | unix.O_NOFOLLOW}
	if b.NoLinks {
		how = unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	}
	if b.ReadOnly {
		attr |= unix.MOUNT_ATTR_RDONLY
	}
	from, err := unix.Openat2(unix.AT_FDCWD, b.From, &how)
	if errors.Is(err, unix.ELOOP) {
		err = errors.New("the path contains a symbolic link; use the real path instead")
	}
	if err != nil {
		return -1, &fs.PathError{Op: "mount", Path: b.From, Err: err}
	}
	defer unix.Close(from)
	if b.IDs == nil {
		return cloneAt(from, "", true, &unix.MountAttr{Attr_set: attr})
	}
	fd, err := cloneAt(from, "", true, &unix.MountAttr{Attr_set: attr | unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(b.IDs.Fd())})
	if err != nil {
		err = fmt.Errorf("mount %s (its file system must support idmapped mounts): %w", b.From, err)
	}
	return fd, err
}

// clone returns a detached mount of path, without following a final link. If below is set, it includes the mounts below path.
func clone(path string, below bool, attr *unix.MountAttr) (int, error) {
	return cloneAt(unix.AT_FDCWD, path, below, attr)
}

// cloneAt is clone of a path that begins at a descriptor.
func cloneAt(dir int, path string, below bool, attr *unix.MountAttr) (int, error) {
	flags := uint(unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_SYMLINK_NOFOLLOW | unix.AT_EMPTY_PATH)
	change := uint(unix.AT_EMPTY_PATH)
	if below {
		flags |= unix.AT_RECURSIVE
		change |= unix.AT_RECURSIVE
	}
	fd, err := unix.OpenTree(dir, path, flags)
	if err != nil {
		return -1, &fs.PathError{Op: "show", Path: path, Err: err}
	}
	if err := unix.MountSetattr(fd, "", change, attr); err != nil {
		unix.Close(fd)
		return -1, &fs.PathError{Op: "protect", Path: path, Err: err}
	}
	return fd, nil
}

// overlay mounts the image's files with a writable layer over them. Before Linux 5.19 their owner cannot be mapped.
func (r Root) overlay(owner *os.File) error {
	if err := unix.Chdir(r.Work); err != nil { // so that no name has to be quoted
		return err
	}
	for _, dir := range []string{"upper", "work", "lower", "root"} {
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV}
	if owner != nil {
		attr.Attr_set |= unix.MOUNT_ATTR_IDMAP
		attr.Userns_fd = uint64(owner.Fd())
	}
	lower, err := r.attachLayers(&attr)
	if err == nil {
		err = unix.Mount("overlay", "root", "overlay", unix.MS_NOSUID|unix.MS_NODEV, "lowerdir="+strings.Join(lower, ":")+",upperdir=upper,workdir=work")
	}
	if err != nil {
		for _, dir := range lower {
			_ = unix.Unmount(dir, unix.MNT_DETACH)
		}
	}
	if err != nil && owner != nil {
		return r.overlay(nil)
	}
	if err != nil {
		return fmt.Errorf("mount the image's files as an overlay (the file system of %s must support an upper layer): %w", r.Work, err)
	}
	return nil
}

// attachLayers mounts the lower directories at short relative paths, because all must fit into one page of options.
func (r Root) attachLayers(attr *unix.MountAttr) (lower []string, err error) {
	if len(r.Layers) == 0 {
		r.Layers = []string{r.Files}
	}
	for i, dir := range r.Layers {
		at := filepath.Join("lower", strconv.Itoa(i))
		if err := os.MkdirAll(at, 0o755); err != nil {
			return lower, err
		}
		files, err := clone(dir, false, attr)
		if err != nil {
			return lower, err
		}
		err = unix.MoveMount(files, "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH)
		if unix.Close(files); err != nil {
			return lower, err
		}
		lower = append(lower, at)
	}
	return lower, nil
}

// pivot makes a mount the root of the namespace, and leaves nothing else in it.
func pivot(root string) error {
	err := unix.Chdir(root)
	if err == nil {
		err = unix.PivotRoot(".", ".")
	}
	if err == nil {
		err = unix.Unmount(".", unix.MNT_DETACH)
	}
	if err == nil {
		err = unix.Chdir("/")
	}
	if err != nil {
		return fmt.Errorf("detach the service from the machine's root directory: %w", err)
	}
	return nil
}

func (p piece) attach(u User) error {
	if _, err := os.Stat(p.at); errors.Is(err, fs.ErrNotExist) {
		if p.optional {
			return nil
		}
		if err := u.files(p.makePlace); err != nil {
			return err
		}
	}
	resolved, err := filepath.EvalSymlinks(p.at)
	if err != nil {
		return fmt.Errorf("mount a directory of the service at %s: %w", p.at, err)
	}
	if err := CheckMountPoint(p.at, resolved); err != nil {
		return err
	}
	if err := unix.MoveMount(p.fd, "", unix.AT_FDCWD, p.at, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS); err != nil {
		return &fs.PathError{Op: "mount a directory of the service at", Path: p.at, Err: err}
	}
	if p.at == "/proc" { // hide the processes of other users; some containers do not allow this
		_ = unix.Mount("proc", p.at, "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "hidepid=invisible")
	}
	return nil
}

// makePlace creates the mount point: a directory for a directory, else a file.
func (p piece) makePlace() error {
	var st unix.Stat_t
	if err := unix.Fstat(p.fd, &st); err != nil || st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return errors.Join(err, os.MkdirAll(p.at, 0o755))
	}
	return errors.Join(os.MkdirAll(filepath.Dir(p.at), 0o755), unix.Mknod(p.at, unix.S_IFREG|0o644, 0))
}

func makeDir(dir string, u User) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chown(dir, int(u.UID), int(u.GID))
}

// Enter moves the calling thread into a mount namespace until leave is called. The thread must have unshared CLONE_FS.
func Enter(ns *os.File) (leave func(), err error) {
	return visit(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNS); err != nil {
			return fmt.Errorf("enter the root directory of an image: %w", err)
		}
		return nil
	})
}

// visit calls move, which takes the calling thread to another mount namespace or fails without effect. leave brings the thread back.
func visit(move func() error) (leave func(), err error) {
	home, err := openPlain("/proc/thread-self/ns/mnt")
	if err != nil {
		return nil, err
	}
	root, err := openPlain("/")
	if err != nil {
		home.Close()
		return nil, err
	}
	leave = func() {
		defer home.Close()
		defer root.Close()
		// Only a temporary lack of memory can make this fail. Retry: in the wrong namespace, every later fork would be wrong.
		for unix.Setns(int(home.Fd()), unix.CLONE_NEWNS) != nil || unix.Fchdir(int(root.Fd())) != nil || unix.Chroot(".") != nil {
			time.Sleep(time.Millisecond)
		}
	}
	if err := move(); err != nil {
		home.Close()
		root.Close()
		return nil, err
	}
	return leave, nil
}
