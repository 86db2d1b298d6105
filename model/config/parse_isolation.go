package config

import (
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Values of the attribute isolation.
const (
	isolationProcess   = "process"
	isolationContainer = "container"
)

const (
	maxContainerHostnameLength = 64
	maxAccountNameLength       = 256
)

var (
	containerOnlyAttributes = []string{"hostname", "extra_hosts", "init", "read_only", "tty", "tmpfs", "shm_size", "memory_limit", "cores_limit", "sysctls", "ulimits", "groups", "drop_capabilities", "no_new_privileges", "path_owners", "local_time", "create_paths",
		"devices", "privileged", "seccomp", "host_network", "network_of", "subnets", "domainname", "dns", "dns_search", "dns_options", "ipv6"}
	ulimitNames  = []string{"as", "core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nice", "nofile", "nproc", "rss", "rtprio", "rttime", "sigpending", "stack"}
	tmpfsOptions = []string{"size", "mode", "uid", "gid", "nr_inodes", "ro", "rw", "exec", "noexec", "suid", "nosuid", "dev", "nodev", "noatime", "relatime", "strictatime"}
	// namespacedSysctlPrefixes lists the sysctls that the kernel keeps per namespace, and that a container may therefore set.
	namespacedSysctlPrefixes = []string{"net.", "fs.mqueue.", "kernel.msg", "kernel.sem", "kernel.shm"}
)

// IsContainer reports whether the service has isolation = "container".
func (s *Service) IsContainer() bool { return s.Run != nil && s.Run.Launch.Container.Enabled }

func (r *reader) readIsolation(d *serviceDecl, a *attribute) {
	d.isContainer = r.oneOf(a, []string{isolationProcess, isolationContainer}, "", "isolation cannot be %q") == isolationContainer
	if d.isContainer && !d.HasImage() && !d.badType {
		r.rep.fail(a.nameAt, imageHint, "service %q needs an image to be a container", d.Name)
	}
}

// applyContainerIsolation applies and checks the container isolation of an image service, after all its blocks have been read.
func (r *reader) applyContainerIsolation(d *serviceDecl) {
	d.Run.Launch.Container.Enabled = d.isContainer
	for _, port := range d.Ports {
		if d.isContainer && port.Handed {
			r.rep.fail(port.Range, "Let the program open its own listening socket, and give its port number: to = 80.", "a container cannot inherit the socket of port %q", port.Name)
		}
	}
}

func (r *reader) readContainerSettings(d *serviceDecl, c content) {
	if !d.isContainer {
		for _, name := range containerOnlyAttributes {
			if a := c.has(name); a != nil {
				r.rep.fail(a.nameAt, `Add isolation = "container" to the service.`, "%s is only for containers", name)
			}
		}
		return
	}
	if a := c.has("tmp"); a != nil {
		r.rep.fail(a.nameAt, `Remove tmp. For a /tmp in memory, write tmpfs = ["/tmp"].`, "a container always has its own /tmp")
	}
	d.Run.Launch.Container = state.Container{
		User:             r.readContainerUser(c.has("user")),
		Groups:           r.readListAsLines(c.has("groups"), r.readUserOrGroup),
		Hostname:         r.readContainerHostname(c.has("hostname")),
		ExtraHosts:       r.readListAsLines(c.has("extra_hosts"), r.readExtraHost),
		Subnets:          r.readListAsLines(c.has("subnets"), r.readSubnet),
		Domainname:       r.readContainerHostname(c.has("domainname")),
		NameServers:      r.readListInOrder(c.has("dns"), r.readNameServerAddress),
		SearchDomains:    r.readListInOrder(c.has("dns_search"), r.readResolverWord),
		ResolverOptions:  r.readListInOrder(c.has("dns_options"), r.readResolverWord),
		IPv6:             r.boolOf(c.has("ipv6"), false),
		Init:             r.boolOf(c.has("init"), false),
		ReadOnly:         r.boolOf(c.has("read_only"), false),
		TTY:              r.boolOf(c.has("tty"), false),
		Tmpfs:            r.readListAsLines(c.has("tmpfs"), r.readTmpfsMount),
		ShmSize:          r.memory(c.has("shm_size")),
		MemoryLimit:      r.memory(c.has("memory_limit")),
		CoresLimit:       r.readMillicores(c.has("cores_limit")),
		Sysctls:          sortedLines(r.pairsOf(c.has("sysctls")), r.readSysctl),
		Ulimits:          sortedLines(r.pairsOf(c.has("ulimits")), r.readUlimit),
		Capabilities:     r.readListAsLines(c.has("capabilities"), r.readCapabilityOrAll),
		DropCapabilities: r.readListAsLines(c.has("drop_capabilities"), r.readCapabilityOrAll),
		NoNewPrivileges:  r.boolOf(c.has("no_new_privileges"), false),
	}
}

// attributeUnlessContainer returns a, or nil for a container, whose attributes user and capabilities are read by readContainerSettings.
func (d *serviceDecl) attributeUnlessContainer(a *attribute) *attribute {
	if d.isContainer {
		return nil
	}
	return a
}

func (r *reader) readListAsLines(a *attribute, read func(located) string) string {
	return sortedLines(r.stringsOf(a, nil), read)
}

func (r *reader) readListInOrder(a *attribute, read func(located) string) string {
	var lines []string
	for _, item := range r.stringsOf(a, nil) {
		lines = append(lines, read(item))
	}
	return strings.Join(lines, "\n")
}

func (r *reader) readNameServerAddress(x located) string {
	address, err := netip.ParseAddr(x.text)
	if err != nil || address.Zone() != "" {
		r.rep.fail(x.at, "Write the IP address of the name server, without a port.", "%.80q cannot be a name server", x.text)
	}
	return address.Unmap().String()
}

func (r *reader) readResolverWord(x located) string {
	if len(x.text) > maxDNSNameLength || !isDottedName(strings.Replace(x.text, ":", "", 1)) {
		r.rep.fail(x.at, `Write one domain or option in each entry, such as "example.org" or "ndots:2".`, "%.80q is neither a domain nor an option of the resolver", x.text)
	}
	return x.text
}

// sortedLines formats items as a newline-separated list for state.Container. Sorting ensures that reordering the model restarts nothing.
func sortedLines[T any](items []T, read func(T) string) string {
	lines := make([]string, len(items))
	for i, item := range items {
		lines[i] = read(item)
	}
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n")
}

func (r *reader) readContainerUser(a *attribute) string {
	user, ok := r.stringOf(a, "1000:1000")
	if ok {
		for _, part := range strings.SplitN(user, ":", 2) {
			r.readUserOrGroup(located{part, a.expr.Range()})
		}
	}
	return user
}

func (r *reader) readUserOrGroup(x located) string {
	_, err := strconv.ParseUint(x.text, 10, 16)
	badNumber := err != nil && strings.Trim(x.text, "-0123456789") == ""
	if badNumber || len(x.text) > maxAccountNameLength || strings.ContainsAny(x.text, ":/ ") || strings.ContainsFunc(x.text, unicode.IsControl) {
		r.rep.fail(x.at, "Write the name of a user or group that exists in the image, or a number from 0 to 65535.", "%.80q cannot be a user or a group of a container", x.text)
	}
	return x.text
}

func (r *reader) readContainerHostname(a *attribute) string {
	name, ok := r.stringOf(a, "queue")
	if ok && (len(name) > maxContainerHostnameLength || !isDottedName(name)) {
		r.rep.fail(a.expr.Range(), "Use 1 to 64 letters, digits, dots, hyphens and underscores.", "%.80q cannot be a hostname", name)
	}
	return name
}

func (r *reader) readMillicores(a *attribute) int64 {
	const least, most = quantity.Milli / 100, 10_000 * quantity.Milli
	v, ok := r.value(a)
	if !ok {
		return 0
	}
	text, ok := item{value: v, at: a.expr.Range()}.text(r.rep)
	n, err := quantity.Parse(text)
	if ok && (err != nil || n < least || n > most) {
		r.rep.fail(a.expr.Range(), "Write a number from 0.01 to 10000.", "%.80q is not a valid number of cores", text)
	}
	return n
}

func isDottedName(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(c rune) bool {
		return c > unicode.MaxASCII || !unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune(".-_", c)
	})
}

func (r *reader) readTmpfsMount(x located) string {
	at, options, _ := strings.Cut(x.text, ":")
	if !path.IsAbs(at) || path.Clean(at) == "/" || strings.ContainsFunc(x.text, unicode.IsControl) {
		r.rep.fail(x.at, `Write a directory, with or without mount options: "/run", "/tmp:size=64m".`, "%.80q cannot be a tmpfs", x.text)
	}
	for option := range strings.SplitSeq(options, ",") {
		if name, _, _ := strings.Cut(option, "="); options != "" && !slices.Contains(tmpfsOptions, name) {
			r.rep.fail(x.at, suggest.WayOut(name, tmpfsOptions, ""), "a tmpfs has no option %.80q", name)
		}
	}
	return x.text
}

func (r *reader) readSysctl(x pair) string {
	name := x.key.text
	if !isDottedName(name) || !slices.ContainsFunc(namespacedSysctlPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
		r.rep.fail(x.key.at, "Set this sysctl on the nodes instead. A container can set only "+strings.Join(namespacedSysctlPrefixes, "*, ")+"*.", "a container cannot set the sysctl %.80q", name)
	}
	if x.value.text == "" || strings.ContainsAny(x.value.text, "\n\x00") {
		r.rep.fail(x.value.at, `Write the value on one line, as in "1024".`, "the sysctl %.80q cannot be %.80q", name, x.value.text)
	}
	return name + "=" + x.value.text
}

func (r *reader) readUlimit(x pair) string {
	if !slices.Contains(ulimitNames, x.key.text) {
		r.rep.fail(x.key.at, suggest.WayOut(x.key.text, ulimitNames, ""), "there is no ulimit %.80q", x.key.text)
	}
	both := strings.SplitN(x.value.text, ":", 2)
	soft, badSoft := strconv.ParseInt(both[0], 10, 64)
	hard, badHard := strconv.ParseInt(both[len(both)-1], 10, 64)
	if badSoft != nil || badHard != nil || min(soft, hard) < -1 || uint64(soft) > uint64(hard) {
		r.rep.fail(x.value.at, `Write a number, or "SOFT:HARD" with the lower limit first. -1 means unlimited.`, "the ulimit %.80q cannot be %.80q", x.key.text, x.value.text)
	}
	return fmt.Sprintf("%s %d %d", x.key.text, soft, hard)
}

func (r *reader) readCapabilityOrAll(x located) string {
	name, ok := rights.Capability(x.text)
	if !ok && name != state.AllCapabilities {
		r.rep.fail(x.at, suggest.WayOut(name, rights.Capabilities, ""), "there is no capability %q", x.text)
	}
	return name
}
