// Package hosts makes the files in which services look up each other's names. See DESIGN.md.
package hosts

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// Precedence says who gets a name that both the machine and a service have.
type Precedence int

// A process was set up for its machine, and an image for a network of containers.
const (
	MachineFirst Precedence = iota
	ServicesFirst
)

// Compose returns the hosts file of a system. A name is either the machine's or a service's, because resolvers return all matches.
func Compose(machine string, names []routing.Name, system string, first Precedence) string {
	taken, given := map[string]bool{}, map[string]bool{}
	if first == MachineFirst {
		for line := range strings.Lines(strings.ToLower(machine)) {
			_, called := entry(line)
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
		for pair := range slices.Chunk(called, 2) { // musl reads 512 bytes of a line
			fmt.Fprintf(&ours, "%s %s\n", n.Address, strings.Join(pair, " "))
		}
	}
	return without(machine, given) + ours.String()
}

// entry splits a line of a hosts file.
func entry(line string) (address string, names []string) {
	line, _, _ = strings.Cut(line, "#")
	if fields := strings.Fields(line); len(fields) > 0 {
		return fields[0], fields[1:]
	}
	return "", nil
}

func without(text string, names map[string]bool) string {
	var rest strings.Builder
	for _, line := range lines(text) {
		address, all := entry(line)
		switch kept := slices.DeleteFunc(all, func(name string) bool { return names[strings.ToLower(name)] }); {
		case len(kept) == len(all):
			rest.WriteString(line)
		case len(kept) > 0:
			fmt.Fprintf(&rest, "%s %s\n", address, strings.Join(kept, " "))
		}
	}
	return rest.String()
}

// lines splits a text into lines that all end in a newline.
func lines(text string) []string {
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return slices.Collect(strings.Lines(text))
}

// Merge applies the change from base to next to a copy of base that a program may have edited.
func Merge(base, edited, next string) string {
	if edited == base {
		return next
	}
	inBase, inEdited, inNext := lineSet(base), lineSet(edited), lineSet(next)
	kept := slices.DeleteFunc(lines(edited), func(line string) bool { return inBase[line] && !inNext[line] })
	added := slices.DeleteFunc(lines(next), func(line string) bool { return inBase[line] || inEdited[line] })
	return strings.Join(append(kept, added...), "")
}

func lineSet(text string) map[string]bool {
	set := map[string]bool{}
	for _, line := range lines(text) {
		set[line] = true
	}
	return set
}

// FilesFirst returns an nsswitch.conf that has the hosts file read before DNS or systemd-resolved, which may end the search.
// Without a line for hosts, older versions of glibc and Go ask DNS first.
func FilesFirst(nsswitch string) string {
	all := lines(nsswitch)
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
		if keyword, values := entry(line); keyword == "search" || keyword == "domain" {
			domains = strings.Join(values, " ")
		}
	}
	return domains
}
