package routing

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// The containers of a system that is a copy of another are internal, share no network with other systems, and are apart from all their ports.

// Copies has what a node needs, beside Table.Internal, to confine the copies of systems.
type Copies struct {
	Systems []string `json:"systems,omitempty"` // sorted
	// Outgoing has the full names of those containers in Table.Internal that may reach the internet. The fields below are empty if there are none.
	Outgoing []string `json:"outgoing,omitempty"`
	// Addresses are those of the cluster's machines, sorted.
	Addresses []netip.Addr `json:"addresses,omitempty"`
	// Hosts are the sorted names and wildcards that the cluster publishes. They may lead back to it through the addresses of a CDN or a load balancer.
	Hosts []string `json:"hosts,omitempty"`
}

// Has reports whether a system is a copy.
func (c Copies) Has(system string) bool {
	_, has := slices.BinarySearch(c.Systems, system)
	return has
}

// privateRanges do not belong to the internet, although netip calls them global and not private.
var privateRanges = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("198.18.0.0/15"),
	netip.MustParsePrefix("240.0.0.0/4")}

// IsOutside reports whether an address is on the internet, and none of the cluster's.
func (c Copies) IsOutside(address netip.Addr) bool {
	address = address.Unmap()
	isPrivate := address.IsPrivate() || slices.ContainsFunc(privateRanges, func(p netip.Prefix) bool { return p.Contains(address) })
	return address.IsGlobalUnicast() && !isPrivate && !slices.Contains(c.Addresses, address)
}

// Hides reports whether a host name in lower case must not resolve for the services of a system.
func (c Copies) Hides(system, host string) bool {
	_, isNamed := slices.BinarySearch(c.Hosts, host)
	_, isCovered := slices.BinarySearch(c.Hosts, state.Wildcard(host))
	return c.Has(system) && (isNamed || isCovered)
}

// collectCopies lists the copies, and the networks that belong to them.
func (b *routingTableBuilder) collectCopies(services []serviceInstances) {
	b.networksOfCopies, b.containersOfCopies = map[string]bool{}, map[string][]string{}
	for system := range b.s.Previews.Refs("") {
		if b.s.IsCopy(system) {
			b.table.Copies.Systems = addToSortedSet(b.table.Copies.Systems, system)
		}
	}
	for _, v := range services {
		if !b.table.Copies.Has(v.system) {
			continue
		}
		for _, r := range v.instances {
			for _, network := range b.networksOf(r) {
				b.networksOfCopies[network] = true
			}
		}
	}
}

// networksOf returns a container's networks, without those that would join a copy to another system.
func (b *routingTableBuilder) networksOf(r *state.Instance) []string {
	if b.table.Copies.Has(r.System) {
		return slices.DeleteFunc(r.ClusterNetworks(), func(network string) bool { return !strings.HasPrefix(network, r.System+"_") })
	}
	return slices.DeleteFunc(r.ClusterNetworks(), func(network string) bool { return b.networksOfCopies[network] })
}

// containersOfOtherCopies returns the full names of this node's containers that belong to a copy other than the given system.
func (b *routingTableBuilder) containersOfOtherCopies(system string) (names []string) {
	for _, other := range b.table.Copies.Systems {
		if other != system {
			names = append(names, b.containersOfCopies[other]...)
		}
	}
	return names
}

// addLimitsOfOutgoing lists what the copies must not reach through the internet.
func (b *routingTableBuilder) addLimitsOfOutgoing() {
	c := &b.table.Copies
	if len(c.Outgoing) == 0 {
		return
	}
	machines := state.SortedKeys(maps.Collect(b.s.Addresses.All()))
	for id, n := range b.s.Nodes.Refs("") {
		if b.s.IsMember(id) {
			machines = append(machines, n.Host, b.s.ListenHost(id))
		}
	}
	for _, arrival := range b.s.Arrivals.All() {
		machines = slices.AppendSeq(machines, maps.Keys(arrival.Nodes))
	}
	for _, host := range machines {
		c.Addresses = append(c.Addresses, b.resolveHost(host)...)
	}
	for _, sys := range b.s.Systems.Refs("") {
		for _, in := range sys.AllIngresses() {
			c.Hosts = append(c.Hosts, in.Hosts...)
		}
	}
	slices.SortFunc(c.Addresses, netip.Addr.Compare)
	slices.Sort(c.Hosts)
	c.Addresses, c.Hosts = slices.Compact(c.Addresses), slices.Compact(c.Hosts)
}
