package plan

import (
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// StoresBeforeUpdate returns the State after a plan, and the running instances whose data gets an automatic snapshot first. It omits instances that
// move, and servers that archive their WAL, which need no pause.
func StoresBeforeUpdate(p diff.Plan, s *state.State, d diff.Draft) (then *state.State, running []state.Instance) {
	hasData := false
	for range s.Custody.Refs(p.System + "/") {
		hasData = true
		break
	}
	if len(p.Added) == 0 || !hasData {
		return s, nil
	}
	d.ID = "forecast"
	then, _ = state.Apply(s, s.Index+1, p.Commands(d))
	if then.Systems.At(p.System).Generation == p.Base { // State.Apply has rejected the simulated plan, and will reject the real deployment too.
		return s, nil
	}
	saved := timelines.SavedBy(then, then.UpdateUnderWay(p.System))
	for _, r := range then.SystemInstances(p.System) {
		held := then.Custody.At(r.CustodyKey())
		_, isEndangered := saved[r.CustodyKey()]
		staysHere := held.Node == r.Node && !then.Nodes.At(r.Node).Down && !state.MustMove(then, r.InstanceSpec)
		wantsOne := isEndangered && !then.Policy(p.System, r.Service).NotAtUpgrade || held.LeavesTimeline()
		if r.HasSnapshots() && r.Phase == state.Active && staysHere && wantsOne && !types.Of(r.Spec.Type).Archives {
			running = append(running, r)
		}
	}
	return then, running
}

func connectionsOf(services []*config.Service) map[string][]string {
	all := map[string][]string{}
	for _, s := range services {
		if len(s.ConnectsTo) > 0 {
			all[s.Name] = query.SortedValues(s.ConnectsTo)
		}
	}
	return all
}
