package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// returnToRecoveredNodes moves instances back to their original nodes once those are up again, where that is better than keeping the replacement
// instances (spares). The other replacements stay permanently.
func (c *composer) returnToRecoveredNodes() {
	if !c.in.Adapt {
		return
	}
	for again := true; again; { // repeat, because an instance that returns may make its dependencies return
		again = false
		for _, s := range c.services {
			for _, id := range c.previous[s.Name] {
				if spare := c.currentInstance(s.Name, id); spare != nil && spare.Home != "" && !spare.HasBegun() && c.shouldReturnToOriginalNode(s, spare) {
					c.moveBackToOriginalNode(s, spare)
					again = true
				}
			}
		}
	}
}

func (c *composer) shouldReturnToOriginalNode(s *config.Service, spare *state.Instance) bool {
	old := c.formerInstance(state.Slot{Service: s.Name, Node: spare.Home})
	if old == nil || c.currentInstance(s.Name, old.Node) != nil || slices.Contains(c.previous[s.Name], old.Node) {
		return false
	}
	if slices.ContainsFunc(c.colocatedServices(s), func(m *config.Service) bool { return query.IsManaged(m) || c.refusal(m, old.Node) != "" }) {
		return false
	}
	return old.HasFixedPort() || s.State != nil || old.IsDisplaced() && (!spare.Answers() || c.hasOlderRunningClient(old))
}

// formerInstance returns the newest obsolete instance in a slot whose process may still be serving there, or nil.
func (c *composer) formerInstance(slot state.Slot) (newest *state.Instance) {
	for _, r := range c.existing[serviceOn{slot.Service, slot.Node}] {
		if r.Index == slot.Index && (r.IsDisplaced() || r.Obsolete && r.Serves()) && (newest == nil || r.Last > newest.Last) {
			newest = r
		}
	}
	return newest
}

// hasOlderRunningClient reports whether a running client of the instance old was planned before old was replaced, and so may still use its address.
func (c *composer) hasOlderRunningClient(old *state.Instance) bool {
	isOlder := func(r *state.Instance) bool {
		return r.First <= old.Last && (r.Phase == state.Active || r.ServedIn != 0)
	}
	for _, user := range c.clientServicesOf(old.Service) {
		for _, id := range c.previous[user.Name] {
			if slices.ContainsFunc(c.existing[serviceOn{user.Name, id}], isOlder) {
				return true
			}
		}
	}
	return false
}

func (c *composer) moveBackToOriginalNode(s *config.Service, spare *state.Instance) {
	for _, m := range c.colocatedServices(s) {
		if i := slices.Index(c.previous[m.Name], spare.Node); i >= 0 {
			c.previous[m.Name][i] = spare.Home
			c.moved[diff.MovedKey(m.Name, spare.Node)] = "it was a temporary replacement for the instance on " + c.in.State.NodeName(spare.Home) + ", which is online again"
		}
	}
}

// preferPortsAndIDsOfReplaced prefers the ports and ids of an instance that a failover replaced, so that it gets its old key if it returns to its node.
func (c *composer) preferPortsAndIDsOfReplaced(r *state.Instance) {
	if c.in.Prefer != nil || c.currentInstance(r.Service, r.Node) != nil || c.formerInstance(r.Slot()) != r {
		return
	}
	for _, res := range instanceReservations(r.InstanceSpec) {
		if res.Node != "" {
			c.preferred[res.Key()] = res
		}
	}
	if !c.wasReplacementRestarted(r) {
		c.restarts[r.Slot()] = r.Spec.Restarted
		return
	}
	c.restarts[r.Slot()] = c.in.State.Systems.At(r.System).Generation
}

// wasReplacementRestarted reports whether the instance that replaced r in a failover was restarted since. If r returns, it must then restart too.
func (c *composer) wasReplacementRestarted(r *state.Instance) bool {
	return slices.ContainsFunc(c.in.State.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		return o.Home == r.Node && o.Spec.Restarted > r.Last
	})
}

// preferNodesStillRunning makes service group i, if it needs another node, prefer nodes on which the service's process may still be running.
func (l *layout) preferNodesStillRunning(i int) {
	it := &l.problem.Items[i]
	if !l.in.Adapt || len(it.Previous) >= it.Copies {
		return
	}
	for _, r := range l.in.State.ServiceInstances(l.in.System, l.units[i].services[0].Name) {
		if k, member := l.index[r.Node]; member && (r.Serves() || r.IsDisplaced()) && !slices.Contains(it.Previous, k) {
			it.Previous = append(it.Previous, k)
		}
	}
}
