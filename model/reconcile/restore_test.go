package reconcile_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestMayOmit(t *testing.T) {
	t.Parallel()
	takeOver := func(manual bool) state.Custody {
		return state.Custody{Timeline: "t", Attempt: state.Attempt{Timeline: "t", Manual: manual}}
	}
	for name, c := range map[string]struct {
		custody              state.Custody
		verdict              state.SnapshotVerdict
		derived, constraints bool
	}{
		"restore":              {state.Custody{Node: "here"}, "", true, false},
		"restore of a bad one": {state.Custody{Node: "here"}, state.VerdictBad, true, true},
		"move":                 {state.Custody{From: "up"}, state.VerdictBad, false, false},
		"its source died":      {state.Custody{From: "down"}, "", true, false},
		"automatic take-over":  {takeOver(false), state.VerdictBad, true, false},
		"manual take-over":     {takeOver(true), state.VerdictBad, true, true},
	} {
		var s state.State
		s.Nodes = s.Nodes.Set("up", state.Node{}).Set("down", state.Node{Down: true})
		s.Custody = s.Custody.Set("s/db/c", c.custody)
		snap := state.Snapshot{System: "s", Service: "db", Container: "c", Verification: state.Verification{Verdict: c.verdict}}
		if derived, constraints := reconcile.MayOmit(&s, "here", snap); derived != c.derived || constraints != c.constraints {
			t.Errorf("%s: %v, %v", name, derived, constraints)
		}
	}
}

func TestNewestToRestoreSkipsBystanders(t *testing.T) {
	t.Parallel()
	var s state.State
	for i, bystander := range []bool{false, false, true} {
		snap := state.Snapshot{System: "s", Service: "db", Container: "c", Generation: uint64(i + 1), Of: 1, Incidental: true, Bystander: bystander}
		s.Snapshots = s.Snapshots.Set(snap.Key(), snap)
	}
	if snap, _ := reconcile.NewestToRestore(&s, "s/db/c"); snap.Generation != 2 {
		t.Errorf("snapshot %d", snap.Generation)
	}
}

func TestRestoreWhoseSourceDies(t *testing.T) {
	t.Parallel()
	failover := func(c *modeltest.Cluster) { c.Fenced("n1"); c.Decide(); c.Promote("n2") }
	otherDeath := func(c *modeltest.Cluster) { c.Down("n2") }
	reboot := func(c *modeltest.Cluster) { c.Down("n1"); c.Decide(); c.Up("n1") }
	for name, test := range map[string]struct {
		holder  string
		reached state.Phase // by the new instance, before the fault
		isSaved bool
		fault   func(*modeltest.Cluster)
		want    state.Outcome
	}{
		"with the primary":                {primaryID, state.Planned, false, failover, state.RolledBack},
		"the replica has it":              {replicaID, state.Planned, false, failover, state.Settled},
		"the primary comes back":          {primaryID, state.Planned, false, reboot, state.Settled},
		"it comes back, after the save":   {primaryID, state.Prepared, true, reboot, state.Settled},
		"on another node":                 {replicaID, state.Planned, false, otherDeath, state.RolledBack},
		"on another node, after the save": {replicaID, state.Prepared, true, otherDeath, state.RolledBack},
		"on another node, after the load": {replicaID, state.Restored, true, otherDeath, state.Settled},
	} {
		for _, service := range []string{"db", "pg"} {
			t.Run(service+", "+name, func(t *testing.T) {
				t.Parallel()
				c := modeltest.NewReplicated(t, "replicas = 1")
				c.Sync("n2")
				c.Decide()
				component := beginRestore(t, c, service, test.holder)
				until(t, c, func() bool {
					return c.Instance(service).Phase == test.reached && test.isSaved == (c.S.Custody.At(component).Node == "")
				})
				test.fault(c)
				until(t, c, func() bool { c.Decide(); return c.Intent(c.S.Systems.At("default").Intent).Outcome.Final() })
				in, hasOldData := c.Intent(2), c.S.Custody.At(component).Timeline == ""
				if in.Outcome != test.want || hasOldData != (test.want == state.RolledBack) || c.Instance("web").Phase != state.Active {
					t.Errorf("the restore is %s (%s), with %+v", in.Outcome, in.Reason, c.S.Custody.At(component))
				}
				if hasOldData && !strings.Contains(in.Reason, "no node that is up has") {
					t.Errorf("the reason is %q", in.Reason)
				}
			})
		}
	}
}

// beginRestore deploys the return to a snapshot that one node holds.
func beginRestore(t *testing.T, c *modeltest.Cluster, service, holder string) (component string) {
	t.Helper()
	r, in := c.Instance(service), c.Intent(c.S.Systems.At("default").Intent)
	c.Must(state.TakeSnapshot{Epoch: c.S.Nodes.At(holder).Epoch, Foreign: holder != r.Node,
		Snapshot: state.Snapshot{System: r.System, Service: service, Container: r.Container, ID: "source", Node: holder, At: modeltest.Epoch}})
	source, _ := c.S.SnapshotByID(r.CustodyKey(), "source")
	m, diags := reconcile.RestorePlan{Instance: r, Source: source, Node: r.Node}.Compose(config.ParseKnown, c.S, in)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, r.System, m).Commands(diff.Draft{ID: "restore", Kind: state.KindDeploy, Source: in.Source,
		Packages: in.Packages, Schemas: in.Schemas, At: modeltest.Epoch})...)
	return r.CustodyKey()
}
