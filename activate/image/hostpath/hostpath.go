// Package hostpath finds and creates the paths of a node that containers mount. It follows no symbolic link that a service could have made.
package hostpath

import (
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/rights"
)

// Resolve resolves a well-known system symlink at the start of a path, such as /lib, if it exists on this machine and has its usual target. Other
// symlinks stay in the path, and the mount refuses them.
func Resolve(path string) string { return resolveSystemSymlinkUnder("/", path) }

func resolveSystemSymlinkUnder(root, path string) string {
	link, usual := rights.SystemLink(path)
	if link == "" {
		return path
	}
	target, err := os.Readlink(filepath.Join(root, link))
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(link), target)
	}
	if err != nil || filepath.Clean(target) != usual {
		return path
	}
	return rights.CanonicalPath(path)
}

// ResolvesInto is rights.IsWithin after this machine's system symlinks have been resolved.
func ResolvesInto(path string, dirs []string) bool {
	resolved := Resolve(path)
	return slices.ContainsFunc(dirs, func(dir string) bool { return rights.IsWithin(resolved, Resolve(dir)) })
}

// Open opens a host path with O_PATH. The error is unix.ELOOP if the path contains a symlink other than the system ones that Resolve handles.
func Open(path string) (int, error) {
	return unix.Openat2(unix.AT_FDCWD, Resolve(path), &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
}

// FactSpecialFile marks the empty snapshot of a host path that is a socket, a pipe or a device. Restoring such a snapshot changes nothing.
const FactSpecialFile = "special"

// fileSystemsWithoutIDMapping lists file systems that do not support idmapped mounts. FUSE does only if its server opts in, which few do.
var fileSystemsWithoutIDMapping = []uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.FUSE_SUPER_MAGIC, unix.V9FS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC}

// IsUnmapped reports whether the file system of an open file is known to lack idmapped mounts.
func IsUnmapped(fd int) bool {
	var system unix.Statfs_t
	return unix.Fstatfs(fd, &system) == nil && slices.Contains(fileSystemsWithoutIDMapping, uint32(system.Type))
}
