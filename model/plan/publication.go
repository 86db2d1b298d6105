package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
)

// publishedAddresses returns the single addresses of a machine at which a service publishes ports.
func publishedAddresses(s *config.Service) (all []string) {
	if s.Network == nil {
		return nil
	}
	for _, p := range SortedValues(s.Network.Publish) {
		for _, e := range p.Endpoints() {
			if e.Address.IsGlobalUnicast() && !slices.Contains(all, e.Address.String()) {
				all = append(all, e.Address.String())
			}
		}
	}
	return all
}

func (c *composer) isHost(address string) bool {
	return slices.ContainsFunc(c.nodes, func(id string) bool { return c.in.State.Nodes.At(id).Host == address })
}

// lacksAddress keeps a service on the nodes whose hosts it publishes at.
func (c *composer) lacksAddress(s *config.Service, id string) string {
	addresses := publishedAddresses(s)
	if slices.ContainsFunc(addresses, c.isHost) && !slices.Contains(addresses, c.in.State.Nodes.At(id).Host) {
		return "the node does not have the address " + shortList(addresses)
	}
	return ""
}

// checkPublished refuses to guess which node has an address that is no node's host.
func (c *composer) checkPublished(s *config.Service, node string) {
	addresses := publishedAddresses(s)
	if len(addresses) == 0 || c.in.Adapt || slices.ContainsFunc(addresses, c.isHost) {
		return
	}
	if !s.All && len(c.candidates(s)) > s.Instances {
		c.fail(s.Range, fmt.Sprintf("service %q is published at %s, and it is not known which node has that address", s.Name, shortList(addresses)),
			"Pin the service to the node that has the address. In a Compose file: x-isonomia: {placement: {nodes: [NODE]}}.")
	} else if c.current(s.Name, node) == nil {
		c.warnOnce("%s is reachable at %s only if node %s has that address", s.Name, shortList(addresses), c.in.State.NodeName(node))
	}
}
