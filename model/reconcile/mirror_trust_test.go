package reconcile_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func replicaOf(c *modeltest.Cluster) state.Replica {
	return c.S.Replication.At(modeltest.Mirror).Replicas[0]
}

func accepts(c *modeltest.Cluster, cmd state.Command) bool { return c.Apply(cmd)[0].Code == state.OK }

func markReplica(c *modeltest.Cluster, status state.ReplicaStatus) state.MarkReplica {
	primary := c.S.Replication.At(modeltest.Mirror).Primary
	return state.MarkReplica{Component: modeltest.Mirror, Node: primary, Replica: replicaOf(c).Node, Base: replicaOf(c).Revision, Status: status}
}

func TestTokenOfACleanStopIsValidForOneStart(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		between func(c *modeltest.Cluster, start state.StartCopy, primary, replica string)
		trusted bool
	}{
		"a reboot":        {func(c *modeltest.Cluster, _ state.StartCopy, _, replica string) { c.Fenced(replica); c.Up(replica) }, true},
		"a start":         {func(c *modeltest.Cluster, start state.StartCopy, _, _ string) { c.Must(start) }, false},
		"a rebuilt log":   {func(c *modeltest.Cluster, _ state.StartCopy, _, _ string) { c.S = c.S.WithUnprovenReplicas() }, false},
		"a start offline": {func(c *modeltest.Cluster, _ state.StartCopy, _, replica string) { c.SyncOf(modeltest.Mirror, replica) }, false},
		"a later stop": {func(c *modeltest.Cluster, start state.StartCopy, _, _ string) {
			c.Must(state.StopCopy{Component: start.Component, Node: start.Node, Epoch: c.S.Nodes.At(start.Node).Epoch, Token: "later"})
		}, false},
	} {
		c, primary, replica := modeltest.NewMirrored(t, "")
		c.Must(markReplica(c, state.Async))
		c.Must(state.StopCopy{Component: modeltest.Mirror, Node: "id-" + replica, Epoch: c.S.Nodes.At("id-" + replica).Epoch, Token: "first"})
		start := state.StartCopy{Component: modeltest.Mirror, Node: "id-" + replica, Token: "first"}
		k.between(c, start, primary, replica)
		if accepts(c, state.StartCopy{Component: modeltest.Mirror, Node: "id-" + primary, Token: "first"}) || accepts(c, start) != k.trusted {
			t.Errorf("after %s, trusted is not %t", name, k.trusted)
		}
	}
}

func TestUntrustedPrimaryYieldsOnlyToAReplicaThatStayedUp(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		policy                            string
		trusted, rebooted, behind, yields bool
	}{
		"the replica stayed up": {yields: true},
		"take_over is never":    {policy: `take_over = "never"`, yields: true},
		"a clean stop":          {trusted: true},
		"both have rebooted":    {rebooted: true},
		"it is not in sync":     {behind: true},
	} {
		c, _, replica := modeltest.NewMirrored(t, k.policy)
		var own reconcile.MirrorCopy
		if k.trusted {
			own.Partner = "id-" + replica
		}
		if k.behind {
			c.Must(markReplica(c, state.Async))
		}
		if got := reconcile.YieldsToReplica(c.S, modeltest.Mirror, own, reconcile.Copies{"id-" + replica: {Standby: true, Current: !k.rebooted}}); got != k.yields {
			t.Errorf("%s: yields is %t", name, got)
		}
	}
}

func TestCopiesAreComparedEachWeek(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	isDue := func(node string, after time.Duration) bool {
		_, due := reconcile.DueComparison(c.S, modeltest.Mirror, "id-"+node, modeltest.Epoch.Add(after))
		return due
	}
	if !isDue(primary, 0) || isDue(replica, 0) {
		t.Error("a mirror that was never compared is due at once, on its primary")
	}
	c.Must(state.ReportComparison{Component: modeltest.Mirror, Node: "id-" + primary, Replica: "id-" + replica, Base: replicaOf(c).Revision, At: modeltest.Epoch})
	c.Drain(primary, true)
	adapt(c)
	c.SyncOf(modeltest.Mirror, c.S.NodeName(replicaOf(c).Node))
	if isDue(replica, 6*24*time.Hour) || !isDue(replica, 7*24*time.Hour) {
		t.Error("after a switchover, the next comparison is not a week after the last")
	}
}

func TestDifferingReplicaIsSavedBeforeItIsRepaired(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	own := reconcile.MirrorCopy{Disk: reconcile.DiskCurrent, Link: reconcile.LinkInSync,
		Lineage: c.S.Replication.At(modeltest.Mirror).Lineage()}
	c.Must(state.ReportComparison{Component: modeltest.Mirror, Node: "id-" + primary, Replica: "id-" + replica, Base: replicaOf(c).Revision, At: modeltest.Epoch, Differs: true})
	early := markReplica(c, state.CatchingUp)
	if step := reconcile.NextForMirror(c.S, modeltest.Mirror, "id-"+replica, own); step != reconcile.MirrorSave || accepts(c, early) {
		t.Fatalf("the replica's next step is %s, or it may catch up unsaved", step)
	}

	before := c.S
	c.Fenced(primary)
	if _, _, due := reconcile.Promotion(c.S, modeltest.Mirror, "id-"+replica); due || reconcile.NextForMirror(c.S, modeltest.Mirror, "id-"+replica, own) != reconcile.MirrorRest {
		t.Error("without its primary, the replica is promoted or changed")
	}
	c.S = before

	c.Must(state.ReportCopySaved{Component: modeltest.Mirror, Node: "id-" + replica, Base: replicaOf(c).Revision})
	if accepts(c, early) {
		t.Error("a mark from before the repair counts")
	}
	if c.SyncOf(modeltest.Mirror, replica); replicaOf(c).Difference != "" {
		t.Error("the difference outlasts its repair")
	}
}

func TestMirrorThatDoesNotMountIsLeftForSnapshots(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	numbers := map[string]uint64{}
	for _, service := range []string{"db", "web"} {
		numbers[service] = c.AddSnapshot(service, state.Snapshot{ID: service, Of: 1, At: modeltest.Epoch}).Generation
	}
	restore := func(service string, number uint64) (reconcile.RestorePlan, error) {
		return reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: service, Generation: number, TakeOver: true})
	}
	r := c.Instance("db")
	takeOver := state.TakeOver{System: r.System, Service: r.Service, Container: r.Container, Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Snapshot: numbers["db"], Forced: true}
	if accepts(c, takeOver) {
		t.Fatal("data were taken from a mirror that serves")
	}
	lineage := c.S.Replication.At(modeltest.Mirror).Lineage()
	c.Fenced(replica)
	c.Must(state.ReportPrimary{Component: modeltest.Mirror, Node: "id-" + primary, Epoch: c.S.Custody.At(modeltest.Mirror).Epoch, Failure: "damaged", Cause: state.MirrorDoesNotMount})
	if _, err := restore("db", 0); !strings.Contains(fmt.Sprint(err), replica+" has another copy") {
		t.Errorf("without a number: %v", err)
	}
	for service, number := range numbers {
		p, err := restore(service, number)
		if err != nil {
			t.Fatal(err)
		}
		lease, err := p.Lease(c.S, false)
		if err != nil {
			t.Fatal(err)
		}
		c.Must(p.TakeOver(c.S, lease, true, modeltest.Epoch))
	}
	if _, awaited := c.S.AwaitedLoss(r.CustodyKey(), "id-"+replica); !awaited || c.S.Replication.At(modeltest.Mirror).Lineage() == lineage {
		t.Errorf("the mirror has not ended, or nobody waits for the other copy: %+v", c.S.Replication.At(modeltest.Mirror))
	}
}

func TestDrainWaitsForTheNewReplicaOfAMirror(t *testing.T) {
	t.Parallel()
	for _, ofPrimary := range []bool{false, true} {
		c, primary, drained := modeltest.NewMirrored(t, "")
		if ofPrimary {
			drained = primary
		}
		c.Drain(drained, true)
		adapt(c)
		waiting := plan.DrainedReplicas(config.ParseKnown, c.S, "default")
		if len(waiting) != 1 || waiting[0].Stays || waiting[0].Node != "id-"+drained || !strings.Contains(plan.MayLeave(config.ParseKnown, c.S, "id-"+drained), "not in sync yet") {
			t.Errorf("the drain of %s waits for %+v", drained, waiting)
		}
		c.SyncOf(modeltest.Mirror, c.S.NodeName(replicaOf(c).Node))
		if waiting := plan.DrainedReplicas(config.ParseKnown, c.S, "default"); len(waiting) > 0 {
			t.Errorf("the drain of %s still waits for %+v", drained, waiting)
		}
	}
}

func TestPrimaryThatIsToMoveLetsItsReplicaGetInSyncWithoutALease(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	c.Must(markReplica(c, state.Async))
	c.Must(markReplica(c, state.CatchingUp))
	c.Drain(primary, true)
	c.Decide()
	key := state.LeaseKeyOf(modeltest.Mirror)
	lease := c.S.Leases.At(key)
	lease.Wanted.Term = state.Unlimited
	c.S.Leases = c.S.Leases.Set(key, lease)
	streams := map[string]reconcile.Stream{"id-" + replica: {Near: true, CaughtUp: replicaOf(c).Revision}}
	if marks := reconcile.ReplicaMarks(c.S, modeltest.Mirror, "id-"+primary, streams, false); len(marks) != 1 || marks[0].Status != state.Sync {
		t.Errorf("the move waits for Sync, and the primary proposes %+v", marks)
	}
}
