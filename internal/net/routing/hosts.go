package routing

import (
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// NodeTagBit is set in every NodeTag, and is its highest bit.
const NodeTagBit = 1 << 29

// NodeTag returns the SO_PRIORITY value that marks a connection to an instance as coming from a service on the given node. The kernel then shows the
// instance that node's IP address as the client address.
func NodeTag(id string) uint32 { return NodeTagBit | crc32.ChecksumIEEE([]byte(id))%NodeTagBit }

// OwnTag is the SO_PRIORITY of all other connections from the agent and the proxy to instances. Like a NodeTag, it gives access to ports that admit
// only services. Setting it requires privileges.
const OwnTag = NodeTagBit

// addHosts fills Table.Hosts with the nodes' IP addresses. It omits loopback addresses, which servers may trust.
func (b *tableBuilder) addHosts() {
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

// addPublished fills Peer.Published, because a node with a private and a public IP address uses the public one when it connects to a public address.
func (b *tableBuilder) addPublished() {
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
// take all clients for local, so its public addresses are not redirected.
func (b *tableBuilder) seesClientAddresses(r *state.Instance) bool {
	return b.s.Nodes.At(r.Node).Redirects() && r.Spec.Type != types.SystemdUnit
}
