package confine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// attachWritableLayer prepares the writable layer of a container, and returns its options for overlayfs. The working directory is Work.
func (r Root) attachWritableLayer(o Owners) (options string, err error) {
	if r.Layer == "" { // volatile skips all syncs, which suits a layer that no later start uses
		return "volatile,upperdir=upper,workdir=work", makeFreshWritableLayer(o.Root)
	}
	// A container's range of user ids may differ from start to start, so the layer is idmapped and stores file owners as a volume does.
	layer, err := clone(r.Layer, false, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(o.Upper.Fd())})
	if err != nil {
		return "", err
	}
	defer unix.Close(layer)
	if err := os.MkdirAll("layer", 0o700); err != nil {
		return "", err
	}
	// Turn off index and metacopy, with which the layer would refer to inodes of the lower directories, although those get recreated.
	const lasting = "index=off,metacopy=off,upperdir=layer/upper,workdir=layer/work"
	return lasting, os.NewSyscallError("mount the writable layer", unix.MoveMount(layer, "", unix.AT_FDCWD, "layer", unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// makeFreshWritableLayer prepares an unused writable layer. It also chowns any files that an earlier release's agent has put there.
func makeFreshWritableLayer(root User) error {
	if err := cmp.Or(os.MkdirAll("upper", 0o755), os.MkdirAll("work", 0o700)); err != nil {
		return err
	}
	return filepath.WalkDir("upper", func(path string, _ fs.DirEntry, err error) error {
		return cmp.Or(err, os.Lchown(path, int(root.UID), int(root.GID)))
	})
}

// prepareOverlay checks a container's mounted root directory, and does for it what ensureKernelMountPoints does for a process. A container
// that may unmount can leave links at these names, so each step names one entry of an open directory, and follows no link.
func prepareOverlay(at string, owner User) error {
	root, err := unix.Open(at, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: at, Err: err}
	}
	defer unix.Close(root)
	var system unix.Statfs_t
	if unix.Fstatfs(root, &system) == nil && system.Flags&unix.ST_RDONLY != 0 { // overlayfs silently falls back to read-only
		return errors.New("the writable layer cannot be written; see isonomia df, because the disk may be full")
	}
	for _, name := range kernelMountPoints {
		if err := replaceByDirectory(root, name, owner); err != nil {
			return fmt.Errorf("make the directory /%s: %w", name, err)
		}
	}
	return nil
}

// replaceByDirectory makes an entry of a directory a directory, unless it is one.
func replaceByDirectory(parent int, name string, owner User) error {
	var st unix.Stat_t
	if unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return nil
	}
	if err := unix.Unlinkat(parent, name, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	if err := unix.Mkdirat(parent, name, 0o755); err != nil {
		return err
	}
	return unix.Fchownat(parent, name, int(owner.UID), int(owner.GID), unix.AT_SYMLINK_NOFOLLOW)
}
