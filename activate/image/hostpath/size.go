package hostpath

import (
	"context"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
)

// Size is the number and the total length of the regular files in a host path.
type Size struct {
	Files, Bytes int64
	Modified     int64    // the latest modification of a file, in seconds since 1970
	Partial      bool     // counting was given up, so the path has at least this much
	MountPoints  []string // as the function MountPoints returns them; only plans ask for it
	HasContent   bool     // it has more than directories and sockets, or is a file that is not empty
	IsShared     bool     // as the function IsShared returns it; only plans ask for it
}

// IsBehind reports whether a copy lacks files or changes of the original.
func (s Size) IsBehind(original Size) bool {
	return s.Files < original.Files || s.Modified < original.Modified
}

// Measure counts the files in a host path, until ctx ends or they have more than enough bytes.
func Measure(ctx context.Context, path string, enough int64) (size Size, _ error) {
	fd, err := Open(path)
	if err != nil {
		return size, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	var top unix.Stat_t
	if err := unix.Fstat(fd, &top); err != nil || top.Mode&unix.S_IFMT != unix.S_IFDIR {
		return Size{Files: 1, Bytes: top.Size, Modified: int64(top.Mtim.Sec), HasContent: top.Size > 0}, err
	}
	err = statedir.Walk(fmt.Sprintf("/proc/self/fd/%d/.", fd), func(e *statedir.Entry) error {
		if size.Partial = size.Bytes > enough || ctx.Err() != nil; size.Partial {
			return fs.SkipAll
		}
		size.HasContent = size.HasContent || !e.Is(unix.S_IFDIR) && !e.Is(unix.S_IFSOCK)
		if e.Is(unix.S_IFREG) {
			size.Files, size.Bytes = size.Files+1, size.Bytes+int64(e.Size)
			size.Modified = max(size.Modified, e.Modified)
		}
		return nil
	})
	size.Partial = size.Partial || err != nil // what cannot be read is the snapshot's error
	return size, nil
}

// HasFiles reports whether a host path is a file, or a directory with a file somewhere in it.
func HasFiles(ctx context.Context, path string) bool {
	size, err := Measure(ctx, path, 0)
	return err == nil && (size.Files > 0 || size.Partial)
}

// IsEmpty reports whether a host path is known to have nothing that a restore could destroy.
func IsEmpty(ctx context.Context, path string) bool {
	size, err := Measure(ctx, path, 0)
	return IsAbsent(err) || err == nil && !size.HasContent && !size.Partial
}

// networkFileSystems can be mounted by several machines at once.
var networkFileSystems = []string{"nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "virtiofs", "afs", "gfs2", "ocfs2", "lustre",
	"fuse.ceph-fuse", "fuse.glusterfs", "fuse.sshfs", "fuse.rclone", "fuse.s3fs", "fuse.juicefs", "fuse.seaweedfs"}

// IsShared reports whether a part of a host path is on a network file system.
func IsShared(path string) bool {
	all, _ := fileSystemsOf(path) // without the mount table, a restore fails too
	return slices.ContainsFunc(all, func(f fileSystem) bool { return slices.Contains(networkFileSystems, f.Type) })
}
