package confine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
)

// Namespace identifies a mount namespace; 0 is none.
type Namespace uint64

// CurrentNamespace returns the mount namespace of the calling thread.
func CurrentNamespace() Namespace {
	var st unix.Stat_t
	_ = unix.Stat("/proc/thread-self/ns/mnt", &st)
	return Namespace(st.Ino)
}

// Run calls f in the namespace, if one of the processes is still in it. A program may have moved to another namespace, even the machine's.
func (n Namespace) Run(pids []int, f func() error) error {
	for _, pid := range pids {
		ns, err := openPlain(fmt.Sprintf("/proc/%d/ns/mnt", pid))
		if err != nil {
			continue
		}
		if st := new(unix.Stat_t); unix.Fstat(int(ns.Fd()), st) != nil || Namespace(st.Ino) != n {
			ns.Close()
			continue
		}
		return ownthread.Run(func() error {
			defer ns.Close()
			if err := errors.Join(unix.Unshare(unix.CLONE_FS), unix.Setns(int(ns.Fd()), unix.CLONE_NEWNS)); err != nil {
				return fmt.Errorf("enter the mount namespace of process %d: %w", pid, err)
			}
			return f()
		})
	}
	return nil
}

// MountLink mounts a symbolic link itself at a path of the calling thread's View, unless it is there. Other than a mounted file,
// the link's target can be replaced by rename. The user must be able to read it.
func MountLink(link, at string, u User) error {
	target, err := os.Readlink(link)
	if now, _ := os.Readlink(at); err != nil || now == target {
		return err
	}
	if err := u.files(func() error { _, err := os.Stat(target); return err }); err != nil {
		return err
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, link, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_SYMLINK_NOFOLLOW)
	if err == nil {
		defer unix.Close(fd)
		err = unix.MoveMount(fd, "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	if err != nil {
		return &fs.PathError{Op: "mount a symbolic link into the service's file system at", Path: at, Err: err}
	}
	return nil
}

const (
	maxEditedFileBytes = 16 << 20
	maxEditAttempts    = 3
)

// Edit replaces a file in the calling thread's Root by rename. The program owns that tree, so Edit leaves alone all but a regular
// file to which neither a link nor a mount leads.
func Edit(path string, edit func(text string) string) error {
	dir, err := openNoLinksOrMounts(unix.AT_FDCWD, filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY)
	if dir == nil {
		return err
	}
	dir = remountWritable(dir)
	defer dir.Close()
	file, err := openNoLinksOrMounts(int(dir.Fd()), filepath.Base(path), unix.O_RDONLY|unix.O_NONBLOCK)
	if file == nil {
		return err
	}
	defer file.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG || st.Size > maxEditedFileBytes {
		return err
	}
	for try, before := 0, ""; try < maxEditAttempts; try++ { // retry if the program has written to the old file meanwhile
		text, err := io.ReadAll(io.NewSectionReader(file, 0, maxEditedFileBytes))
		if err != nil || try > 0 && string(text) == before {
			return err
		}
		before = string(text)
		if err := replaceFileAt(int(dir.Fd()), filepath.Base(path), edit(before), st); err != nil {
			return &fs.PathError{Op: "replace", Path: path, Err: err}
		}
	}
	return nil
}

// ReadDirectly returns the beginning of a file in the calling thread's Root, or "" for a file that Edit would leave alone.
func ReadDirectly(path string) (string, error) {
	const most = 64 << 10
	file, err := openNoLinksOrMounts(unix.AT_FDCWD, path, unix.O_RDONLY|unix.O_NONBLOCK)
	if file == nil {
		return "", err
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(file, most))
	return string(text), err
}

// openNoLinksOrMounts returns nil without an error if there is no such file, or a link or a mount is on the way.
func openNoLinksOrMounts(dir int, path string, flags uint64) (*os.File, error) {
	fd, err := unix.Openat2(dir, path, &unix.OpenHow{Flags: flags | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_XDEV})
	switch {
	case err == nil:
		return os.NewFile(uintptr(fd), path), nil
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ELOOP), errors.Is(err, unix.EXDEV):
		return nil, nil
	}
	return nil, &fs.PathError{Op: "open", Path: path, Err: err}
}

func replaceFileAt(dir int, name, text string, like unix.Stat_t) error {
	fresh := "." + name + ".isonomia"
	_ = unix.Unlinkat(dir, fresh, 0) // remove a temporary file that an earlier failure may have left
	fd, err := unix.Openat(dir, fresh, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	file := os.NewFile(uintptr(fd), fresh)
	_, err = file.WriteString(text)
	if err := errors.Join(err, file.Chown(int(like.Uid), int(like.Gid)), file.Chmod(fs.FileMode(like.Mode).Perm()), file.Close()); err != nil {
		return err
	}
	return unix.Renameat(dir, fresh, dir, name)
}
