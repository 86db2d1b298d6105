package routing

import (
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// NodeTagBit is the highest bit of every NodeTag.
const NodeTagBit = 1 << 29

// NodeTag is the SO_PRIORITY of a socket that connects to an instance for a service of the node with that id. The kernel then
// shows the instance that node's host as its client.
func NodeTag(id string) uint32 { return NodeTagBit | crc32.ChecksumIEEE([]byte(id))%NodeTagBit }

// OwnTag is the SO_PRIORITY of the agent's and the proxy's other connections to instances. Like a NodeTag it opens the ports that
// admit only services, and a program needs privileges to set it.
const OwnTag = NodeTagBit

// addHosts fills Table.Hosts. It leaves out loopback addresses, which servers may trust.
func (b *builder) addHosts() {
	if len(b.table.Routes) == 0 {
		return
	}
	b.table.Hosts = map[string][]netip.Addr{}
	add := func(id, host string) {
		if addresses := slices.DeleteFunc(slices.Clone(b.addresses(host)), func(a netip.Addr) bool { return !a.IsGlobalUnicast() }); len(addresses) > 0 {
			b.table.Hosts[id] = addresses
		}
	}
	add(b.local.Node, b.s.ListenHost(b.local.Node))
	for id := range b.table.Peers {
		add(id, b.s.Nodes.At(id).Host)
	}
}

// addPublished fills Peer.Published. A node with a private and a public address connects to public addresses from the public one.
func (b *builder) addPublished() {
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

// seesClients reports whether the kernel can show an instance the hosts of the clients that come through the proxy. Others would
// take them for local ones, so their public addresses are not redirected.
func (b *builder) seesClients(r *state.Instance) bool {
	return b.s.Nodes.At(r.Node).Redirects() && r.Spec.Type != types.SystemdUnit
}
