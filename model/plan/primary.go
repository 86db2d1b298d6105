package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file places the primary of a server; replicas.go chooses the nodes of its replicas.

// withDatabases returns a server and the databases in it, or a mirror and all that fail over with it.
func (c *composer) withDatabases(server *config.Service) []*config.Service {
	return servicesWhere(c.services, func(s *config.Service) bool {
		return s == server || s.Container == server.Name || server.IsMirror() && s.Mirrored
	})
}

// pinnedNodes returns the nodes that the pins of a server and of its databases allow; nil if there are no pins.
func (c *composer) pinnedNodes(server *config.Service) (ids []string) {
	for _, s := range c.withDatabases(server) {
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

// followPrimaries keeps servers where a failover has brought them: in a rollback, and until a pinned node can have them back.
func (c *composer) followPrimaries() {
	c.suspended = map[string][]string{}
	for _, s := range c.services {
		if !s.Replicates() || !c.in.State.Replication.Has(c.in.component(s)) {
			continue
		}
		returns := c.in.Prefer != nil || s.IsMirror() && len(CannotLeave(c.in.State, c.in.component(s))) > 0
		if primary := c.in.custodian(s); c.in.Adapt && returns && primary != "" {
			for _, m := range c.placedWith(s) {
				c.previous[m.Name] = []string{primary}
			}
		}
		pins := c.pinnedNodes(s)
		if s.State.Replicas == 0 || pins == nil || len(pins) == 0 && !c.in.Adapt || slices.ContainsFunc(pins, func(id string) bool { return c.takesPrimary(s, id) }) {
			continue
		}
		m := *c.in.Model
		m.Distribution.Pin = maps.Clone(m.Distribution.Pin)
		substitutes := c.substitutes(s)
		for _, member := range c.withDatabases(s) {
			c.suspended[member.Name], m.Distribution.Pin[member.Name] = m.Distribution.Pin[member.Name], substitutes
		}
		c.in.Model = &m
		c.warn("the pin of %s is ignored until one of the pinned nodes is up and has a replica in sync", s.Name)
	}
}

// writtenPin returns the pin of a service as its model has it, and whether that is in force.
func (c *composer) writtenPin(s *config.Service) (names []string, applies bool) {
	if names, suspended := c.suspended[s.Name]; suspended {
		return names, false
	}
	return c.in.Model.Distribution.Pin[s.Name], true
}

// substitutes returns the names of the nodes that may run a server while no node of its pin can.
func (c *composer) substitutes(server *config.Service) (names []string) {
	trust, component := c.trust(), c.in.component(server)
	for _, id := range c.nodes {
		if Hosts(c.in.State, id, component) || trust.Allows(id, component, HoldReplica) {
			names = append(names, c.info[id].Name)
		}
	}
	return names
}

// takesPrimary reports whether a pin to a node applies now. An adaptation switches back only when the data are there, so that
// it holds up no other repair.
func (c *composer) takesPrimary(s *config.Service, id string) bool {
	n, all := c.in.State.Nodes.At(id), c.in.State.Replication.At(c.in.component(s))
	switch {
	case !n.Takes():
		return false
	case id == all.Primary:
		return true
	case n.TakesNothingNew() != "" && !c.in.isThere(s, id), c.in.State.Nodes.At(all.Primary).Down:
		return false
	case c.in.Adapt && slices.Contains(all.Suspects, id) && (all.Promoting || c.current(s.Name, id) == nil): // unless a person moves it there
		return false
	}
	return !c.in.Adapt || c.current(s.Name, id) != nil || slices.Contains(all.Nodes(state.Sync), id)
}

// holdPrimary fixes unit i to the node of its server's data, where it must not lose that. If it has to leave, it prefers a replica.
func (l *layout) holdPrimary(i int) {
	u, it := l.units[i], &l.problem.Items[i]
	at := slices.IndexFunc(u.services, (*config.Service).Replicates)
	if at < 0 {
		return
	}
	all := l.in.State.Replication.At(l.in.component(u.services[at]))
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

// orPrimary returns the nodes of unit i. An adaptation that has found none for a server leaves it with its data.
func (l *layout) orPrimary(i int, ids []string) []string {
	for _, s := range l.units[i].services {
		if len(ids) == 0 && l.in.Adapt && s.Replicates() {
			if n, member := l.in.State.Nodes.Get(l.in.custodian(s)); member && n.Takes() {
				return []string{n.ID}
			}
		}
	}
	return ids
}
