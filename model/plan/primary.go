package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// This file places the primary of a database server or mirror. replicas.go chooses the nodes of its replicas.

func (c *composer) serverWithHostedServices(server *config.Service) []*config.Service {
	return query.FilterServices(c.services, func(s *config.Service) bool {
		return s == server || s.Container == server.Name || server.IsMirror() && s.Mirrored
	})
}

// pinnedNodes returns the nodes that the pins of a server and of all its databases allow, or nil if there are no pins.
func (c *composer) pinnedNodes(server *config.Service) (ids []string) {
	for _, s := range c.serverWithHostedServices(server) {
		if _, pinned := c.in.Model.Distribution.Pin[s.Name]; !pinned {
			continue
		}
		if ids == nil {
			ids = slices.Clone(c.nodes)
		}
		ids = slices.DeleteFunc(ids, func(id string) bool { return !c.in.pinAllows(s.Name, c.info[id].Name) })
	}
	return ids
}

// keepPrimariesAfterFailover keeps each server on the node that a failover has moved it to: during a rollback, and until a pinned node can take it
// back.
func (c *composer) keepPrimariesAfterFailover() {
	c.suspended = map[string][]string{}
	for _, s := range c.services {
		if !s.Replicates() || !c.in.State.Replication.Has(c.in.custodyKeyOf(s)) {
			continue
		}
		returns := c.in.Prefer != nil || s.IsMirror() && len(timelines.CannotLeave(c.in.State, c.in.custodyKeyOf(s))) > 0
		if primary := c.in.custodian(s); c.in.Adapt && returns && primary != "" {
			for _, m := range c.colocatedServices(s) {
				c.previous[m.Name] = []string{primary}
			}
		}
		pins := c.pinnedNodes(s)
		if s.State.Replicas == 0 || pins == nil || len(pins) == 0 && !c.in.Adapt || slices.ContainsFunc(pins, func(id string) bool { return c.canPinnedNodeBePrimary(s, id) }) {
			continue
		}
		m := *c.in.Model
		m.Distribution.Pin = maps.Clone(m.Distribution.Pin)
		substitutes := c.fallbackNodesForPin(s)
		for _, member := range c.serverWithHostedServices(s) {
			c.suspended[member.Name], m.Distribution.Pin[member.Name] = m.Distribution.Pin[member.Name], substitutes
		}
		c.in.Model = &m
		c.warn("the pin of %s is ignored until one of the pinned nodes is up and has a replica in sync", s.Name)
	}
}

// declaredPinnedNodes returns the pin of a service as written in its model, and whether the pin currently applies.
func (c *composer) declaredPinnedNodes(s *config.Service) (names []string, applies bool) {
	if names, suspended := c.suspended[s.Name]; suspended {
		return names, false
	}
	return c.in.Model.Distribution.Pin[s.Name], true
}

// fallbackNodesForPin returns the names of the nodes that may run a database server while none of the nodes that it is pinned to can.
func (c *composer) fallbackNodesForPin(server *config.Service) (names []string) {
	trust, component := c.dataAccessRules(), c.in.custodyKeyOf(server)
	for _, id := range c.nodes {
		if snapshots.Hosts(c.in.State, id, component) || trust.Allows(id, component, HoldReplica) {
			names = append(names, c.info[id].Name)
		}
	}
	return names
}

// canPinnedNodeBePrimary reports whether a pinned node can be a server's primary now. An automatic repair switches back only once that node has the
// data, so that it blocks no other repair.
func (c *composer) canPinnedNodeBePrimary(s *config.Service, id string) bool {
	n, all := c.in.State.Nodes.At(id), c.in.State.Replication.At(c.in.custodyKeyOf(s))
	switch {
	case !n.Takes():
		return false
	case id == all.Primary:
		return true
	case n.TakesNothingNew() != "" && !c.in.isThere(s, id), c.in.State.Nodes.At(all.Primary).Down:
		return false
	case c.in.Adapt && slices.Contains(all.Suspects, id) && (all.Promoting || c.currentInstance(s.Name, id) == nil): // Only a user's deployment may move the primary to a node on which it has recently failed.
		return false
	}
	return !c.in.Adapt || c.currentInstance(s.Name, id) != nil || slices.Contains(all.Nodes(state.Sync), id)
}

// constrainPrimaryPlacement fixes placement unit i to the node of its server's primary if the server must not move. If it has to move, nodes with a replica
// are preferred.
func (l *layout) constrainPrimaryPlacement(i int) {
	u, it := l.units[i], &l.problem.Items[i]
	at := slices.IndexFunc(u.services, (*config.Service).Replicates)
	if at < 0 {
		return
	}
	all := l.in.State.Replication.At(l.in.custodyKeyOf(u.services[at]))
	k, member := l.index[all.Primary]
	if !member {
		return
	}
	n := l.in.State.Nodes.At(all.Primary)
	first := slices.IndexFunc(it.Previous, func(k int) bool { return slices.Contains(it.Allowed, k) })
	promoted := all.Promoting && (n.Takes() || len(it.Allowed) == 0 && canLeave(l.in.State, n.ID))
	stays := l.in.Adapt && first >= 0 && it.Previous[first] == k
	switch {
	case promoted || stays:
		it.Fixed, it.Previous = []int{k}, []int{k}
	case first < 0:
		for _, id := range append(all.Nodes(state.Sync), all.Nodes(state.CatchingUp, state.Async)...) {
			if replica, _ := all.Replica(id); replica.Problem == "" {
				it.Previous = append(it.Previous, l.index[id])
			}
		}
	}
}

// nodesOrCurrentPrimary returns ids, the nodes of service group i. If an automatic repair found no node for a server, it returns the node with the
// data.
func (l *layout) nodesOrCurrentPrimary(i int, ids []string) []string {
	for _, s := range l.units[i].services {
		if len(ids) == 0 && l.in.Adapt && s.Replicates() {
			if n, member := l.in.State.Nodes.Get(l.in.custodian(s)); member && n.Takes() {
				return []string{n.ID}
			}
		}
	}
	return ids
}
