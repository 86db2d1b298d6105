package rights

import (
	"path"
	"slices"
	"strings"
)

// systemLinks are the symbolic links that operating systems have, with their targets. A mount follows no other link, and none
// of these if it leads elsewhere. The owner of a link proves nothing, because a container may be root in a mounted directory.
// With a fixed table, a plan also knows which paths are the same without asking a node.
var systemLinks = [][2]string{
	{"/bin", "/usr/bin"}, {"/sbin", "/usr/sbin"}, {"/lib", "/usr/lib"}, {"/lib32", "/usr/lib32"}, {"/lib64", "/usr/lib64"}, {"/libx32", "/usr/libx32"},
	{"/var/run", "/run"}, {"/var/lock", "/run/lock"}, {"/etc/os-release", "/usr/lib/os-release"},
}

// SystemLink returns the link of operating systems with which a path begins, and its usual target. Both are "" if there is none.
func SystemLink(name string) (link, target string) {
	for _, l := range systemLinks {
		if below(name, l[:1]) {
			return l[0], l[1]
		}
	}
	return "", ""
}

// CanonicalPath returns the one name of a path that may begin with a SystemLink.
func CanonicalPath(name string) string {
	link, target := SystemLink(name)
	return target + strings.TrimPrefix(path.Clean(name), link)
}

// permits reports whether a node that allows dirs allows a mount of a path, under either of its names. Allowing /var does not
// allow /var/run, because /run has the sockets and secrets of the whole machine.
func permits(dirs []string, name string) bool {
	canonical := CanonicalPath(name)
	if below(name, dirs) && !below(canonical, []string{"/run"}) {
		return true
	}
	return slices.ContainsFunc(dirs, func(dir string) bool { return below(canonical, []string{CanonicalPath(dir)}) })
}
