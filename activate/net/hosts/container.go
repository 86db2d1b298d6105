package hosts

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ForContainer returns a container's hosts file. Unlike ForImage, it puts the entries in own first, and omits the machine's loopback entries. The
// names of other containers lead to their own addresses, as far as self shares a network with them.
func (f *Files) ForContainer(system, own string, self routing.Endpoint) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reloadSourceFiles()
	return mergeContainerHosts(own, Compose(f.machine.text, f.directory.NamesFor(f.names, system, self), system, ServicesFirst))
}

func mergeContainerHosts(own, others string) string {
	var text strings.Builder
	taken := map[string]bool{}
	for _, line := range splitLines("127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n" + own) {
		_, names := parseHostsLine(strings.ToLower(line))
		for _, name := range names {
			taken[name] = true
		}
		text.WriteString(line)
	}
	for _, line := range splitLines(removeHostNames(others, taken)) {
		address, _ := parseHostsLine(line)
		if ip, err := netip.ParseAddr(address); err == nil && !ip.IsLoopback() {
			text.WriteString(line)
		}
	}
	return text.String()
}

// ContainerResolvConf returns a container's resolv.conf. It points to the node's proxy, tries a name as written before the search domains, and copies
// the machine's timeouts. The container's own name servers are listed only if it has no gateway, which would ask them.
func ContainerResolvConf(machine string, c state.Container) string {
	servers := []string{"127.0.0.11"}
	if c.HostNetwork && c.NameServers != "" {
		servers = strings.Fields(c.NameServers)
	}
	options := slices.Concat([]string{"ndots:0"}, strings.Fields(timeoutOptions(machine)))
	for option := range strings.FieldsSeq(c.ResolverOptions) {
		name, _, _ := strings.Cut(option, ":")
		options = append(slices.DeleteFunc(options, func(earlier string) bool { return strings.HasPrefix(earlier, name+":") }), option)
	}
	text := "nameserver " + strings.Join(servers, "\nnameserver ") + "\noptions " + strings.Join(options, " ") + "\n"
	if domains := cmp.Or(strings.ReplaceAll(c.SearchDomains, "\n", " "), SearchDomains(machine, "")); domains != "" && domains != "." {
		text += "search " + domains + "\n"
	}
	return text
}

func timeoutOptions(resolvConf string) string {
	var kept strings.Builder
	for line := range strings.Lines(resolvConf) {
		keyword, options := parseHostsLine(line)
		for _, option := range options {
			if name, _, _ := strings.Cut(option, ":"); keyword == "options" && (name == "timeout" || name == "attempts") {
				kept.WriteString(" " + option)
			}
		}
	}
	return kept.String()
}
