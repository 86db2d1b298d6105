package server

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestDataAreDeletedOnlyAfterASettledUndeploy(t *testing.T) {
	t.Parallel()
	ready := deploySettledPrecondition(mustJSON(api.DeployReply{System: "shop", Intent: 2}))
	for outcome, want := range map[state.Outcome]struct{ now, never bool }{
		state.Running: {}, state.Settled: {now: true}, state.Aborted: {never: true}, state.RolledBack: {never: true}, state.Superseded: {never: true},
	} {
		s := &state.State{}
		s.Intents = s.Intents.Set(state.SystemKey("shop", 2), state.Intent{Outcome: outcome})
		if now, never := ready(s); now != want.now || (never != nil) != want.never {
			t.Errorf("%s: %t, %v", outcome, now, never)
		}
	}
}

func TestUndoneDrainCancelsTheLeave(t *testing.T) {
	t.Parallel()
	for _, draining := range []bool{true, false} {
		s := &state.State{}
		s.Nodes = s.Nodes.Set("a", state.Node{ID: "a", Draining: draining}).Set("b", state.Node{ID: "b"})
		if now, never := nodeDrainedPrecondition(mustJSON(api.Node{ID: "a"}))(s); now != draining || (never == nil) != draining {
			t.Errorf("draining %t: %t, %v", draining, now, never)
		}
	}
}

func TestSequenceRefusesOtherRoutes(t *testing.T) {
	t.Parallel()
	for _, steps := range [][]api.Step{nil, {{Route: "/v1/sequence"}}, {{Route: api.StepGC}, {Route: "/v1/exec"}}} {
		if err := checkSequenceSteps(steps); api.CodeOf(err) != api.CodeUsage {
			t.Errorf("%v: %v", steps, err)
		}
	}
}
