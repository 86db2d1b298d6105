package reconcile

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// ActiveOn finds the active instance of a component on a node.
func ActiveOn(s *state.State, node, system, service, container string) (state.Instance, bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if r.Node == node && r.Container == container && r.Phase == state.Active && r.Managed {
			return r, true
		}
	}
	return state.Instance{}, false
}

// Unsaved finds the instance through which a node saves a stopped, failed or undeployed component ahead of a deployment. No later step would save
// such data, and nothing starts on them before the generation opens and their instance is prepared. If the instance is Stopping, the caller must wait and ask again.
// prepared is the key of the instance that the node is preparing, or "". No other new instance is chosen, because its package may be missing.
func Unsaved(s *state.State, node, system, service, container, prepared string) (found state.Instance, ok bool) {
	g := s.UpdateUnderWay(system)
	g.Opened = s.OpenedGeneration(system) >= g.Number // an adaptation may have opened in its place
	key := state.CustodyKey(system, service, container)
	if g.Kind != state.KindDeploy || s.Custody.At(key).Node != node {
		return found, false
	}
	hasNotRun := g.Saved[key].Required && g.Saved[key].Snapshot == 0 // its earlier attempts have failed at this snapshot
	isHere := func(r state.InstanceSpec) bool { return r.Node == node && r.Managed && r.CustodyKey() == key }
	for _, r := range s.ServiceInstances(system, service) {
		switch {
		case !isHere(r.InstanceSpec):
		case state.MustSave(s, r) || r.MayRun:
			return r, false
		case r.Phase == state.Stopping && !g.Opened:
			return r, true
		case r.Phase.Alive() || r.Phase == state.Sleeping:
			return r, false
		case r.Obsolete:
		case r.First < g.Number && !g.Opened, r.First >= g.Number && r.Key == prepared && r.Phase == state.Planned && (r.Retry == 0 || hasNotRun):
			found, ok = r, true
		}
	}
	return found, ok && state.ServerIsUp(s, found)
}

// IsNewData reports whether the newest generation itself has created the data of a store. In a first deployment, a volume can become active before
// its users are prepared. A snapshot ahead of them would be empty, and a take-over could then continue from it.
func IsNewData(s *state.State, store state.InstanceSpec) bool {
	return s.HasArrivedIn(store.CustodyKey(), s.Systems.At(store.System).Generation) && len(s.ComponentSnapshots(store.CustodyKey())) == 0
}

// SaveReason says for people why the state of an instance is saved.
type SaveReason struct {
	Step     string // for the step that saves it
	Snapshot string // for the snapshot in the catalogue
}

// WhySaved returns the reason to save the state of an instance that ends.
func WhySaved(s *state.State, r state.Instance) SaveReason {
	switch custody := s.Custody.At(r.CustodyKey()); {
	case custody.Wanted != "":
		return SaveReason{"its data will be restored from a snapshot", "before it returns to an earlier snapshot"}
	case custody.Next != "" && types.Of(r.Spec.Type).HasMajor():
		return SaveReason{"its major version changes", "before its major upgrade"}
	case custody.Next != "":
		return SaveReason{"its schema changes", "before its schema changes"}
	case state.MovesTo(s, r.InstanceSpec) == r.Node && types.Of(r.Spec.Type).StateDir:
		return SaveReason{"its data moves to another disk", "moves onto the mirror or off it"}
	case state.MovesTo(s, r.InstanceSpec) == r.Node:
		return SaveReason{"its state moves to another server", "moves to another server"}
	case state.MustMove(s, r.InstanceSpec):
		return SaveReason{"its state moves to another node", "moves to another node"}
	case !r.Obsolete && r.OnDemand != nil && r.OnDemand.Stored:
		return SaveReason{"it falls asleep", "it sleeps"}
	}
	return SaveReason{"it is replaced", WhyAhead(s, r.CustodyKey(), s.Systems.At(r.System).Generation)}
}
