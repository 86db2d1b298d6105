package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// ownHost returns self.host of a service on a node: the address to listen on. Earlier releases knew only the announced
// address. Behind NAT, services without ports could run with that. They keep it, so that an upgrade does not restart them.
func (c *composer) ownHost(service, node string) string {
	announced := c.in.State.Nodes.At(node).Host
	hasIt := func(r *state.Instance) bool { return r.Spec.Host == announced }
	if len(c.named[service].Ports) == 0 && slices.ContainsFunc(c.existing[serviceOn{service, node}], hasIt) {
		return announced
	}
	return c.in.State.ListenHost(node)
}

// depHost returns the address at which user reaches target. A machine behind NAT often cannot reach its own announced
// address. A service's list of its own instances is the same on every node, and agrees with self.address.
func (c *composer) depHost(user, target serviceOn) string {
	switch {
	case user.node != target.node || user == target:
		return c.in.State.Nodes.At(target.node).Host
	case len(c.named[target.service].Ports) == 0:
		return c.ownHost(user.service, user.node)
	}
	return c.in.State.ListenHost(target.node)
}
