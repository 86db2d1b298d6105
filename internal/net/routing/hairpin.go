package routing

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// AllNames returns what the hosts files and the resolver know.
func (t Table) AllNames() []Name { return slices.Concat(t.Names, t.Hairpins) }

// addHairpins gives a host only to its own system. A model can claim any host, so others must not go by that.
func (b *builder) addHairpins() {
	for system, sys := range b.s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			hosts := slices.DeleteFunc(slices.Clone(in.Hosts), func(host string) bool { return !b.needsHairpin(in, host) })
			if len(hosts) == 0 {
				continue
			}
			if address, ok := b.nearestEntrance(system, in); ok {
				for _, host := range hosts {
					b.table.Hairpins = append(b.table.Hairpins, Name{Address: address, System: system, Short: []string{host}})
				}
			}
		}
	}
}

func (b *builder) needsHairpin(in state.Ingress, host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || strings.HasPrefix(host, "*") {
		return false
	}
	if in.Hairpin != state.HairpinAuto {
		return in.Hairpin == state.HairpinOn
	}
	arrival := b.s.Arrivals.At(host)
	for address, node := range arrival.Nodes {
		if b.s.Nodes.At(node).Host == address {
			return false
		}
	}
	return !arrival.IsZero() && len(in.TrustedProxies) == 0
}

// nearestEntrance returns an IPv4 address at which an ingress answers on the usual ports: this node's, or else another's.
func (b *builder) nearestEntrance(system string, in state.Ingress) (netip.Addr, bool) {
	var own, others []netip.Addr
	for id, n := range b.s.Nodes.Refs("") {
		report := b.s.Entrances.At(id)
		hindered := slices.ContainsFunc(report.Obstacles, func(o state.Obstacle) bool { return o.Host == "" })
		switch {
		case !b.s.IsMember(id) || !n.Serves(system, in) || hindered:
		case id != b.local.Node:
			if !n.Down && cmp.Or(report.HTTPPort, state.HTTPPort) == state.HTTPPort {
				others = append(others, b.addresses(n.Host)...)
			}
		case b.local.OtherPorts:
		case b.local.Ingress.IsValid() && !b.local.Ingress.IsUnspecified():
			own = []netip.Addr{b.local.Ingress}
		default:
			own = b.addresses(b.s.ListenHost(id))
		}
	}
	for _, a := range slices.Concat(own, others) {
		if a.Is4() && a.IsGlobalUnicast() { // containers reach no others
			return a, true
		}
	}
	return netip.Addr{}, false
}
