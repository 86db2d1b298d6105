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

// ReplacedPrograms returns the sorted keys of the working programs on its node whose place a new instance takes in an update, a rollback or a
// restart. A failover is not such a change, since the program may depend on what is gone.
func ReplacedPrograms(s *state.State, r state.Instance) (keys []string) {
	g, _ := s.Generation(r.System, r.First)
	if !slices.Contains([]string{state.KindDeploy, state.KindRollback, state.KindAuto, state.KindRestart}, g.Kind) || !types.Runs(r.Spec.Type) {
		return nil
	}
	for _, old := range s.ServiceInstances(r.System, r.Service) {
		if old.Obsolete && old.Node == r.Node && old.Phase == state.Active && !old.Trial {
			keys = append(keys, old.Key)
		}
	}
	slices.Sort(keys)
	return keys
}

// IsCommanded reports whether a step carries out a change such as a deployment or a restart, unlike a repair, which may repeat for ever.
func IsCommanded(s *state.State, r state.Instance, kind StepKind) bool {
	g, _ := s.Generation(r.System, r.First)
	isFirstStart := kind == StepStart && r.Retry == 0 && r.OnDemand == nil && state.IsAdjustment(g.Kind)
	return Deployed(s, r) || isFirstStart || kind == StepSave && r.Obsolete
}
