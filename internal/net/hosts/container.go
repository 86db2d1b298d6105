package hosts

import (
	"net/netip"
	"strings"
)

// ForContainer is like ForImage. The entries in own come first, and the machine's loopback addresses are left out.
func (f *Files) ForContainer(system, own string) string { return forContainer(own, f.ForImage(system)) }

func forContainer(own, others string) string {
	var text strings.Builder
	taken := map[string]bool{}
	for _, line := range lines("127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n" + own) {
		_, names := entry(strings.ToLower(line))
		for _, name := range names {
			taken[name] = true
		}
		text.WriteString(line)
	}
	for _, line := range lines(without(others, taken)) {
		address, _ := entry(line)
		if ip, err := netip.ParseAddr(address); err == nil && !ip.IsLoopback() {
			text.WriteString(line)
		}
	}
	return text.String()
}

// ContainerResolvConf has a container ask the node's proxy, and try a name as it is before the machine's search domains.
// It waits for an answer as long as the machine does.
func ContainerResolvConf(machine string) string {
	text := "nameserver 127.0.0.11\noptions ndots:0" + patience(machine) + "\n"
	if domains := SearchDomains(machine, ""); domains != "" {
		text += "search " + domains + "\n"
	}
	return text
}

// patience returns the options of a resolv.conf that say how long to wait, each after a space.
func patience(resolvConf string) string {
	var kept strings.Builder
	for line := range strings.Lines(resolvConf) {
		keyword, options := entry(line)
		for _, option := range options {
			if name, _, _ := strings.Cut(option, ":"); keyword == "options" && (name == "timeout" || name == "attempts") {
				kept.WriteString(" " + option)
			}
		}
	}
	return kept.String()
}
