package visitors

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// addNATAddresses adds to each node's addresses the public ones at which that node answers its identifying HTTP request (beacon), as behind NAT. It
// probes only DNS records that the cluster manages, because a CDN's address would also lead to some node.
func addNATAddresses(ctx context.Context, s *state.State, host string, addresses []netip.Addr, machines map[string][]netip.Addr) map[string][]netip.Addr {
	all := maps.Collect(maps.All(machines))
	for _, address := range addresses {
		isKept := slices.Contains(s.DNSRecords.At(host).Live, address.String())
		isKnown := isNodeAddress(s, address) || s.Addresses.Has(address.String())
		if !isKept || isKnown || !address.IsGlobalUnicast() {
			continue
		}
		answer := httpGetBody(ctx, netip.AddrPortFrom(address, state.HTTPPort).String(), routing.ChallengePath+routing.NodeBeacon(s, "").Token)
		for id := range machines {
			if answer == routing.NodeBeacon(s, id).Answer {
				all[id] = append(slices.Clip(all[id]), address)
			}
		}
	}
	return all
}
