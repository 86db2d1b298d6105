package oci

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Config describes one start of a container.
type Config struct {
	Runtime    string // a path from Installed; otherwise the first installed runtime is used
	Options    state.Container
	Hostname   string
	Argv, Env  []string
	Dir        string
	Umask      uint32
	Score      int // the minimum oom_score_adj
	UIDs, GIDs Mapping
	Groups     []uint32
	// User runs the program if the id mappings belong to another container. If it is nil, the mappings' main ids are used.
	User    *confine.User
	Devices []Device
	// UserNamespace and NetNamespace are paths of namespace files. Without NetNamespace, the container uses the node's network.
	UserNamespace, NetNamespace string
}

const (
	specVersion    = "1.0.2" // the newest OCI specification version that all supported runtimes know
	defaultShmSize = 64 << 20
	bindMountType  = "bind"
)

// Images are made for Docker, so containers get Docker's default restrictions.
var (
	defaultCapabilities = []string{"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
		"SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"}
	maskedPaths = []string{"/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/sched_debug",
		"/proc/scsi", "/proc/timer_list", "/proc/timer_stats", "/sys/devices/virtual/powercap", "/sys/firmware"}
	readOnlyPaths = []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"}
)

func nonEmptyLines(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == '\n' })
}

// buildRuntimeSpec returns the OCI runtime's configuration. more lists the mounts to add to the standard ones.
func (c Config) buildRuntimeSpec(root, cgroup string, more []specs.Mount) (s *specs.Spec, err error) {
	granted := grantedCapabilities(c.Options)
	s = &specs.Spec{
		Version: specVersion, Hostname: c.Hostname, Domainname: c.Options.Domainname, Mounts: c.mounts(more),
		Root: &specs.Root{Path: root, Readonly: c.Options.ReadOnly},
		Process: &specs.Process{
			Args: c.Argv, Env: c.Env, Cwd: c.Dir, Terminal: c.Options.TTY, NoNewPrivileges: c.Options.NoNewPrivileges,
			User:         specs.User{UID: c.containerUser().UID, GID: c.containerUser().GID, AdditionalGids: c.Groups, Umask: &c.Umask},
			Capabilities: &specs.LinuxCapabilities{Bounding: granted, Permitted: granted, Effective: granted}, // after execve only root keeps these capabilities
			Rlimits:      parseRlimits(c.Options.Ulimits, ownHardRlimit),
		},
		Linux: &specs.Linux{
			CgroupsPath: cgroup, UIDMappings: c.UIDs.toSpecIDMappings(), GIDMappings: c.GIDs.toSpecIDMappings(), Sysctl: c.sysctls(),
			MaskedPaths: maskedPaths, ReadonlyPaths: readOnlyPaths, Resources: c.deviceRules(),
			Namespaces: []specs.LinuxNamespace{{Type: specs.UserNamespace, Path: c.UserNamespace}, {Type: specs.MountNamespace},
				{Type: specs.PIDNamespace}, {Type: specs.UTSNamespace}, {Type: specs.IPCNamespace}, {Type: specs.CgroupNamespace}},
		},
	}
	if c.NetNamespace != "" {
		s.Linux.Namespaces = append(s.Linux.Namespaces, specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: c.NetNamespace})
	}
	if c.Options.Init {
		s.Process.Args = append([]string{initPath, "--"}, c.Argv...)
	}
	if c.Options.Privileged { // unmasking is safe, because the kernel does not let the root of a user namespace change the machine's settings
		s.Linux.MaskedPaths, s.Linux.ReadonlyPaths = nil, nil
	}
	if !c.Options.Privileged && !c.Options.NoSeccomp {
		s.Linux.Seccomp, err = seccomp.GetDefaultProfile(s)
	}
	return s, err
}

// containerUser returns the ids that the program has inside the container.
func (c Config) containerUser() confine.User {
	if c.User != nil {
		return *c.User
	}
	return confine.User{UID: c.UIDs.Main, GID: c.GIDs.Main}
}

func (m Mapping) toSpecIDMappings() (list []specs.LinuxIDMapping) {
	for _, e := range m.Extents(0) {
		list = append(list, specs.LinuxIDMapping{ContainerID: uint32(e.ContainerID), HostID: uint32(e.HostID), Size: uint32(e.Size)})
	}
	return list
}

// grantedCapabilities combines the lists as Docker does: a named capability overrides "ALL", and adding overrides dropping.
func grantedCapabilities(o state.Container) (granted []string) {
	add, drop := nonEmptyLines(o.Capabilities), nonEmptyLines(o.DropCapabilities)
	for _, name := range rights.Capabilities {
		usual := slices.Contains(add, state.AllCapabilities) || slices.Contains(defaultCapabilities, name) && !slices.Contains(drop, state.AllCapabilities)
		if o.Privileged || slices.Contains(add, name) || usual && !slices.Contains(drop, name) {
			granted = append(granted, "CAP_"+name)
		}
	}
	return granted
}

func (c Config) sysctls() map[string]string {
	all := map[string]string{}
	if c.NetNamespace != "" && c.Options.NetworkOf == "" { // a container that joins another's network keeps that network's sysctls
		all["net.ipv4.ip_unprivileged_port_start"] = "0"
		// The range begins at the main group, because the kernel compares the ids on the node, and there the main group has the lowest id.
		all["net.ipv4.ping_group_range"] = fmt.Sprintf("%d %d", c.GIDs.Main, IDs-1)
	}
	for _, line := range nonEmptyLines(c.Options.Sysctls) {
		name, value, _ := strings.Cut(line, "=")
		if all[name] = value; name == "net.ipv4.ping_group_range" {
			all[name] = c.GIDs.adaptPingGroupRange(value)
		}
	}
	return all
}

func kernelFSMount(kind, at string, options ...string) specs.Mount {
	for _, right := range []string{"suid", "exec", "dev"} {
		if !slices.Contains(options, right) {
			options = append(options, "no"+right)
		}
	}
	return specs.Mount{Type: kind, Source: kind, Destination: at, Options: options}
}

func bindMount(from, at string) specs.Mount {
	return specs.Mount{Type: bindMountType, Source: from, Destination: at, Options: []string{"rbind"}}
}

// mounts returns all mounts of the container, ordered so that a parent directory is mounted before the paths below it.
func (c Config) mounts(more []specs.Mount) []specs.Mount {
	all := []specs.Mount{
		kernelFSMount("proc", "/proc"),
		kernelFSMount("tmpfs", "/dev", "dev", "exec", "mode=755", "size=64m"),
		kernelFSMount("devpts", "/dev/pts", "dev", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"),
		kernelFSMount("tmpfs", "/dev/shm", "mode=1777", fmt.Sprint("size=", cmp.Or(c.Options.ShmSize, defaultShmSize))),
		kernelFSMount("mqueue", "/dev/mqueue"),
	}
	if c.NetNamespace != "" { // only the owner of a network namespace may mount sysfs
		all = append(all, kernelFSMount("sysfs", "/sys", "ro"))
	}
	for _, line := range nonEmptyLines(c.Options.Tmpfs) {
		at, options, _ := strings.Cut(line, ":")
		all = append(all, kernelFSMount("tmpfs", path.Clean(at), strings.FieldsFunc(options, func(r rune) bool { return r == ',' })...))
	}
	all = append(all, more...)
	slices.SortStableFunc(all, func(a, b specs.Mount) int {
		return strings.Count(a.Destination, "/") - strings.Count(b.Destination, "/")
	})
	return all
}

var rlimitsByName = map[string]int{"as": unix.RLIMIT_AS, "core": unix.RLIMIT_CORE, "cpu": unix.RLIMIT_CPU, "data": unix.RLIMIT_DATA,
	"fsize": unix.RLIMIT_FSIZE, "locks": unix.RLIMIT_LOCKS, "memlock": unix.RLIMIT_MEMLOCK, "msgqueue": unix.RLIMIT_MSGQUEUE,
	"nice": unix.RLIMIT_NICE, "nofile": unix.RLIMIT_NOFILE, "nproc": unix.RLIMIT_NPROC, "rss": unix.RLIMIT_RSS, "rtprio": unix.RLIMIT_RTPRIO,
	"rttime": unix.RLIMIT_RTTIME, "sigpending": unix.RLIMIT_SIGPENDING, "stack": unix.RLIMIT_STACK}

func ownHardRlimit(name string) uint64 {
	var l unix.Rlimit
	_ = unix.Getrlimit(rlimitsByName[name], &l)
	return l.Max
}

// defaultOpenFiles is far below some distributions' limit of a billion, because programs close every possible descriptor, or size tables by it.
const defaultOpenFiles = "nofile 1048576 1048576"

// parseRlimits parses a service's ulimits, and caps them at this process's own, because a higher limit would be a privilege on the node.
func parseRlimits(ulimits string, most func(name string) uint64) (list []specs.POSIXRlimit) {
	seen := map[string]bool{}
	for _, line := range append(nonEmptyLines(ulimits), defaultOpenFiles) {
		var name string
		var soft, hard int64
		if _, err := fmt.Sscan(line, &name, &soft, &hard); err == nil && !seen[name] {
			seen[name] = true
			list = append(list, specs.POSIXRlimit{Type: "RLIMIT_" + strings.ToUpper(name), Soft: min(uint64(soft), most(name)), Hard: min(uint64(hard), most(name))})
		}
	}
	return list
}

// adaptPingGroupRange adapts a value of net.ipv4.ping_group_range to a mapping of groups. The kernel refuses an end that is not mapped, and
// compares the node's ids. The main group has the lowest of those, so a range that contains it must begin with it. Such a range
// then also admits the groups below its written start.
func (m Mapping) adaptPingGroupRange(written string) string {
	var first, last uint32
	if _, err := fmt.Sscan(written, &first, &last); err != nil {
		return written // the kernel will reject the invalid value
	}
	if last = min(last, IDs-1); first <= m.Main && m.Main <= last {
		first = m.Main
	}
	return fmt.Sprintf("%d %d", first, last)
}
