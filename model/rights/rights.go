// Package rights determines which special privileges a service asks for, and whether a node allows them.
//
// The leader checks this when it places a service. The node checks again before each start, against its own
// configuration, so a model cannot override it.
package rights

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Capabilities are the names of capabilities(7) without CAP_. The index of each is its number.
var Capabilities = []string{"CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP", "LINUX_IMMUTABLE",
	"NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW", "IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE",
	"SYS_PACCT", "SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD", "LEASE", "AUDIT_WRITE",
	"AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG", "WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE"}

// Capability normalizes a name such as "cap_net_raw", and reports whether the result is in Capabilities.
func Capability(written string) (name string, ok bool) {
	name = strings.TrimPrefix(strings.ToUpper(written), "CAP_")
	return name, slices.Contains(Capabilities, name)
}

// Mount is a file or directory of the node that the program of an image sees.
type Mount struct {
	From, At string
	ReadOnly bool
}

// ParseMount reads FROM:AT, FROM:AT:ro or FROM:AT:rw, as docker run --volume does. Both paths are absolute.
func ParseMount(text string) (m Mount, ok bool) {
	from, rest, _ := strings.Cut(text, ":")
	at, mode, _ := strings.Cut(rest, ":")
	m = Mount{path.Clean(from), path.Clean(at), mode == "ro"}
	return m, path.IsAbs(from) && path.IsAbs(at) && m.At != "/" && (mode == "" || mode == "ro" || mode == "rw") && !strings.ContainsAny(text, "\n\x00")
}

// Mounts returns the mounts of a process.
func Mounts(l state.Launch) (all []Mount) {
	for line := range strings.SplitSeq(l.Mounts, "\n") {
		if m, ok := ParseMount(line); ok {
			all = append(all, m)
		}
	}
	return all
}

// NodeOwners returns the mounted paths in which a container has the machine's user ids.
func NodeOwners(l state.Launch) []string {
	return strings.FieldsFunc(l.Container.NodeOwners, func(r rune) bool { return r == '\n' })
}

// Within reports whether the mounted path is one of dirs, or in one.
func (m Mount) Within(dirs ...string) bool { return IsWithin(m.From, dirs...) }

// Asked is what a service asks of its node. The zero value is what every service gets.
type Asked struct {
	Root         bool // a program that the model chooses runs as root
	Capabilities []string
	Mounts       []Mount
	Link         string   // where the agent makes a link to the service's files
	Owners       []string // paths in which a container acts with the machine's user ids, root's among them
	Devices      []string // paths on the node, without TunDevice
	HostNetwork  bool
	Privileged   bool // also for a container that only runs without a seccomp filter
}

// Of returns what an instance asks for.
func Of(s state.Spec) Asked {
	const root = "root"
	a := Asked{Root: s.User == root, Capabilities: strings.Fields(s.Launch.Capabilities), Mounts: Mounts(s.Launch), Owners: NodeOwners(s.Launch)}
	switch s.Type {
	case types.SystemdUnit, types.Dysnomia: // settings become a module's environment, so the model controls even an installed one
		a.Root = true
	case types.PostgreSQL: // psql runs the shell commands that it finds in a package's files
		a.Root = types.PostgreSQLUsername.In(s.Settings) == root
	case types.MySQL:
		programs := types.MySQLPrograms.In(s.Settings)
		a.Root = types.MySQLUsername.In(s.Settings) == root && programs != "" && (!IsWithin(programs, "/usr") || strings.Contains(programs, ":")) // it goes into a PATH
	case types.Volume:
		if s.HostPath != "" { // its snapshots read the path, and its restores write to it
			a.Mounts = []Mount{{From: s.HostPath}}
		}
	case types.Fileset:
		a.Link = types.FilesetTargetDir.In(s.Settings)
	case types.Package:
		a.Link = types.PackageTargetDir.In(s.Settings)
	}
	return a.withContainerRights(s.Launch.Container)
}

// Without returns the rights that are asked for in addition to those that a service has.
func (a Asked) Without(has Asked) Asked {
	if a.Link == has.Link {
		a.Link = ""
	}
	a.Root = a.Root && !has.Root
	a.Capabilities = without(a.Capabilities, has.Capabilities)
	a.Mounts = without(a.Mounts, has.Mounts)
	a.Owners = without(a.Owners, has.Owners)
	a.Devices = without(a.Devices, has.Devices)
	a.HostNetwork = a.HostNetwork && !has.HostNetwork
	a.Privileged = a.Privileged && !has.Privileged
	return a
}

// And returns what two services ask for together, without their links.
func (a Asked) And(b Asked) Asked {
	return Asked{Root: a.Root || b.Root, HostNetwork: a.HostNetwork || b.HostNetwork, Privileged: a.Privileged || b.Privileged,
		Capabilities: slices.Concat(a.Capabilities, b.Capabilities), Mounts: slices.Concat(a.Mounts, b.Mounts),
		Owners: slices.Concat(a.Owners, b.Owners), Devices: slices.Concat(a.Devices, b.Devices)}
}

func without[T comparable](all, except []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return slices.Contains(except, v) })
}

// Gains describes the capabilities and mounts for a plan; "" if there are none.
func (a Asked) Gains() string {
	var parts []string
	for _, c := range a.Capabilities {
		parts = append(parts, "has the capability "+c)
	}
	for _, m := range a.Mounts {
		verb := "may change "
		if m.ReadOnly {
			verb = "may read "
		}
		if slices.Contains(a.Owners, m.From) {
			m.From += " as any user of the machine (including root)"
		}
		parts = append(parts, verb+m.From)
	}
	return strings.Join(parts, " and ")
}

// Allowed is what the configuration of a node lets services have.
type Allowed struct {
	Root         bool     // implies Capabilities, Paths and Owners
	Capabilities []string // as Capability reads them
	Paths        []string // absolute directories, with all below them
	Owners       []string // the same, for mounts only, where containers may also have the machine's user ids
	Upstreams    []string // servers outside the systems to which the ingress may lead: see parseUpstreamPattern
	Devices      []string // device files, and directories with all devices in them
	HostNetwork  bool
	Privileged   bool
}

// LinkDirs are the places that the Filesystem Hierarchy Standard has for added programs and for served files. Every node allows links below them.
var LinkDirs = []string{"/opt", "/srv", "/var/www"}

// ownersPrefix marks Allowed.Owners in the attribute.
const ownersPrefix = "owners:"

// Announce writes what is allowed into the attributes of a node.
func (l Allowed) Announce(attributes map[string]string) {
	attributes[state.AttrRoot] = "no"
	if l.Root {
		attributes[state.AttrRoot] = "yes"
	}
	items := slices.Concat(l.Capabilities, l.Paths, l.encodeContainerPermissions())
	for _, dir := range l.Owners {
		items = append(items, ownersPrefix+dir)
	}
	for _, text := range l.Upstreams {
		items = append(items, upstreamPermissionPrefix+text)
	}
	attributes[state.AttrAllows] = cmp.Or(strings.Join(items, ","), state.None)
}

// Announced returns what the attributes of a node allow. Releases that announce nothing allow Root.
func Announced(attributes map[string]string) Allowed {
	l := Allowed{Root: attributes[state.AttrRoot] != "no"}
	for item := range strings.SplitSeq(attributes[state.AttrAllows], ",") {
		if path.IsAbs(item) {
			l.Paths = append(l.Paths, item)
		} else if dir, ok := strings.CutPrefix(item, ownersPrefix); ok {
			l.Owners = append(l.Owners, dir)
		} else if text, ok := strings.CutPrefix(item, upstreamPermissionPrefix); ok {
			l.Upstreams = append(l.Upstreams, text)
		} else if name, ok := strings.CutPrefix(item, devicePermissionPrefix); ok {
			l.Devices = append(l.Devices, name)
		} else if item == hostNetworkPermission {
			l.HostNetwork = true
		} else if item == privilegedPermission {
			l.Privileged = true
		} else if name, ok := Capability(item); ok {
			l.Capabilities = append(l.Capabilities, name)
		}
	}
	return l
}

// IsWithin reports whether a path is one of the directories, or in one.
func IsWithin(name string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return strings.HasPrefix(path.Clean(name)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
	})
}
