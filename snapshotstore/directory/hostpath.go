package directory

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// A host path is a directory or a single file in a place that other programs can change too. So no symlink is followed on the way to it. The
// snapshot of a single file is a directory with that one entry.

// OpenHostPath opens a host path that is a directory. For a regular file it opens the directory above, and also returns the file's name.
func OpenHostPath(path string) (dir *os.File, file string, err error) {
	parent, name, err := openParent(path)
	if err != nil {
		return nil, "", err
	}
	st, err := statAt(parent, name)
	if err == nil && st.kind == tree.File {
		return parent, name, nil
	}
	defer parent.Close()
	if err != nil {
		return nil, "", err
	}
	if st.kind != tree.Dir {
		return nil, "", fmt.Errorf("%s is a symbolic link or a special file, and not a directory or a regular file", path)
	}
	dir, err = openDirAt(parent, name)
	return dir, "", err
}

func openParent(path string) (parent *os.File, name string, err error) {
	above, name := filepath.Split(filepath.Clean(path))
	if err := tree.CheckName(name); err != nil {
		return nil, "", err
	}
	var fd int
	err = retry(func() (err error) {
		fd, err = unix.Openat2(unix.AT_FDCWD, above, &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
		return err
	})
	if errors.Is(err, unix.ELOOP) {
		return nil, "", fmt.Errorf("%s contains a symbolic link", path)
	}
	if err != nil {
		return nil, "", &fs.PathError{Op: "open", Path: above, Err: err}
	}
	return os.NewFile(uintptr(fd), above), name, nil
}

// openTop opens the top directory of a scan, as OpenHostPath does.
func openTop(path string, isHostPath bool) (dir *os.File, file string, err error) {
	if isHostPath {
		return OpenHostPath(path)
	}
	dir, err = openDir(path)
	return dir, "", err
}

// OpenRoot opens the directory in which the paths of a scan's tree begin.
func OpenRoot(path string, isHostPath bool) (*os.Root, error) {
	dir, _, err := openTop(path, isHostPath)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return os.OpenRoot(procPath(dir))
}

// isPrivateToRoot reports whether no user but root can read a file or list a directory.
func isPrivateToRoot(dir *os.File, name string, st *fileStat) bool {
	const groupReads, othersRead = 0o040, 0o004
	if st.uid != 0 || st.mode&othersRead != 0 || st.kind != tree.File && st.kind != tree.Dir {
		return false
	}
	if st.mode&groupReads == 0 { // with an access control list, the group's bits bound all its entries
		return true
	}
	_, noList := unix.Lgetxattr(procPath(dir)+"/"+name, "system.posix_acl_access", nil)
	return st.gid == 0 && noList != nil
}

// kernelFileSystems have no data. Their files may be endless, or change the machine when they are written.
var kernelFileSystems = []uint32{unix.PROC_SUPER_MAGIC, unix.SYSFS_MAGIC, unix.CGROUP_SUPER_MAGIC, unix.CGROUP2_SUPER_MAGIC, unix.DEVPTS_SUPER_MAGIC,
	unix.NSFS_MAGIC, unix.DEBUGFS_MAGIC, unix.TRACEFS_MAGIC, unix.SECURITYFS_MAGIC, unix.BPF_FS_MAGIC, unix.EFIVARFS_MAGIC}

// isKernelMount reports whether one of kernelFileSystems is mounted on an entry.
func isKernelMount(dir *os.File, name string, st *fileStat) bool {
	if !st.isMount {
		return false
	}
	f, err := openFileAt(dir, name, unix.O_PATH, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	var system unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &system) == nil && slices.Contains(kernelFileSystems, uint32(system.Type))
}
