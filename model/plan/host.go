package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// listenHostOf returns self.host, the address on which a service listens on a node. Earlier releases always used the node's announced address, which
// behind NAT worked only for services without ports. These keep that address, so that an upgrade does not restart them.
func (c *composer) listenHostOf(service, node string) string {
	announced := c.in.State.Nodes.At(node).Host
	hasIt := func(r *state.Instance) bool { return r.Spec.Host == announced }
	if len(c.named[service].Ports) == 0 && slices.ContainsFunc(c.existing[serviceOn{service, node}], hasIt) {
		return announced
	}
	return c.in.State.ListenHost(node)
}

// dependencyHost returns the address at which user reaches target. A machine behind NAT often cannot reach its own announced address. A service's
// list of its own instances is the same on every node, and agrees with self.address.
func (c *composer) dependencyHost(user, target serviceOn) string {
	switch {
	case user.node != target.node || user == target:
		return c.in.State.Nodes.At(target.node).Host
	case len(c.named[target.service].Ports) == 0:
		return c.listenHostOf(user.service, user.node)
	}
	return c.in.State.ListenHost(target.node)
}
