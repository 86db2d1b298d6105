package routing

import (
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// NodeTagBit is set in every SO_PRIORITY value that NodeTag returns, and is the highest bit of those values.
const NodeTagBit = 1 << 29

// NodeTag returns the SO_PRIORITY value that marks a connection to an instance as coming from a service on the given node. The kernel then reports
// that node's IP address to the instance as the client's address.
func NodeTag(id string) uint32 { return NodeTagBit | crc32.ChecksumIEEE([]byte(id))%NodeTagBit }

// OwnTag is the SO_PRIORITY of connections that the agent and proxy open to instances without a NodeTag. Like a NodeTag, it gives access to ports
// that admit only services. Setting it requires privileges.
const OwnTag = NodeTagBit

// addNodeIPAddresses fills Table.Hosts with the nodes' IP addresses. It omits loopback addresses, which servers may trust.
func (b *routingTableBuilder) addNodeIPAddresses() {
	if len(b.table.Routes) == 0 {
		return
	}
	b.table.Hosts = map[string][]netip.Addr{}
	add := func(id, host string) {
		if addresses := slices.DeleteFunc(slices.Clone(b.resolveHost(host)), func(a netip.Addr) bool { return !a.IsGlobalUnicast() }); len(addresses) > 0 {
			b.table.Hosts[id] = addresses
		}
	}
	add(b.local.Node, b.s.ListenHost(b.local.Node))
	for id := range b.table.Peers {
		add(id, b.s.Nodes.At(id).Host)
	}
}

// addPublicNodeAddresses records each node's public IP, because a node that also has a private IP uses the public one to reach public addresses.
func (b *routingTableBuilder) addPublicNodeAddresses() {
	for _, arrival := range b.s.Arrivals.All() {
		for _, text := range state.SortedKeys(arrival.Nodes) {
			address, err := netip.ParseAddr(text)
			id := arrival.Nodes[text]
			if p, isPeer := b.table.Peers[id]; err == nil && isPeer && !slices.Contains(p.Published, address) {
				p.Published = append(p.Published, address)
				b.table.Peers[id] = p
			}
		}
	}
}

// seesClientAddresses reports whether the kernel can show an instance the real addresses of proxied clients. An instance that cannot see them would
// treat all clients as local, so connections to its public addresses are not redirected.
func (b *routingTableBuilder) seesClientAddresses(r *state.Instance) bool {
	return b.s.Nodes.At(r.Node).Redirects() && r.Spec.Type != types.SystemdUnit
}
