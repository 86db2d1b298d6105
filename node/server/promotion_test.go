package server

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestTakeOverPrefersAReplica(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 1")
	c.Sync("n2")
	c.Fenced("n1")
	req := api.RestoreRequest{System: "default", Service: "db", TakeOver: true}
	for s, want := range map[*state.State]api.Promotion{c.S: {Node: "n2"}, c.S.WithUnprovenReplicas(): {Node: "n2", Unproven: true}} {
		if p, err := restorePlan(s, req); err != nil || p.Promotion == nil || *p.Promotion != want || p.Plans[0].Empty {
			t.Errorf("want %+v: %+v, %v", want, p, err)
		}
		if states := statesOf(s, "id-n1"); len(states) != 2 || states[0].Server != "pg" || states[1].Promotion == nil || *states[1].Promotion != want {
			t.Errorf("a removal, want %+v: %+v", want, states)
		}
		cmd := state.Promote{Component: modeltest.Server, Node: "id-n2", Base: state.Heir(s, modeltest.Server).Revision, Forced: true}
		refused := state.CanPromote(s, cmd) != ""
		if cmd.Unproven = true; refused != want.Unproven || state.CanPromote(s, cmd) != "" {
			t.Errorf("%+v: refused without a person's consent: %v; with it: %q", want, refused, state.CanPromote(s, cmd))
		}
	}
	c.Down("n2")
	if _, err := restorePlan(c.S, req); err == nil || !strings.Contains(err.Error(), "so is n2") {
		t.Errorf("with the replica down too: %v", err)
	}
}

// The failover may finish while the operator reads the question.
func TestLateTakeOverRestoresNothing(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 1")
	for _, service := range []string{"db", "pg"} {
		c.AddSnapshot(service, state.Snapshot{ID: "old", At: modeltest.Epoch})
		req := api.RestoreRequest{System: "default", Service: service}
		if _, err := decideRestore(c.S, req); err != nil {
			t.Fatal(err)
		}
		req.TakeOver = true
		if _, err := decideRestore(c.S, req); err == nil || !strings.Contains(err.Error(), "nothing to take over") {
			t.Errorf("%s: %v", service, err)
		}
	}
}
