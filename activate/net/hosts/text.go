// Package hosts generates the /etc/hosts files through which services resolve each other's names. See DESIGN.md.
package hosts

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// Precedence says which entry wins if the machine's hosts file and a service have the same name.
type Precedence int

// Plain processes prefer the machine's hosts entries, for which they were configured. Container images prefer the service names.
const (
	MachineFirst Precedence = iota
	ServicesFirst
)

// Compose merges the machine's hosts file with a system's service names. Each name keeps only one meaning, because resolvers return all matches.
func Compose(machine string, names []routing.Name, system string, first Precedence) string {
	taken, given := map[string]bool{}, map[string]bool{}
	if first == MachineFirst {
		for line := range strings.Lines(strings.ToLower(machine)) {
			_, called := parseHostsLine(line)
			for _, name := range called {
				taken[name] = true
			}
		}
	}
	var ours strings.Builder
	for _, n := range names {
		called := slices.DeleteFunc(n.In(system), func(name string) bool { return taken[name] || given[name] })
		for _, name := range called {
			given[name] = true
		}
		for pair := range slices.Chunk(called, 2) { // two names per line, because musl reads only 512 bytes of a line
			fmt.Fprintf(&ours, "%s %s\n", n.Address, strings.Join(pair, " "))
		}
	}
	return removeHostNames(machine, given) + ours.String()
}

func parseHostsLine(line string) (address string, names []string) {
	line, _, _ = strings.Cut(line, "#")
	if fields := strings.Fields(line); len(fields) > 0 {
		return fields[0], fields[1:]
	}
	return "", nil
}

func removeHostNames(text string, names map[string]bool) string {
	var rest strings.Builder
	for _, line := range splitLines(text) {
		address, all := parseHostsLine(line)
		switch kept := slices.DeleteFunc(all, func(name string) bool { return names[strings.ToLower(name)] }); {
		case len(kept) == len(all):
			rest.WriteString(line)
		case len(kept) > 0:
			fmt.Fprintf(&rest, "%s %s\n", address, strings.Join(kept, " "))
		}
	}
	return rest.String()
}

// splitLines splits text into lines that all end in a newline.
func splitLines(text string) []string {
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return slices.Collect(strings.Lines(text))
}

// Merge does a three-way merge of hosts files: it applies the difference between base and next to edited, a copy that a program may have changed.
func Merge(base, edited, next string) string {
	if edited == base {
		return next
	}
	inBase, inEdited, inNext := lineSet(base), lineSet(edited), lineSet(next)
	kept := slices.DeleteFunc(splitLines(edited), func(line string) bool { return inBase[line] && !inNext[line] })
	added := slices.DeleteFunc(splitLines(next), func(line string) bool { return inBase[line] || inEdited[line] })
	return strings.Join(append(kept, added...), "")
}

func lineSet(text string) map[string]bool {
	set := map[string]bool{}
	for _, line := range splitLines(text) {
		set[line] = true
	}
	return set
}

// FilesFirst rewrites an nsswitch.conf so that the hosts file is consulted before DNS or systemd-resolved, which may end the search. It adds a
// missing hosts line, because older glibc and Go then ask DNS first.
func FilesFirst(nsswitch string) string {
	all := splitLines(nsswitch)
	for i, line := range all {
		line, _, _ = strings.Cut(line, "#")
		database, list, _ := strings.Cut(line, ":")
		if strings.TrimSpace(database) != "hosts" {
			continue
		}
		sources := strings.Fields(list)
		if at := slices.Index(sources, "files"); at >= 0 && !slices.Contains(sources[:at], "dns") && !slices.Contains(sources[:at], "resolve") {
			return nsswitch
		}
		all[i] = "hosts: files " + strings.Join(sources, " ") + "\n"
		return strings.Join(all, "")
	}
	return strings.Join(all, "") + "hosts: files dns\n"
}

// SearchDomains returns the domains that glibc tries for a short name, as a value for LOCALDOMAIN.
func SearchDomains(resolvConf, hostname string) string {
	_, domains, _ := strings.Cut(hostname, ".")
	for line := range strings.Lines(resolvConf) {
		if keyword, values := parseHostsLine(line); keyword == "search" || keyword == "domain" {
			domains = strings.Join(values, " ")
		}
	}
	return domains
}
