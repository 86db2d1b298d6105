package change

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestActionPlans(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}") + modeltest.Service("web", `depends_on = { db = "db" }`) + modeltest.Service("solo", "state {}"))
	text := func(p api.ActionPlan, err error) string {
		if err != nil {
			return "refused: " + err.Error()
		}
		return fmt.Sprintf("%+v", p)
	}
	says := func(got string, wants ...string) {
		t.Helper()
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("%q is not in %s", want, got)
			}
		}
	}
	restore := func(req api.RestoreRequest) string {
		req.System = "default"
		return text(restorePlan(c.S, req))
	}

	home := c.S.NodeName(c.Instance("db").Node)
	says(text(DrainPlan(c.S, api.DrainRequest{Node: home}, nil, func(string) bool { return true })), "Action:move Service:db", "its data moves with it")
	says(text(DrainPlan(c.S, api.DrainRequest{Node: home}, nil, func(string) bool { return false })), "Plans:[]")

	says(restore(api.RestoreRequest{Service: "db"}), "refused: there is no snapshot")
	says(restore(api.RestoreRequest{Service: "web"}), "refused: web has no managed state")
	snap := c.AddSnapshot("db", state.Snapshot{ID: "a"})
	says(restore(api.RestoreRequest{Service: "db"}), "stop first: web", "is saved", "Action:restart Service:db", "Generation:1")
	c.Judge(c.AddSnapshot("solo", state.Snapshot{ID: "b"}), state.VerdictBad)
	says(restore(api.RestoreRequest{Service: "solo"}), "refused: snapshot 1")
	says(restore(api.RestoreRequest{Service: "solo", Generation: 1}), "Warnings:[snapshot 1 has failed", "Action:restart Service:solo")

	c.Fenced(home)
	says(restore(api.RestoreRequest{Service: "db"}), "refused: the data of db is on "+home)
	says(restore(api.RestoreRequest{Service: "db", TakeOver: true}), "refused: no node that is up")
	snap.Holders = []string{"id-n1", "id-n2"}
	c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
	says(restore(api.RestoreRequest{Service: "db", TakeOver: true}), "the current data is not saved first", "Action:move Service:db")
}

func TestRestoreStartsNoStoppedUser(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "")
	web := c.Instance("web")
	web.Halted = "ann"
	c.S.Instances = c.S.Instances.Set(web.Key, web)
	snap := c.AddSnapshot("db", state.Snapshot{ID: "old"})
	u, err := planChange(c.S, restorePlanRequest(c.S, c.Instance("db"), snap), nil)
	if err != nil || !slices.ContainsFunc(u.plan.Added, func(r state.InstanceSpec) bool { return r.Service == "web" && r.Halted != "" }) {
		t.Errorf("%+v, %v", u.plan.Changes, err)
	}
}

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

// A service that is pinned to its dead node can be taken over only after a deployment has lifted the pin.
func TestTakeOverNeedsANodeForTheService(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	db := modeltest.Service("db", "state {}")
	c.Run(db + modeltest.Pin(`db = ["n3"]`))
	snap := c.AddSnapshot("db", state.Snapshot{ID: "old", At: modeltest.Epoch})
	snap.Holders = []string{"id-n1", "id-n3"}
	c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
	c.Fenced("n3")
	req := api.RestoreRequest{System: "default", Service: "db", TakeOver: true}
	if _, err := decideRestore(c.S, req); err == nil || !strings.Contains(err.Error(), "would not bring db back") {
		t.Errorf("with the pin: %v", err)
	}
	if _, diags := c.Compose(db + modeltest.Pin(`db = ["n1"]`)); !diags.HasErrors() || !strings.Contains(diags[0].Hint, "without the pin") {
		t.Errorf("with another pin: %v", diags)
	}
	c.Deploy(db)
	if _, err := decideRestore(c.S, req); err != nil {
		t.Errorf("without the pin: %v", err)
	}
}
