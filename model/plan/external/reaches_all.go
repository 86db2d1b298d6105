package external

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// harmlessLinuxCapability is the only Linux capability that gives a process no power over other processes, their files or their traffic.
const harmlessLinuxCapability = "NET_BIND_SERVICE"

// WhyReachesAll returns why a resource can give access to every system, or "" if it cannot. own has the same system's other resources.
func WhyReachesAll(s *state.State, u Use, own []Use) string {
	leadsThrough := func(o Use) bool {
		return o.Kind == UsePath && !o.ReadOnly && o.Name != u.Name && rights.IsWithin(u.Name, o.Name)
	}
	switch {
	case u.Kind == UseAccount && u.Name == RootAccount:
		return "has full control of a node"
	case u.Kind == UseCapability && u.Name != harmlessLinuxCapability:
		return "applies to the whole node, because the service is not a container"
	case u.Kind == UseMode && u.Name == modeHostNetwork:
		return "reaches the node's own servers, and can take the ports of any system"
	case u.Kind == UseMode && u.Name == modePrivileged:
		return "gives all devices that a node allows, and exposes more of the kernel that all systems share"
	case u.Kind == UseMode:
		return "exposes more of the kernel that all systems share"
	case u.Kind == UseDevice && rights.IsDiskOrMemory(u.Name):
		return "gives access to a disk or to memory, which may have the data of any system"
	case u.Kind == UseAnyHost:
		return "can take every host name that no system has, and uses the CA's quota of the whole cluster"
	case u.Kind == UseUserID:
		return "may belong to an account of a node, or to a user inside a container"
	case u.Kind == UseSocket:
		return "is not the socket of the node's own server, and can lead to the database of any system"
	case u.Kind == UseSetting:
		return "depends on a secret or on another service, and can name what belongs to any system"
	case (u.Kind == UseUpstream || u.Kind == UseLogin) && isClusterNodeAddress(s, u.Name):
		return "is on a node, where the ingress can reach the closed ports of all systems"
	case (u.Kind == UseLogReceiver || u.Kind == UseLogPath) && isAllowedForLogging(s, u):
		return "is opened by a node's agent, and may belong to any system"
	case u.Kind == UsePath && pathExposesAllSystems(s, u.Name):
		return "contains or is part of a directory with the processes or the data of all systems"
	case u.Kind == UsePath && isSystemPathNotAllowed(s, u):
		return "is part of the operating system, and only --allow-root permits its use"
	case u.IsLink && slices.ContainsFunc(own, leadsThrough):
		return "lies in a directory in which the system can put symbolic links to other places"
	}
	return ""
}

// systemDirs hold the programs, settings and sockets of a machine. Access to them can be enough to become root.
var systemDirs = []string{"/bin", "/boot", "/dev", "/etc", "/lib", "/lib64", "/opt", "/root", "/run", "/sbin", "/sys", "/usr", "/var"}

// isSystemPathNotAllowed reports whether a host path lies in systemDirs, and no node's operator has explicitly allowed that path.
func isSystemPathNotAllowed(s *state.State, u Use) bool {
	isHarmless := rights.IsWithin(u.Name, "/var/www") || u.ReadOnly && rights.IsWithin(u.Name, commonMachineInfoPaths...) || u.IsLink && rights.IsWithin(u.Name, rights.LinkDirs...)
	if isHarmless || !rights.IsWithin(u.Name, systemDirs...) {
		return false
	}
	for _, n := range s.Nodes.Refs("") {
		allowed := rights.Announced(n.Attributes)
		if slices.ContainsFunc(slices.Concat(allowed.Paths, allowed.Owners), func(dir string) bool { return rights.IsWithin(u.Name, rights.CanonicalPath(dir)) }) {
			return false
		}
	}
	return true
}

func pathExposesAllSystems(s *state.State, name string) bool {
	dirs := []string{"/proc", "/dev/shm", runtimeDirPrefix}
	for _, n := range s.Nodes.Refs("") {
		if dir := n.Attributes[state.DataAttribute]; dir != "" {
			dirs = append(dirs, rights.CanonicalPath(dir))
		}
	}
	return strings.HasPrefix(name, runtimeDirPrefix) || slices.ContainsFunc(dirs, func(dir string) bool { return rights.IsWithin(name, dir) || rights.IsWithin(dir, name) })
}

// runtimeDirPrefix starts the names of the directories that hold the sockets, containers and decrypted secrets of all systems.
const runtimeDirPrefix = "/run/isonomia"

// isClusterNodeAddress reports whether HOST:PORT is on one of the cluster's machines, as far as State knows.
func isClusterNodeAddress(s *state.State, address string) bool {
	host := (&url.URL{Host: address}).Hostname()
	ip, err := netip.ParseAddr(host)
	if err == nil {
		host = ip.Unmap().String()
	}
	if ip.IsLoopback() || ip.IsUnspecified() || host == "localhost" || s.Addresses.Has(host) {
		return true
	}
	for id, n := range s.Nodes.Refs("") {
		if strings.EqualFold(n.Host, host) || s.ListenHost(id) == host {
			return true
		}
	}
	return false
}
