package rights

import (
	"path"
	"slices"
)

// systemTrees belong to the operating system or to a container engine, with everything in them.
var systemTrees = []string{
	"/dev", "/proc", "/sys", "/run", "/boot", "/nix", "/snap", "/tmp/.X11-unix",
	"/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib32", "/usr/lib64", "/usr/libx32", "/usr/libexec", "/usr/include", "/usr/src",
	"/usr/local/bin", "/usr/local/sbin", "/usr/local/lib", "/usr/share/ca-certificates", "/usr/share/fonts", "/usr/share/zoneinfo",
	"/etc/localtime", "/etc/timezone", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/etc/machine-id", "/etc/fstab", "/etc/mtab",
	"/etc/passwd", "/etc/group", "/etc/shadow", "/etc/gshadow", "/etc/sudoers", "/etc/sudoers.d", "/etc/pam.d",
	"/etc/ssh", "/etc/ssl/certs", "/etc/pki", "/etc/systemd", "/etc/udev", "/etc/dbus-1", "/etc/docker", "/etc/isonomia",
	"/var/log/journal", "/var/lib/dbus", "/var/lib/dpkg", "/var/lib/rpm", "/var/lib/systemd",
	"/var/lib/docker", "/var/lib/containerd", "/var/lib/containers", "/var/lib/kubelet", "/var/lib/lxcfs", "/var/lib/isonomia",
}

// systemParents belong to the operating system, but applications keep data in directories of their own below them, such as /etc/letsencrypt.
var systemParents = []string{"/", "/etc", "/etc/ssl", "/tmp", "/usr", "/usr/local", "/usr/share", "/var", "/var/cache", "/var/lib", "/var/log", "/var/spool", "/var/tmp"}

// dataParents lie in system trees, but have disks and the volumes of other container engines below them.
var dataParents = []string{"/run/media", "/run/mount", "/var/lib/docker/volumes", "/var/lib/containers/storage/volumes"}

// IsDataPath reports whether a host path is saved without being asked for, unlike the usual places of the operating system's files and sockets.
func IsDataPath(name string) bool {
	name = CanonicalPath(name)
	isSocket := path.Ext(name) == ".sock" || path.Ext(name) == ".socket"
	isSystems := IsWithin(name, systemTrees...) && !IsWithin(path.Dir(name), dataParents...) || slices.Contains(systemParents, name)
	return path.IsAbs(name) && !isSocket && !isSystems
}

// CanBeSaved reports whether a host path may have snapshots if a user asks for them.
func CanBeSaved(name string) bool {
	name = CanonicalPath(name)
	return path.IsAbs(name) && name != "/" && name != "/dev" && !IsWithin(name, "/proc", "/sys")
}

// OutermostPaths returns those of the cleaned paths that lie in none of the others, sorted and each once.
func OutermostPaths(paths []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(paths))), func(name string) bool {
		return slices.ContainsFunc(paths, func(other string) bool { return other != name && IsWithin(name, other) })
	})
}
