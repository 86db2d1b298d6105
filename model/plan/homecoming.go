package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// bringHome gives instances on nodes that are back their place again, where they are of more use than their spares.
// The other spares stay for good.
func (c *composer) bringHome() {
	if !c.in.Adapt {
		return
	}
	for again := true; again; { // an instance that returns is a reason for its dependencies to return
		again = false
		for _, s := range c.services {
			for _, id := range c.previous[s.Name] {
				if spare := c.current(s.Name, id); spare != nil && spare.Home != "" && c.shouldReturn(s, spare) {
					c.returnHome(s, spare)
					again = true
				}
			}
		}
	}
}

func (c *composer) shouldReturn(s *config.Service, spare *state.Instance) bool {
	old := c.former(state.Slot{Service: s.Name, Node: spare.Home})
	if old == nil || c.current(s.Name, old.Node) != nil || slices.Contains(c.previous[s.Name], old.Node) {
		return false
	}
	if slices.ContainsFunc(c.placedWith(s), func(m *config.Service) bool { return isManaged(m) || c.refusal(m, old.Node) != "" }) {
		return false
	}
	return old.HasFixedPort() || s.State != nil || old.IsDisplaced() && (!spare.Answers() || c.isStillUsed(old))
}

// former returns the newest obsolete instance in a slot whose process may still serve there, or nil.
func (c *composer) former(slot state.Slot) (newest *state.Instance) {
	for _, r := range c.existing[serviceOn{slot.Service, slot.Node}] {
		if r.Index == slot.Index && (r.IsDisplaced() || r.Obsolete && r.Serves()) && (newest == nil || r.Last > newest.Last) {
			newest = r
		}
	}
	return newest
}

// isStillUsed reports whether a running instance that stays on its node was composed before old was replaced.
func (c *composer) isStillUsed(old *state.Instance) bool {
	isOlder := func(r *state.Instance) bool {
		return r.First <= old.Last && (r.Phase == state.Active || r.ServedIn != 0)
	}
	for _, user := range c.usersOf(old.Service) {
		for _, id := range c.previous[user.Name] {
			if slices.ContainsFunc(c.existing[serviceOn{user.Name, id}], isOlder) {
				return true
			}
		}
	}
	return false
}

func (c *composer) returnHome(s *config.Service, spare *state.Instance) {
	for _, m := range c.placedWith(s) {
		if i := slices.Index(c.previous[m.Name], spare.Node); i >= 0 {
			c.previous[m.Name][i] = spare.Home
			c.moved[movedKey(m.Name, spare.Node)] = "it was a temporary replacement for the instance on " + c.in.State.NodeName(spare.Home) + ", which is online again"
		}
	}
}

// recallDisplaced prefers the numbers of a displaced instance, so that it gets its old key if it is placed there again.
func (c *composer) recallDisplaced(r *state.Instance) {
	if c.in.Prefer != nil || c.current(r.Service, r.Node) != nil || c.former(r.Slot()) != r {
		return
	}
	for _, res := range instanceReservations(r.InstanceSpec) {
		if res.Node != "" {
			c.preferred[res.Key()] = res
		}
	}
	if !c.wasRestartedSince(r) {
		c.restarts[r.Slot()] = r.Spec.Restarted
		return
	}
	c.restarts[r.Slot()] = c.in.State.Systems.At(r.System).Generation
}

// wasRestartedSince reports whether the spare of displaced instance r was restarted. r must not undo that by returning.
func (c *composer) wasRestartedSince(r *state.Instance) bool {
	return slices.ContainsFunc(c.in.State.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		return o.Home == r.Node && o.Spec.Restarted > r.Last
	})
}

// preferRunning lets a copy of unit i that needs a new node go to one on which the service may still be running.
func (l *layout) preferRunning(i int) {
	it := &l.problem.Items[i]
	if !l.in.Adapt || l.in.State.Version < 6 || len(it.Previous) >= it.Copies {
		return
	}
	for _, r := range l.in.State.ServiceInstances(l.in.System, l.units[i].services[0].Name) {
		if k, member := l.index[r.Node]; member && (r.Serves() || r.IsDisplaced()) && !slices.Contains(it.Previous, k) {
			it.Previous = append(it.Previous, k)
		}
	}
}
