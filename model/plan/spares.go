package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// An instance on a node that is down either gets a spare on another node, or stays in the manifest. If it stays, it
// keeps its numbers and its entry in dep.ALIAS.all, so no other instance changes. This file decides which ones stay;
// homecoming.go has what happens when the node is back. Both apply since Version 6.

// isAwaited reports whether a node is down, and may run its instances again when it comes back.
func (c *composer) isAwaited(id string) bool { return slices.Contains(c.awaited, id) }

// current returns the newest generation's first instance of a service on a node, or nil.
func (c *composer) current(service, node string) *state.Instance {
	for _, r := range c.existing[serviceOn{service, node}] {
		if !r.Obsolete && r.Index == 0 {
			return r
		}
	}
	return nil
}

// linked returns the names of the services whose addresses s is given, sorted.
func linked(s *config.Service) []string {
	names := slices.AppendSeq(slices.Collect(maps.Values(s.DependsOn)), maps.Values(s.ConnectsTo))
	slices.Sort(names)
	return slices.Compact(names)
}

// usersOf returns the services that are given the address of a service.
func (c *composer) usersOf(service string) []*config.Service {
	if c.users == nil {
		c.users = map[string][]*config.Service{}
		for _, s := range c.services {
			for _, target := range linked(s) {
				c.users[target] = append(c.users[target], s)
			}
		}
	}
	return c.users[service]
}

// hasPeers reports whether a chain of connects_to leads from a service back to itself.
func (c *composer) hasPeers(s *config.Service) bool {
	if len(s.ConnectsTo) == 0 || c.in.State.Version < 6 {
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

// placedWith returns the services that are placed as one unit with s, including s.
func (c *composer) placedWith(s *config.Service) []*config.Service {
	if g := c.bound[s.Name]; g != nil && g.single {
		return g.members
	}
	return []*config.Service{s}
}

func isManaged(s *config.Service) bool { return s.State != nil && s.State.Managed }

// withholdSpares finds the lost instances that get no spare even if a node has room for one.
func (c *composer) withholdSpares() {
	c.withheld = map[serviceOn]string{}
	if len(c.awaited) == 0 {
		return
	}
	services := dependenciesFirst(c.services)
	for known := -1; known < len(c.withheld); {
		known = len(c.withheld)
		for _, s := range services {
			for _, id := range c.previous[s.Name] {
				c.withholdSpare(s, id)
			}
		}
	}
}

func (c *composer) withholdSpare(s *config.Service, id string) {
	if !c.isAwaited(id) || c.current(s.Name, id) == nil || c.withheld[serviceOn{s.Name, id}] != "" {
		return
	}
	unit := c.placedWith(s)
	if slices.ContainsFunc(unit, isManaged) { // custody decides
		return
	}
	if why := c.whyNoSpare(s, id); why != "" {
		for _, m := range unit {
			c.withheld[serviceOn{m.Name, id}] = why
		}
	}
}

// whyNoSpare returns why a spare for the lost instance of s on a node would be useless or harmful; "" if it would not.
func (c *composer) whyNoSpare(s *config.Service, id string) string {
	if s.Instances > 1 && slices.Contains(linked(s), s.Name) {
		return "the other instances of the service know this instance by its address"
	}
	for _, name := range slices.Concat(SortedValues(s.DependsOn), s.ActivatesAfter) {
		if t := c.named[name]; t != nil && c.isStranded(t) {
			return "a replacement instance could not start without " + name
		}
	}
	for _, user := range c.usersOf(s.Name) {
		if slices.ContainsFunc(c.previous[user.Name], func(from string) bool { return c.waitsOut(serviceOn{user.Name, from}, serviceOn{s.Name, id}) }) {
			return "moving the service would restart " + user.Name
		}
	}
	return ""
}

// isStranded reports whether all instances of a service are on nodes that are down, and stay there.
func (c *composer) isStranded(s *config.Service) bool {
	if s.Type == types.Job || len(c.previous[s.Name]) == 0 {
		return false
	}
	fitsNowhere := func(m *config.Service) bool { return len(c.fitting(m)) == 0 }
	return !slices.ContainsFunc(c.previous[s.Name], func(id string) bool {
		return !c.isAwaited(id) || c.withheld[serviceOn{s.Name, id}] == "" && !slices.ContainsFunc(c.placedWith(s), fitsNowhere)
	})
}

// waitsOut reports whether a healthy instance keeps the address of a lost one, because its node has only just gone down.
func (c *composer) waitsOut(user, lost serviceOn) bool {
	if !slices.Contains(c.in.JustDown, lost.node) {
		return false
	}
	u, r := c.current(user.service, user.node), c.current(lost.service, lost.node)
	return u != nil && r != nil && u.Phase == state.Active && u.First <= r.ServedIn && !slices.Contains(u.Follows, lost.service)
}

// mayWaitOn reports whether a node is down and the model still allows unit i there.
func (l *layout) mayWaitOn(i int, id string) bool {
	return l.isAwaited(id) && l.separation(i, id) == "" && !slices.ContainsFunc(l.units[i].services, func(s *config.Service) bool {
		return s.Type == types.Job || l.mismatch(s, id) != ""
	})
}

// holdPlaces fixes the copies of unit i that must not move while nodes are down: lost ones without a spare, and healthy
// ones that could not make room for a spare without an interruption.
func (l *layout) holdPlaces(i int) {
	it, s := &l.problem.Items[i], l.units[i].services[0]
	for _, id := range l.previous[s.Name] {
		why, k := l.withheld[serviceOn{s.Name, id}], l.index[id]
		if why != "" && len(it.Previous)+len(it.Fixed) < it.Copies && !slices.Contains(it.Fixed, k) && l.mayWaitOn(i, id) {
			it.Fixed = append(it.Fixed, k)
			l.warnStays(i, id, why)
		}
	}
	if !l.in.Adapt || len(l.awaited) == 0 {
		return
	}
	for _, k := range it.Previous {
		if slices.ContainsFunc(l.units[i].services, func(m *config.Service) bool {
			r := l.current(m.Name, l.nodes[k])
			return r != nil && (r.Exclusive || r.HasFixedPort() || m.State != nil)
		}) {
			it.Fixed = append(it.Fixed, k)
		}
	}
}

// withUnreplaced adds to the nodes of unit i those that are down, as far as no other node has taken their copy.
func (l *layout) withUnreplaced(i int, ids []string) []string {
	it := l.problem.Items[i]
	for _, id := range l.previous[l.units[i].services[0].Name] {
		if (it.Everywhere || len(ids) < it.Copies) && l.mayWaitOn(i, id) && !slices.Contains(ids, id) {
			ids = append(ids, id)
			l.warnStays(i, id, "no other node can run the service")
		}
	}
	return ids
}

func (l *layout) warnStays(i int, id, why string) {
	for _, s := range l.units[i].services {
		l.warn("%s stays on %s, which is down: %s", s.Name, l.in.State.NodeName(id), why)
	}
}

// homes returns InstanceSpec.Home for the instances of a service, by node. Each new node stands in for one that is down.
func (c *composer) homes(s *config.Service) map[string]string {
	var vacated []string
	for _, id := range c.previous[s.Name] {
		if !c.isAwaited(id) || slices.Contains(c.where[s.Name], id) {
			continue
		}
		if r := c.current(s.Name, id); r != nil && c.isAwaited(r.Home) { // the spare of a spare
			id = r.Home
		}
		vacated = append(vacated, id)
	}
	homes := map[string]string{}
	for _, id := range c.where[s.Name] {
		if r := c.current(s.Name, id); r != nil {
			homes[id] = r.Home
		} else if len(vacated) > 0 && !slices.Contains(c.previous[s.Name], id) {
			homes[id], vacated = vacated[0], vacated[1:]
		}
	}
	return homes
}

// chosenNode returns the node of the instance that dep.ALIAS stands for, out of nodes in order of distance. It avoids
// lost instances. It also avoids spares, so that a spare nearby restarts no user whose own instance is healthy.
func (c *composer) chosenNode(user serviceOn, target string, nodes []string) string {
	if len(c.awaited) == 0 || c.isAwaited(user.node) || nodes[0] == user.node && c.bound[target] != nil {
		return nodes[0]
	}
	homes := c.homes(c.named[target])
	rank := func(id string) int {
		switch {
		case c.isAwaited(id) && !c.waitsOut(user, serviceOn{target, id}):
			return 2
		case c.isAwaited(homes[id]):
			return 1
		}
		return 0
	}
	return slices.MinFunc(nodes, func(a, b string) int { return rank(a) - rank(b) })
}
