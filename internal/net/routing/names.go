package routing

import (
	"slices"
	"strings"
)

// loopbackNames always mean the local machine, even if a service has the same name.
var loopbackNames = []string{"localhost", "localhost.localdomain", "ip6-localhost", "ip6-loopback"}

// In returns the names under which the services of system can resolve this address, in lower case and with the full name first.
func (n Name) In(system string) []string {
	const maxLength = 253
	names := []string{strings.ToLower(n.Full)}
	short := n.Abroad[system]
	if n.System == system {
		short = n.Short
	}
	for _, name := range short {
		names = append(names, strings.ToLower(name))
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return name == "" || len(name) > maxLength || slices.Contains(loopbackNames, name) ||
			strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != ""
	})
}
