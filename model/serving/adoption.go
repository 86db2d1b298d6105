package serving

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file checks that a host name stays reachable when the cluster replaces DNS records that it did not create (foreign records).

// Irreplaceable returns the values of foreign DNS records for which the cluster has no public address of the same IP family.
func (k Kept) Irreplaceable(s *state.State, foreign []string) []string {
	public := slices.DeleteFunc(slices.Collect(maps.Keys(k.Eligible(s))), IsPrivate)
	return slices.DeleteFunc(slices.Clone(foreign), func(value string) bool {
		return IsPrivate(value) || slices.ContainsFunc(public, func(ip string) bool { return IsAlias(value) || isSameFamily(ip, value) })
	})
}

// Unstated returns the first foreign address that actually reaches a cluster node, for example through NAT, and that node's id. Both are "" if there
// is none.
func (k Kept) Unstated(s *state.State, foreign []string) (address, node string) {
	for _, value := range foreign {
		if node := s.Arrivals.At(k.Host).Nodes[value]; s.IsMember(node) && !s.Addresses.Has(value) && len(k.Ingress.Floating) == 0 {
			return value, node
		}
	}
	return "", ""
}

func isSameFamily(a, b string) bool {
	x, _ := netip.ParseAddr(a)
	y, _ := netip.ParseAddr(b)
	return x.BitLen() == y.BitLen()
}
