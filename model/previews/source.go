package previews

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Claims are what a source has outside of itself. A copy is deployed from the same Compose file, and must take none of them.
type Claims struct {
	Hosts     []string
	Ports     []int    // the numbers that it publishes
	Networks  []string // those that it shares with other systems
	HostPaths []string // those to which it writes
}

// ClaimsOf returns the claims of a source's model.
func ClaimsOf(m *config.Model) (c Claims) {
	for _, in := range m.Ingresses {
		c.Hosts = append(c.Hosts, in.Hosts...)
	}
	for _, svc := range m.Services {
		for _, port := range svc.Ports {
			if port.Assign == state.PortFixed {
				c.Ports = append(c.Ports, port.Number)
			}
		}
		if svc.Network != nil {
			c.Networks = append(c.Networks, svc.Network.Shared...)
		}
		if svc.HostPath != "" {
			c.HostPaths = append(c.HostPaths, svc.HostPath)
		}
	}
	c.Networks = slices.Compact(slices.Sorted(slices.Values(c.Networks)))
	return c
}

// WhoMustNotSeeRawData returns a user or token that may deploy a system, and may have only anonymised copies of source. It returns "" if there is none.
func WhoMustNotSeeRawData(s *state.State, system, source string) string {
	for _, id := range slices.Concat(keysOf(s.People), keysOf(s.APITokens)) {
		if p, _ := s.Principal(id); p.May(system) && p.MayCopy(source) && !p.May(source) {
			return p.Name
		}
	}
	return ""
}

func keysOf[V any](table state.Table[V]) (keys []string) {
	for key := range table.Refs("") {
		keys = append(keys, key)
	}
	return keys
}

// HasAnonymiser reports whether a model names a command that anonymises its copies.
func HasAnonymiser(m *config.Model) bool {
	return slices.ContainsFunc(m.Services, func(svc *config.Service) bool { return len(svc.Anonymise) > 0 })
}
