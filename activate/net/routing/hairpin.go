package routing

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// AllNames returns the names for the hosts files and the DNS resolver: service names, and public host names that resolve locally (hairpins).
func (t Table) AllNames() []Name { return slices.Concat(t.Names, t.Hairpins) }

// addLocalNamesForPublicHosts makes a system's public host names resolve directly to a node. Only that system sees them, because it can claim any host name.
func (b *routingTableBuilder) addLocalNamesForPublicHosts() {
	for system, sys := range b.s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			hosts := slices.DeleteFunc(slices.Clone(in.Hosts), func(host string) bool { return !b.shouldResolveHostLocally(in, host) })
			if len(hosts) == 0 {
				continue
			}
			if address, ok := b.nearestIngressAddress(system, in); ok {
				for _, host := range hosts {
					b.table.Hairpins = append(b.table.Hairpins, Name{Address: address, System: system, Short: []string{host}})
				}
			}
		}
	}
}

func (b *routingTableBuilder) shouldResolveHostLocally(in state.Ingress, host string) bool {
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

// nearestIngressAddress returns an IPv4 address at which the ingress listens on ports 80 and 443, preferring this node's own.
func (b *routingTableBuilder) nearestIngressAddress(system string, in state.Ingress) (netip.Addr, bool) {
	var own, others []netip.Addr
	for id, n := range b.s.Nodes.Refs("") {
		report := b.s.Entrances.At(id)
		hindered := slices.ContainsFunc(report.Obstacles, func(o state.Obstacle) bool { return o.Host == "" })
		switch {
		case !b.s.IsMember(id) || !n.Serves(system, in) || hindered:
		case id != b.local.Node:
			if !n.Down && cmp.Or(report.HTTPPort, state.HTTPPort) == state.HTTPPort {
				others = append(others, b.resolveHost(n.Host)...)
			}
		case b.local.OtherPorts:
		case b.local.Ingress.IsValid() && !b.local.Ingress.IsUnspecified():
			own = []netip.Addr{b.local.Ingress}
		default:
			own = b.resolveHost(b.s.ListenHost(id))
		}
	}
	for _, a := range slices.Concat(own, others) {
		if a.Is4() && a.IsGlobalUnicast() { // containers cannot reach loopback or IPv6 addresses
			return a, true
		}
	}
	return netip.Addr{}, false
}
