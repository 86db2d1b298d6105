package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// An instance on a node that is down either gets a replacement (spare) on another node, or stays in the manifest. If it stays, it keeps its ports,
// its ids and its entry in dep.ALIAS.all, so no other instance changes. This file decides which instances stay; homecoming.go handles the node's
// return. Both apply since State version 6.

func (c *composer) isDownButExpectedBack(id string) bool { return slices.Contains(c.awaited, id) }

// currentInstance returns the first instance of a service on a node in the newest generation, or nil.
func (c *composer) currentInstance(service, node string) *state.Instance {
	for _, r := range c.existing[serviceOn{service, node}] {
		if !r.Obsolete && r.Index == 0 {
			return r
		}
	}
	return nil
}

func (c *composer) clientServicesOf(service string) []*config.Service {
	if c.users == nil {
		c.users = map[string][]*config.Service{}
		for _, s := range c.services {
			for _, target := range query.LinkedServices(s) {
				c.users[target] = append(c.users[target], s)
			}
		}
	}
	return c.users[service]
}

// isInConnectionCycle reports whether a chain of connects_to links leads from a service back to itself.
func (c *composer) isInConnectionCycle(s *config.Service) bool {
	if len(s.ConnectsTo) == 0 {
		return false
	}
	seen := map[string]bool{}
	for open := []*config.Service{s}; len(open) > 0 && !seen[s.Name]; open = open[1:] {
		for _, name := range open[0].ConnectsTo {
			if next := c.named[name]; next != nil && !seen[name] {
				seen[name], open = true, append(open, next)
			}
		}
	}
	return seen[s.Name]
}

// colocatedServices returns the services that must be placed on the same node as s, including s.
func (c *composer) colocatedServices(s *config.Service) []*config.Service {
	if g := c.bound[s.Name]; g != nil && g.single {
		return g.members
	}
	return []*config.Service{s}
}

// findInstancesNotToReplace finds the instances on failed nodes that get no replacement, even if another node has room.
func (c *composer) findInstancesNotToReplace() {
	c.withheld = map[serviceOn]string{}
	if len(c.awaited) == 0 {
		return
	}
	services := dependenciesFirst(c.services)
	for known := -1; known < len(c.withheld); {
		known = len(c.withheld)
		for _, s := range services {
			for _, id := range c.previous[s.Name] {
				c.markIfNotToBeReplaced(s, id)
			}
		}
	}
}

func (c *composer) markIfNotToBeReplaced(s *config.Service, id string) {
	if !c.isDownButExpectedBack(id) || c.currentInstance(s.Name, id) == nil || c.withheld[serviceOn{s.Name, id}] != "" {
		return
	}
	unit := c.colocatedServices(s)
	if slices.ContainsFunc(unit, query.IsManaged) { // Skip managed data: the rules of data ownership (custody) decide whether its instance is replaced.
		return
	}
	if why := c.reasonNotToReplace(s, id); why != "" {
		for _, m := range unit {
			c.withheld[serviceOn{m.Name, id}] = why
		}
	}
}

// reasonNotToReplace returns why replacing the instance of s on a failed node would be useless or harmful, or "" if it should be replaced.
func (c *composer) reasonNotToReplace(s *config.Service, id string) string {
	if c.currentInstance(s.Name, id).HasBegun() && slices.Contains(c.in.JustDown, id) && len(c.colocatedServices(s)) == 1 {
		return "its program runs only once, and goes on if the node is back in a moment"
	}
	if s.Instances > 1 && slices.Contains(query.LinkedServices(s), s.Name) {
		return "the other instances of the service know this instance by its address"
	}
	for _, name := range slices.Concat(query.SortedValues(s.DependsOn), s.ActivatesAfter) {
		if t := c.named[name]; t != nil && c.isStuckOnDownNodes(t) {
			return "a replacement instance could not start without " + name
		}
	}
	for _, user := range c.clientServicesOf(s.Name) {
		if slices.ContainsFunc(c.previous[user.Name], func(from string) bool {
			return c.keepsAddressOfLostInstance(serviceOn{user.Name, from}, serviceOn{s.Name, id})
		}) {
			return "moving the service would restart " + user.Name
		}
	}
	return ""
}

// isStuckOnDownNodes reports whether all instances of a service are on nodes that are down, and will not be replaced.
func (c *composer) isStuckOnDownNodes(s *config.Service) bool {
	if s.Type == types.Job || len(c.previous[s.Name]) == 0 {
		return false
	}
	fitsNowhere := func(m *config.Service) bool { return len(c.fitting(m)) == 0 }
	return !slices.ContainsFunc(c.previous[s.Name], func(id string) bool {
		return !c.isDownButExpectedBack(id) || c.withheld[serviceOn{s.Name, id}] == "" && !slices.ContainsFunc(c.colocatedServices(s), fitsNowhere)
	})
}

// keepsAddressOfLostInstance reports whether a healthy client keeps the address of a lost instance, because that instance's node has only just gone
// down.
func (c *composer) keepsAddressOfLostInstance(user, lost serviceOn) bool {
	if !slices.Contains(c.in.JustDown, lost.node) {
		return false
	}
	u, r := c.currentInstance(user.service, user.node), c.currentInstance(lost.service, lost.node)
	return u != nil && r != nil && u.Phase == state.Active && u.First <= r.ServedIn && !slices.Contains(u.Follows, lost.service)
}

// mayStayOnDownNode reports whether a node is down, and the model still allows placement unit i there.
func (l *layout) mayStayOnDownNode(i int, id string) bool {
	return l.isDownButExpectedBack(id) && l.separation(i, id) == "" && !slices.ContainsFunc(l.units[i].services, func(s *config.Service) bool {
		return s.Type == types.Job || l.mismatch(s, id) != ""
	})
}

// formerNodes returns the nodes that have a service of placement unit i. For a service that is not deployed, it returns the down nodes on which the
// service would be waiting if it had stayed deployed: those that have its data, or that ran it last.
func (l *layout) formerNodes(i int, s *config.Service) (ids []string) {
	if len(l.previous[s.Name]) > 0 || len(l.awaited) == 0 {
		return l.previous[s.Name]
	}
	if holder := l.in.custodian(s); l.in.State.Nodes.At(holder).Down {
		return []string{holder}
	}
	hasRunOn := func(id string) bool {
		return slices.ContainsFunc(l.lastRemovedInstances(s.Name), func(r *state.InstanceSpec) bool { return r.Node == id })
	}
	followsOthers := l.units[i].group == nil && l.bound[s.Name] != nil && slices.ContainsFunc(l.bound[s.Name].uses, func(u localUse) bool { return u.service == s })
	for _, id := range l.awaited {
		if (hasRunOn(id) || followsOthers || slices.Contains(l.holds[s.Name].nodes, id)) && l.mayStayOnDownNode(i, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// pinInstancesDuringOutage fixes the instances of placement unit i that must not move while nodes are down: lost ones that get no replacement, and
// healthy ones that could not make room for a replacement without an interruption.
func (l *layout) pinInstancesDuringOutage(i int) {
	it, s := &l.problem.Items[i], l.units[i].services[0]
	for _, id := range l.previous[s.Name] {
		why, k := l.withheld[serviceOn{s.Name, id}], l.index[id]
		if why != "" && len(it.Previous)+len(it.Fixed) < it.Copies && !slices.Contains(it.Fixed, k) && l.mayStayOnDownNode(i, id) {
			it.Fixed = append(it.Fixed, k)
			l.warnStaysOnDownNode(i, id, why)
		}
	}
	if !l.in.Adapt || len(l.awaited) == 0 {
		return
	}
	for _, k := range it.Previous {
		if slices.ContainsFunc(l.units[i].services, func(m *config.Service) bool {
			r := l.currentInstance(m.Name, l.nodes[k])
			return r != nil && (r.Exclusive || r.HasFixedPort() || m.State != nil)
		}) {
			it.Fixed = append(it.Fixed, k)
		}
	}
}

// withUnreplacedDownNodes adds to ids, the nodes of placement unit i, its former nodes that are down and that no other node has replaced.
func (l *layout) withUnreplacedDownNodes(i int, ids []string) []string {
	it := l.problem.Items[i]
	for _, id := range l.formerNodes(i, l.units[i].services[0]) {
		if (it.Everywhere || len(ids) < it.Copies) && l.mayStayOnDownNode(i, id) && !slices.Contains(ids, id) {
			ids = append(ids, id)
			l.warnStaysOnDownNode(i, id, "no other node can run the service")
		}
	}
	return ids
}

func (l *layout) warnStaysOnDownNode(i int, id, why string) {
	for _, s := range l.units[i].services {
		l.warn("%s stays on %s, which is down: %s", s.Name, l.in.State.NodeName(id), why)
	}
}

// failedNodesByReplacementNode returns, for each node of a service, the failed node that it stands in for (InstanceSpec.Home).
func (c *composer) failedNodesByReplacementNode(s *config.Service) map[string]string {
	var vacated []string
	for _, id := range c.previous[s.Name] {
		if !c.isDownButExpectedBack(id) || slices.Contains(c.where[s.Name], id) {
			continue
		}
		if r := c.currentInstance(s.Name, id); r != nil && c.isDownButExpectedBack(r.Home) { // If the failed instance was itself a replacement, its successor stands in for the original node.
			id = r.Home
		}
		vacated = append(vacated, id)
	}
	homes := map[string]string{}
	for _, id := range c.where[s.Name] {
		if r := c.currentInstance(s.Name, id); r != nil {
			homes[id] = r.Home
		} else if len(vacated) > 0 && !slices.Contains(c.previous[s.Name], id) {
			homes[id], vacated = vacated[0], vacated[1:]
		}
	}
	return homes
}

// chooseDependencyNode returns the node of the instance that dep.ALIAS refers to, from nodes sorted by distance. It avoids lost instances. It also
// avoids replacements, so that a nearby replacement does not restart a client whose dependency is healthy.
func (c *composer) chooseDependencyNode(user serviceOn, target string, nodes []string) string {
	if len(c.awaited) == 0 || c.isDownButExpectedBack(user.node) || nodes[0] == user.node && c.bound[target] != nil {
		return nodes[0]
	}
	homes := c.failedNodesByReplacementNode(c.named[target])
	rank := func(id string) int {
		switch {
		case c.isDownButExpectedBack(id) && !c.keepsAddressOfLostInstance(user, serviceOn{target, id}):
			return 2
		case c.isDownButExpectedBack(homes[id]):
			return 1
		}
		return 0
	}
	return slices.MinFunc(nodes, func(a, b string) int { return rank(a) - rank(b) })
}
