package reconcile_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestPlanPromotion(t *testing.T) {
	t.Parallel()
	const segment = 16 << 20
	at := func(timeline uint32, end uint64) state.ServerCopy {
		return state.ServerCopy{Lineage: "ours", Timeline: timeline, End: end, Standby: true}
	}
	both := func(c *modeltest.Cluster) { c.Sync("n2"); c.Sync("n3") }
	then := func(steps ...func(*modeltest.Cluster)) []func(*modeltest.Cluster) { return steps }
	only := func(name string) func(*modeltest.Cluster) { return func(c *modeltest.Cluster) { c.Sync(name) } }
	dies := func(name string) func(*modeltest.Cluster) { return func(c *modeltest.Cluster) { c.Fenced(name) } }
	fails := func(ahead string) func(*modeltest.Cluster) {
		return func(c *modeltest.Cluster) { c.FailPrimary(ahead) }
	}
	type copies = reconcile.Copies
	for name, k := range map[string]struct {
		happens  []func(*modeltest.Cluster)
		copies   copies
		to, want string
	}{
		"it serves":                   {then(only("n3")), nil, "", "switchover to n3"},
		"none is in sync":             {nil, nil, "", "no replica of pg is in sync"},
		"to one that has to catch up": {nil, nil, "id-n3", "switchover to n3"},
		"to itself":                   {then(both), nil, "id-n1", "is on n1 already"},
		"the furthest":                {then(both, fails("")), copies{"id-n2": at(1, 5), "id-n3": at(1, 6)}, "", "deposal to n3"},
		"health before position":      {then(both, dies("n1")), copies{"id-n2": {Fault: "bad"}, "id-n3": at(1, 1)}, "", "failover to n3"},
		"the log before position":     {then(only("n3"), dies("n1")), copies{"id-n2": at(1, 9), "id-n3": at(1, 6)}, "", "failover to n3"},
		"timeline before position":    {then(dies("n1")), copies{"id-n2": at(1, 9*segment), "id-n3": at(2, 3*segment)}, "", "failover to n3, unproven"},
		"another lineage":             {then(dies("n1")), copies{"id-n2": {Lineage: "old", Timeline: 7}, "id-n3": at(1, 3*segment)}, "", "failover to n3, unproven"},
		"the archive has more":        {then(dies("n1")), copies{"id-n2": at(1, 2*segment)}, "", "--take-over --dry-run"},
		"a dead replica has more":     {then(only("n2"), dies("n1"), dies("n2")), copies{"id-n3": at(1, 3*segment)}, "", "promote pg --to n3"},
		"and a person insists":        {then(only("n2"), dies("n1"), dies("n2")), copies{"id-n3": at(1, 3*segment)}, "id-n3", "failover to n3, unproven"},
		"a failing primary has more":  {then(fails("")), copies{"id-n2": at(1, 3*segment)}, "", "Bring n1 back"},
		"to a damaged copy":           {then(both, dies("n1")), copies{"id-n2": {Fault: "bad"}}, "id-n2", "no usable copy of pg: bad"},
		"it waits for a dead one":     {then(fails("n2"), dies("n2")), nil, "id-n1", "in place to n1, unproven"},
	} {
		c := modeltest.NewReplicated(t, "replicas = 2")
		chain := c.AddSnapshot("pg", state.Snapshot{ID: "chain", Archive: state.Archive{Chain: "c", Lineage: "ours", LastWAL: "000000010000000000000002"}})
		c.Must(state.HoldSnapshots{Node: "id-n3", Items: []state.HeldSnapshot{{Key: chain.Key(), ID: chain.ID}}})
		for _, step := range k.happens {
			step(c)
		}
		p, err := reconcile.PlanPromotion(c.S, reconcile.PromoteRequest{System: "default", Service: "db", To: k.to}, k.copies)
		got := fmt.Sprintf("%s to %s%s", p.By, c.S.NodeName(p.Node), map[bool]string{true: ", unproven"}[p.Heir.Unproven])
		if refusal, refused := errors.AsType[*reconcile.Refusal](err); refused && strings.Contains(refusal.Message+" "+refusal.Hint, k.want) {
			continue
		}
		if err != nil || got != k.want {
			t.Errorf("%s: %s, %v; want %s", name, got, err, k.want)
		}
	}
}

// A deposed primary can give up no replica, and the next one acknowledges nothing before it serves.
func TestDeposalKeepsEveryCopy(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 2")
	c.Sync("n2")
	c.Sync("n3")
	c.FailPrimary("")
	c.Decide()
	all := c.S.Replication.At(modeltest.Server)
	drop := state.MarkReplica{Component: modeltest.Server, Node: primaryID, Replica: replicaID, Base: all.Replicas[0].Revision, Status: state.Async}
	if res := c.Apply(drop); !all.Deposed || res[0].Code != state.ErrGate || reconcile.CanPromise(c.S, modeltest.Server, primaryID) == "" {
		t.Fatalf("%+v: %+v", all, res)
	}
	c.Promote("n2")
	if best := reconcile.BestCopies(c.S, modeltest.Server, nil); fmt.Sprint(best) != "[id-n3 id-n1]" || !state.CommitRuleOf(c.S, modeltest.Server, replicaID).Blocked {
		t.Fatalf("while it is promoted, the best copies are %v", best)
	}
	c.Decide()
	c.Settle()
	if best := reconcile.BestCopies(c.S, modeltest.Server, nil); len(best) > 0 || state.CommitRuleOf(c.S, modeltest.Server, replicaID).Blocked {
		t.Fatalf("once it serves, the best copies are %v", best)
	}
	c.Sync("n1")
	if c.Decide(); c.Instance("pg").Node != replicaID {
		t.Error("the pin has brought it back to where it has just failed")
	}
}

// A primary goes back to a node on which it has just failed only if it can never start where it is.
func TestSuspectsSucceedOnlyWhereAPrimaryCannotStay(t *testing.T) {
	t.Parallel()
	type trouble struct{ ahead, sick string }
	for k, want := range map[trouble]bool{{}: false, {ahead: "n1"}: true, {sick: "disk full"}: false, {sick: state.SickFails + " at /"}: true} {
		c := modeltest.NewReplicated(t, "replicas = 1")
		c.Sync("n2")
		c.FailPrimary("")
		c.Decide()
		c.Promote("n2")
		c.Decide()
		c.Settle()
		c.Sync("n1")
		c.Sick("n2", k.sick)
		c.FailPrimary(k.ahead)
		if c.Decide(); c.S.Replication.At(modeltest.Server).Deposed != want {
			t.Errorf("%+v: %+v", k, c.S.Replication.At(modeltest.Server))
		}
	}
}

func TestTakeOverPassesOverADamagedReplica(t *testing.T) {
	t.Parallel()
	sound, damaged := state.ServerCopy{Lineage: "ours", Timeline: 1, End: 1 << 30, Standby: true}, state.ServerCopy{Fault: "bad"}
	for want, copies := range map[string]reconcile.Copies{
		"id-n2": {"id-n2": sound, "id-n3": sound}, "id-n3": {"id-n2": damaged, "id-n3": sound}, "": {"id-n2": damaged, "id-n3": damaged},
	} {
		c := modeltest.NewReplicated(t, "replicas = 2")
		chain := c.AddSnapshot("pg", state.Snapshot{ID: "chain", Archive: state.Archive{Chain: "c", Lineage: "ours", LastWAL: "000000010000000000000002"}})
		c.Must(state.HoldSnapshots{Node: "id-n3", Items: []state.HeldSnapshot{{Key: chain.Key(), ID: chain.ID}}})
		c.Sync("n2")
		c.Fenced("n1")
		p, err := reconcile.PlanRestore(reconcile.WithBestCopy(c.S, modeltest.Server, copies), reconcile.RestoreRequest{System: "default", Service: "pg", TakeOver: true})
		if err != nil || p.Heir.Node != want || p.Heir.Unproven != (want == "id-n3") || (p.Source.ID == chain.ID) != (want == "") {
			t.Errorf("want %q: %+v from %q, %v", want, p.Heir, p.Source.ID, err)
		}
	}
}

func TestCodeOfAFailureGoesBeforeItsText(t *testing.T) {
	t.Parallel()
	const released = "after its crash it waits to compare its data with a replica's"
	c := modeltest.NewReplicated(t, "replicas = 1")
	for _, k := range []struct {
		cause state.PrimaryCause
		text  string
		waits bool
	}{{state.PrimaryCompares, "other words", true}, {"", "it fails", false}, {state.PrimaryFaulty, released, false}, {"", released, true}, {"", "", false}} {
		c.Must(state.ReportPrimary{Component: modeltest.Server, Node: primaryID, Epoch: c.S.Custody.At(modeltest.Server).Epoch, Cause: k.cause, Failure: k.text})
		if got := reconcile.WaitsForAReplica(c.S.Replication.At(modeltest.Server)); got != k.waits {
			t.Errorf("%+v: %t", k, got)
		}
	}
}
