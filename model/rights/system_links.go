package rights

import (
	"path"
	"slices"
	"strings"
)

// standardLinuxSymlinks lists the standard symbolic links of Linux distributions, with their targets. A mount follows only these links, and only to these
// targets. A link's owner proves nothing, because a container may be root in a mounted directory. The fixed table also lets the planner tell which
// paths are the same without asking a node.
var standardLinuxSymlinks = [][2]string{
	{"/bin", "/usr/bin"}, {"/sbin", "/usr/sbin"}, {"/lib", "/usr/lib"}, {"/lib32", "/usr/lib32"}, {"/lib64", "/usr/lib64"}, {"/libx32", "/usr/libx32"},
	{"/var/run", "/run"}, {"/var/lock", "/run/lock"}, {"/etc/os-release", "/usr/lib/os-release"},
}

// SystemLink returns the standard symbolic link, such as /bin, with which a path begins, and its usual target. Both are "" if there is none.
func SystemLink(name string) (link, target string) {
	for _, l := range standardLinuxSymlinks {
		if IsWithin(name, l[0]) {
			return l[0], l[1]
		}
	}
	return "", ""
}

// CanonicalPath returns the path with any leading standard symbolic link resolved, such as /usr/bin/sh for /bin/sh.
func CanonicalPath(name string) string {
	link, target := SystemLink(name)
	return target + strings.TrimPrefix(path.Clean(name), link)
}

// isMountAllowed reports whether a path, as written or resolved, is below one of the allowed dirs. Allowing /var does not allow /var/run, because
// /run has the sockets and secrets of the whole machine.
func isMountAllowed(dirs []string, name string) bool {
	canonical := CanonicalPath(name)
	if IsWithin(name, dirs...) && !IsWithin(canonical, "/run") {
		return true
	}
	return slices.ContainsFunc(dirs, func(dir string) bool { return IsWithin(canonical, CanonicalPath(dir)) })
}
