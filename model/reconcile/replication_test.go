package reconcile_test

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const primaryID, replicaID = "id-n1", "id-n2"

// withReplica returns a server on n1 whose replica on n2 has a status.
func withReplica(t *testing.T, more string, status state.ReplicaStatus) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2")
	c.Run(modeltest.CarriedDatabase("replicas = 1\n"+more) + modeltest.Pin(`pg = ["n1"]`))
	c.Decide()
	for _, next := range []state.ReplicaStatus{state.CatchingUp, state.Sync} {
		if onlyReplica(c).Status != status {
			c.Must(markOf(c, primaryID, next))
		}
	}
	c.Decide()
	return c
}

func onlyReplica(c *modeltest.Cluster) state.Replica {
	return c.S.Replication.At(modeltest.Server).Replicas[0]
}

func markOf(c *modeltest.Cluster, by string, status state.ReplicaStatus) state.MarkReplica {
	return state.MarkReplica{Component: modeltest.Server, Node: by, Replica: replicaID, Base: onlyReplica(c).Revision, Status: status}
}

func TestReplicaMarks(t *testing.T) {
	t.Parallel()
	stalled := reconcile.Stream{Stalled: reconcile.ReplicaTimeout}
	for name, k := range map[string]struct {
		more       string
		stream     reconcile.Stream
		proven     bool
		from, want state.ReplicaStatus
	}{
		"far behind":             {from: state.Async},
		"near":                   {from: state.Async, stream: reconcile.Stream{Near: true}, proven: true, want: state.CatchingUp},
		"an earlier proof":       {from: state.CatchingUp, stream: reconcile.Stream{Near: true, CaughtUp: 1}},
		"proven":                 {from: state.CatchingUp, proven: true, want: state.Sync},
		"a short stall":          {from: state.Sync, stream: reconcile.Stream{Stalled: time.Second}},
		"a long stall":           {from: state.Sync, stream: stalled, want: state.Async},
		"the last one of strict": {from: state.Sync, stream: stalled, more: "strict = true"},
	} {
		c := withReplica(t, k.more, k.from)
		if k.proven {
			k.stream.CaughtUp = onlyReplica(c).Revision
		}
		var want []state.MarkReplica
		if k.want != "" {
			want = append(want, markOf(c, primaryID, k.want))
		}
		if got := reconcile.ReplicaMarks(c.S, modeltest.Server, primaryID, map[string]reconcile.Stream{replicaID: k.stream}, false); !slices.Equal(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestOnlyThePrimaryVouchesForAReplica(t *testing.T) {
	t.Parallel()
	c := withReplica(t, "", state.CatchingUp)
	late := markOf(c, primaryID, state.Sync)
	if code := c.Apply(markOf(c, replicaID, state.Sync))[0].Code; code != state.ErrDenied {
		t.Errorf("the replica calls itself in sync: %v", code)
	}
	c.Must(markOf(c, replicaID, state.Async))
	c.Must(markOf(c, primaryID, state.CatchingUp))
	if code := c.Apply(late)[0].Code; code != state.ErrStale {
		t.Errorf("a proof from before the replica was cloned anew: %v", code)
	}
}

func TestPrimaryHasALeaseOnlyWithAReplica(t *testing.T) {
	t.Parallel()
	for status, want := range map[state.ReplicaStatus]time.Duration{state.Async: state.Unlimited, state.CatchingUp: 3 * time.Second} {
		c := withReplica(t, "", status)
		for _, key := range []string{"default/pg", "default/db"} {
			if got := c.S.Leases.At(key).Wanted.Term; got != want {
				t.Errorf("%s with a replica that is %s: %v, want %v", key, status, got, want)
			}
		}
		if asked := reconcile.Promisers(c.S, primaryID)[modeltest.Server]; slices.Contains(asked, replicaID) != (status != state.Async) {
			t.Errorf("with a replica that is %s it asks %v", status, asked)
		}
	}
}

func TestPromisesEndBeforeThePromotion(t *testing.T) {
	t.Parallel()
	c := withReplica(t, "", state.Sync)
	promised := reconcile.Own{Promised: map[string]bool{modeltest.Server: true}}
	for _, service := range []string{"pg", "db"} {
		if r := c.Instance(service).InstanceSpec; reconcile.MayRun(c.S, r, reconcile.Own{}) || !reconcile.MayRun(c.S, r, promised) {
			t.Errorf("without a lease, %s does not depend on the promise", service)
		}
	}
	if _, _, due := reconcile.Promotion(c.S, modeltest.Server, replicaID); due || reconcile.CanPromise(c.S, modeltest.Server, primaryID) != "" {
		t.Fatal("the replica gives up a primary that is up")
	}
	c.Fenced("n1")
	promote, _, due := reconcile.Promotion(c.S, modeltest.Server, replicaID)
	if !due || reconcile.CanPromise(c.S, modeltest.Server, primaryID) == "" {
		t.Fatal("the replica holds on to a primary that is fenced")
	}
	c.Must(promote)
	if c.Decide(); !reconcile.AwaitsPromise(c.S, c.Instance("pg").InstanceSpec) {
		t.Error("the new primary does not wait out its promise")
	}
	if rule := state.CommitRuleOf(c.S, modeltest.Server, primaryID); !rule.Blocked {
		t.Errorf("the former primary acknowledges commits: %+v", rule)
	}
}

func TestShutdownIsASwitchover(t *testing.T) {
	t.Parallel()
	c := withReplica(t, "", state.Sync)
	c.Must(state.SwitchOff{ID: primaryID, Epoch: c.S.Nodes.At(primaryID).Epoch})
	promote, delay, due := reconcile.Promotion(c.S, modeltest.Server, replicaID)
	if !due || delay > 0 {
		t.Fatalf("the promotion is due: %v, after %v", due, delay)
	}
	c.Must(promote)
	if c.Decide(); reconcile.AwaitsPromise(c.S, c.Instance("pg").InstanceSpec) {
		t.Error("the new primary waits out its promise to one that has stopped")
	}
}

func TestRemovedPrimaryLeavesItsDataToTheReplica(t *testing.T) {
	t.Parallel()
	for status, want := range map[state.ReplicaStatus]string{state.Sync: replicaID, state.CatchingUp: ""} {
		c := withReplica(t, "", status)
		c.Fenced("n1")
		c.Must(state.RemoveNode{ID: primaryID})
		if status != state.Sync { // it waits for a person
			c.Must(state.StartEmpty{Component: modeltest.Server, Epoch: c.Index})
		}
		for _, component := range []string{modeltest.Server, "default/db/postgresql-database"} {
			if got := c.S.Custody.At(component).Node; got != want {
				t.Errorf("with a replica that is %s, %s is on %q", status, component, got)
			}
		}
	}
}

func TestFailoverWhileADatabaseLeavesItsServer(t *testing.T) {
	t.Parallel()
	c := withReplica(t, "", state.Sync)
	c.Deploy(`service "db" { type = "postgresql-database" }` + "\n" + modeltest.Pin(`db = ["n2"]`))
	c.Fenced("n1")
	c.Promote("n2")
	c.Decide()
	c.Settle()
	if db := c.Instance("db"); c.Intent(2).Outcome != state.RolledBack || db.Phase != state.Active || db.Carrier != modeltest.Server {
		t.Errorf("the deployment is %s, and db is %s in %q", c.Intent(2).Outcome, db.Phase, db.Carrier)
	}
}

// With custody, a database that its recovered server lacks is an error. Without, it would be created empty.
func TestRecoveredDatabaseHasCustodyBeforeItStarts(t *testing.T) {
	t.Parallel()
	const database = "default/db/postgresql-database"
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Announce(types.AttrPostgreSQL, "15::", "n1")
	c.S = c.S.WithRecovered([]state.RecoveredState{{Component: database, Carrier: modeltest.Server}}, modeltest.Epoch)
	c.Deploy(modeltest.CarriedDatabase(""))
	for _, service := range []string{"web", "db", "pg", "pg", "pg"} {
		c.Advance(c.Instance(service))
	}
	if db := c.Instance("db"); db.Phase != state.Prepared || !c.S.Custody.At(database).IsWith(db.InstanceSpec) {
		t.Errorf("db is %s, with %+v", db.Phase, c.S.Custody.At(database))
	}
}

func TestStraysLeaveRoomForARestoreToATime(t *testing.T) {
	t.Parallel()
	c := withReplica(t, "", state.Sync)
	stray := state.TakeSnapshot{Foreign: true, Epoch: c.S.Nodes.At(primaryID).Epoch,
		Snapshot: state.Snapshot{System: "default", Service: "pg", Container: types.PostgreSQLServer, Node: primaryID, Stray: true}}
	for range state.MaxStrays {
		stray.Snapshot.ID += "x"
		c.Must(stray)
	}
	if stray.Snapshot.ID = "more"; c.Apply(stray)[0].Code != state.ErrLimit {
		t.Error("the strays have no limit")
	}
	stray.Snapshot.Archive.Target = modeltest.Epoch
	c.Must(stray)
}

func TestPrimaryGetsAReplicaOnceItsFailureEnds(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 1\nstrict = true")
	c.Fenced("n2")
	c.FailPrimary("")
	c.Must(state.RemoveNode{ID: replicaID})
	c.Decide()
	_, memory, _ := reconcile.Decide(c.S, reconcile.View{}, reconcile.Memory{}, modeltest.Epoch)
	c.Must(state.ReportPrimary{Component: modeltest.Server, Node: primaryID, Epoch: c.S.Custody.At(modeltest.Server).Epoch})
	cmds, _, _ := reconcile.Decide(c.S, reconcile.View{}, memory, modeltest.Epoch)
	c.Must(cmds...)
	if got := c.Replicas(); got != "n1: n3" {
		t.Errorf("the server is on %q", got)
	}
}
