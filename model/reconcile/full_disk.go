package reconcile

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// HasStopsDue reports whether a node is stopping obsolete instances of a system, or is about to. Those stops wait for no start.
func HasStopsDue(s *state.State, node, system string) bool {
	for r := range s.SystemRefs(system) {
		if r.Node == node && r.Obsolete && (r.Phase == state.Stopping || state.CanStop(s, *r) == "") {
			return true
		}
	}
	return false
}

// ReplacesRunningProgram reports whether a new instance takes the place of a program that works on the same node, in an update, a rollback or a
// restart. A failover is not such a change, since the program may depend on what is gone.
func ReplacesRunningProgram(s *state.State, r state.Instance) bool {
	g, _ := s.Generation(r.System, r.First)
	works := func(old state.Instance) bool {
		return old.Obsolete && old.Node == r.Node && old.Phase == state.Active && !old.Trial
	}
	return slices.Contains([]string{state.KindDeploy, state.KindRollback, state.KindAuto, state.KindRestart}, g.Kind) && types.Runs(r.Spec.Type) &&
		slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), works)
}
