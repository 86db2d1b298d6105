package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// rollBackIfRestoreSourceLost rolls a restore back if all nodes that have its snapshot are down, while the data that it replaces is still reachable.
// Otherwise the service would give up that data, and stay down until one of those nodes returns.
func (d *decision) rollBackIfRestoreSourceLost(sys state.System, in state.Intent) bool {
	if !mayRollBack(sys, in) {
		return false
	}
	for component, c := range d.s.Custody.Prefix(sys.Name + "/") {
		source := cmp.Or(c.Wanted, c.Snapshot)
		isRestore := source != "" && c.From == "" && !c.TakingOver()
		if !isRestore || d.s.Copies(component).Reaches(source) || mayHaveFetchedSnapshot(d.s, component) || !canUndoRestore(d.s, sys, component) {
			continue
		}
		_, service, _ := state.SplitCustodyKey(component)
		why := fmt.Sprintf("no node that is up has the snapshot from which %s was to be restored: see isonomia snapshots %[1]s", service)
		d.rollback(in, state.RolledBack, why, state.Fault{})
		return true
	}
	return false
}

// mayHaveFetchedSnapshot reports whether a node may already have fetched the snapshot to restore, although State does not list it as a holder yet.
func mayHaveFetchedSnapshot(s *state.State, component string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool {
		return !r.Obsolete && (r.Phase == state.Restoring || r.Phase == state.Restored || r.Phase == state.Starting)
	})
}

// canUndoRestore reports whether a rollback would find a component's previous data on a live node.
func canUndoRestore(s *state.State, sys state.System, component string) bool {
	if node := s.Custody.At(component).Node; node != "" {
		return s.IsMember(node) && !s.Nodes.At(node).Down
	}
	settled, _ := s.Intent(sys.Name, sys.Settled)
	specs, _ := query.IntentInstances(s, settled)
	return slices.ContainsFunc(timelines.UndoReturns(s, specs), func(back state.Return) bool {
		return state.CustodyKey(sys.Name, back.Service, back.Container) == component && s.Copies(component).Reaches(back.Snapshot)
	})
}
