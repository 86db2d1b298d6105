package reconcile_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const dbCustody = "default/db/process"

// dbOn is a model of one service with state, on one node.
func dbOn(node string) string {
	return modeltest.Service("db", "state { managed = true }") + fmt.Sprintf("distribution {\n pin = { db = [%q] }\n}\n", node)
}

// moving has db active on n1, a generation that wants it on n2, and n2's instance prepared.
func moving(t *testing.T) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 3)
	c.Run(dbOn("n1"))
	c.Deploy(dbOn("n2"))
	if v := c.Report(c.InstanceOn("n2"), state.Prepared, ""); v.Code != state.OK {
		t.Fatal(v)
	}
	return c
}

func TestRollbackWhileItsStateIsSaved(t *testing.T) {
	t.Parallel()
	c := moving(t)
	if v := c.Claim(c.InstanceOn("n1"), state.Saving); v.Code != state.OK {
		t.Fatal(v)
	}
	c.Deploy(dbOn("n1"))
	if v := c.Report(c.InstanceOn("n1"), state.Saved, "state"); v.Code != state.OK {
		t.Fatal(v)
	}
	if cu := c.S.Custody.At(dbCustody); cu.Node != "id-n1" || cu.Snapshot != "" {
		t.Errorf("custody %+v", cu)
	}
	c.Settle()
	if cu := c.S.Custody.At(dbCustody); c.Where() != "db@n1" || cu.Node != "id-n1" || len(c.S.SystemInstances("default")) != 1 {
		t.Errorf("%s, %+v, %+v", c.Where(), cu, c.S.SystemInstances("default"))
	}
}

func TestNothingIsSavedForANodeThatIsNotReady(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Run(dbOn("n1"))
	c.Deploy(dbOn("n2"))
	c.Down("n2")
	if why := state.CanSave(c.S, c.InstanceOn("n1")); why == "" {
		t.Error("the instance on n1 would be stopped for a node that is down")
	}
	c.Up("n2")
	c.Settle()
	if c.Where() != "db@n2" {
		t.Error(c.Where())
	}
}

func TestStateOfARemovedNode(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{true, false} {
		c := modeltest.NewCluster(t, 3)
		c.Run(dbOn("n1"))
		snap := state.Snapshot{System: "default", Service: "db", Container: "process", ID: "old", Node: "id-n1"}
		c.Must(state.TakeSnapshot{Snapshot: snap, Epoch: c.S.Nodes.At("id-n1").Epoch})
		if held {
			c.Must(state.HoldSnapshots{Node: "id-n3", Items: []state.HeldSnapshot{{Key: state.SnapshotKey("default", "db", "process", 1), ID: "old"}}})
		}
		c.Fenced("n1")
		c.Must(state.RemoveNode{ID: "id-n1", At: modeltest.Epoch})
		if cu := c.S.Custody.At(dbCustody); cu.Node != "" || (cu.Snapshot == "old") != held {
			t.Errorf("held %v: custody %+v", held, cu)
		}
		if !held { // the service does not start empty by itself
			c.Deploy(dbOn("n2"))
			c.Must(state.StartEmpty{Component: dbCustody, Epoch: c.S.Custody.At(dbCustody).Epoch})
		}
		c.Run(dbOn("n2"))
		if c.Where() != "db@n2" || c.S.Custody.At(dbCustody).Node != "id-n2" {
			t.Errorf("held %v: %s, %+v", held, c.Where(), c.S.Custody.At(dbCustody))
		}
	}
}

// A restore waits for somebody who has the state, and does not fail for want of him.
func TestRestoreWaitsForAHolder(t *testing.T) {
	t.Parallel()
	c := moving(t)
	c.Claim(c.InstanceOn("n1"), state.Saving)
	c.Report(c.InstanceOn("n1"), state.Saved, "state")
	c.Down("n1")
	if why := state.CanRestore(c.S, c.InstanceOn("n2")); why == "" {
		t.Error("there is nobody to restore it from")
	}
	c.Up("n1")
	c.Settle()
	if c.Where() != "db@n2" {
		t.Error(c.Where())
	}
}

func TestOwnerOfKeptStateStays(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(dbOn("n1"))
	uid := c.Instance("db").Spec.UID
	c.Run(modeltest.Service("other", ""))
	c.Run(dbOn("n1") + modeltest.Service("third", ""))
	if got := c.Instance("db").Spec.UID; got != uid || uid == 0 {
		t.Errorf("user id %d became %d, and its files belong to the first", uid, got)
	}
	if c.Instance("third").Spec.UID == uid {
		t.Error("the user id was given away")
	}
}

func TestSavingIsTriedAnewByTheNextDeploy(t *testing.T) {
	t.Parallel()
	c := moving(t)
	c.Claim(c.InstanceOn("n1"), state.Saving)
	if v := c.Report(c.InstanceOn("n1"), state.Failed, ""); v.Code != state.OK || !c.InstanceOn("n1").SaveFailed {
		t.Fatalf("%+v %+v", v, c.InstanceOn("n1"))
	}
	c.Deploy(dbOn("n3"))
	if r := c.InstanceOn("n1"); r.SaveFailed {
		t.Errorf("%+v", r)
	}
	c.Settle()
	if c.Where() != "db@n3" {
		t.Error(c.Where())
	}
}

// A process that was started before its node was cut off may still run, though its instance is planned again: nothing
// else of an exclusive service starts before it was stopped.
func TestWhatMayStillRunIsStopped(t *testing.T) {
	t.Parallel()
	c := moving(t)
	c.Claim(c.InstanceOn("n1"), state.Saving)
	c.Report(c.InstanceOn("n1"), state.Saved, "state")
	c.Claim(c.InstanceOn("n2"), state.Restoring)
	c.Report(c.InstanceOn("n2"), state.Restored, "state")
	if v := c.Claim(c.InstanceOn("n2"), state.Starting); v.Code != state.OK {
		t.Fatal(v)
	}
	c.Down("n2")
	c.Up("n2")
	c.Deploy(dbOn("n1"))
	if r := c.InstanceOn("n2"); r.Phase != state.Stopping || !r.Obsolete {
		t.Errorf("%+v", r)
	}
	c.Report(c.InstanceOn("n1"), state.Prepared, "")
	if v := c.Claim(c.InstanceOn("n1"), state.Starting); v.Code == state.OK {
		t.Error("it was started while it may run elsewhere")
	}
	c.Settle()
	if c.Where() != "db@n1" {
		t.Error(c.Where())
	}
}

func TestWhichSnapshotsExpire(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(dbOn("n1"))
	day := func(n int) time.Time { return modeltest.Epoch.Add(time.Duration(n) * 24 * time.Hour) }
	for i := range 12 {
		snap := state.Snapshot{System: "default", Service: "db", Container: "process", ID: fmt.Sprint(i), Node: "id-n1", At: day(i)}
		if i == 1 {
			snap.Checked = day(i)
		}
		c.Must(state.TakeSnapshot{Snapshot: snap, Epoch: 1})
	}
	last := state.Snapshot{System: "default", Service: "db", Container: "process", ID: "11", Node: "id-n1", At: day(12)}
	c.Must(state.TakeSnapshot{Snapshot: last, Epoch: 1}) // the same again: no generation of its own
	if n := c.S.Snapshots.Len(); n != 12 {
		t.Fatalf("%d generations", n)
	}
	expired := state.Expired(c.S, "default", "db", state.StatePolicy{Keep: 10})
	if want := []string{state.SnapshotKey("default", "db", "process", 1)}; !slices.Equal(expired, want) {
		t.Errorf("%q: the last one that was checked stays while none is proven", expired)
	}
	c.Must(state.DropSnapshots{Keys: append(expired, state.SnapshotKey("default", "db", "process", 12), state.SnapshotKey("default", "db", "process", 2))})
	if n := c.S.Snapshots.Len(); n != 11 {
		t.Errorf("%d generations: the newest and the last checked one may not go", n)
	}
}

// Nor does one that was claimed already when the only node with the state died.
func TestRestoreUnderWayWaitsForAHolder(t *testing.T) {
	t.Parallel()
	c := moving(t)
	c.Claim(c.InstanceOn("n1"), state.Saving)
	c.Report(c.InstanceOn("n1"), state.Saved, "state")
	if v := c.Claim(c.InstanceOn("n2"), state.Restoring); v.Code != state.OK {
		t.Fatal(v)
	}
	r, now := c.InstanceOn("n2"), time.Unix(1000, 0)
	next := func(f reconcile.Failure) string {
		f.Claim, f.At = r.Claim, now.Add(-time.Hour)
		f.First = r.First
		steps, _ := reconcile.Next(c.S, r.Node, reconcile.Own{Failures: map[string]reconcile.Failure{r.Key: f}}, now)
		for _, st := range steps {
			if st.Instance == r.Key {
				return string(st.Kind)
			}
		}
		return ""
	}
	check := func(what string, f reconcile.Failure, want string) {
		t.Helper()
		if got := next(f); got != want {
			t.Errorf("%s: %q, not %q", what, got, want)
		}
	}
	check("a state that cannot be loaded", reconcile.Failure{Attempts: reconcile.StartAttempts}, "give-up")
	check("a state that cannot be had", reconcile.Failure{Attempts: reconcile.StartAttempts, Missing: true}, "restore")
	check("a state that cannot be had for long", reconcile.Failure{Attempts: reconcile.FetchAttempts, Missing: true}, "give-up")
	c.Down("n1")
	check("its only holder is down", reconcile.Failure{Attempts: 1, Missing: true}, "")
	check("its only holder is down for long", reconcile.Failure{Attempts: reconcile.FetchAttempts, Missing: true}, "")
	c.Up("n1")
	check("its holder is back", reconcile.Failure{Attempts: reconcile.StartAttempts, Missing: true}, "restore")
	c.Settle()
	if c.Where() != "db@n2" {
		t.Error(c.Where())
	}
}

// TestStateNeedsNoTableOfTypes: releases that know other types make the same State, for an instance says itself when its state can be copied.
func TestStateNeedsNoTableOfTypes(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(dbOn("n1"))
	if mode := c.InstanceOn("n1").Copies; mode != state.CopiesStopped {
		t.Errorf("the instance of a process says %q", mode)
	}
	old := c.InstanceOn("n1")
	c.Deploy(modeltest.Service("db", "state { managed = true }\nport \"sql\" {}"))
	old.Obsolete = true
	for _, typ := range append(types.Names(), "of-a-later-release") {
		old.Spec.Type = typ
		for _, mode := range []state.CopyMode{state.CopiesRunning, state.CopiesStopped} {
			if old.Copies = mode; state.MustSave(c.S, old) != (mode == state.CopiesStopped) {
				t.Errorf("an upgrade of type %s, whose instance says %q: saved once it is stopped: %v", typ, mode, state.MustSave(c.S, old))
			}
		}
	}
}
