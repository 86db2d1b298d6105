package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// versions is a model of db, with state, of what uses it and of what does not.
func versions(db, web, other string) string {
	env := func(v string) string {
		return fmt.Sprintf("run {\n command = [\"run\"]\n env = { V = %q }\n}\n", v)
	}
	one := func(name, v, more string) string {
		return fmt.Sprintf("service %q {\n type = \"process\"\n%s%s\n}\n", name, env(v), more)
	}
	return one("db", db, "state {}") + one("web", web, `depends_on = ["db"]`) + one("other", other, "state {}")
}

func TestDataOfAnUpgrade(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(versions("1", "1", "1"))
	c.Data = "good"
	c.Run(versions("2", "1", "1"))
	if got := c.SnapshotsOf("db"); !slices.Equal(got, []string{"good of 1"}) {
		t.Fatalf("saved at the upgrade: %q", got)
	}
	if got := c.SnapshotsOf("other"); len(got) != 0 {
		t.Errorf("what was not touched was saved: %q", got)
	}
	c.Data = "bad"
	returns, lack := c.Back(1)
	if len(returns) != 1 || returns[0].Service != "db" || returns[0].Snapshot != "good" || len(lack) != 0 {
		t.Fatalf("%+v, %v", returns, lack)
	}
	c.Settle()
	cu := c.S.Custody.At(dbCustody)
	if cu.Node == "" || cu.Timeline == "" || cu.Wanted != "" || c.Instance("db").Spec.Timeline != cu.Timeline {
		t.Errorf("custody %+v, instance %+v", cu, c.Instance("db").Spec)
	}
	if got := c.SnapshotsOf("db"); !slices.Equal(got, []string{"good of 1", "bad of 2", "good of 3"}) {
		t.Errorf("what the data were is not kept: %q", got)
	}
	if p := c.Plan(versions("1", "1", "1")); !p.Empty() {
		t.Errorf("the same model would change %+v", p.Changes)
	}
	c.Data = "later"
	c.Run(versions("3", "1", "1"))
	if c.S.Custody.At(dbCustody).Timeline != cu.Timeline {
		t.Errorf("a deployment changed the timeline: %+v", c.S.Custody.At(dbCustody))
	}
}

// Only data that a changed program uses go back, and only to the snapshot of the first update that could have damaged them.
func TestWhatReturns(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	take := func(service, id string, before uint64) {
		c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: service, Container: "process", ID: id, Before: before,
			Node: c.S.Custody.At("default/" + service + "/process").Node, At: modeltest.Epoch}})
	}
	expect := func(target uint64, want string) {
		t.Helper()
		returns, lack := timelines.ChooseReturns(c.S, "default", c.Intent(target))
		var ids []string
		for _, r := range returns {
			ids = append(ids, r.Snapshot)
		}
		if got := fmt.Sprint(slices.Sorted(slices.Values(ids)), " lack ", lack); got != want {
			t.Errorf("from generation %d back to %d: %s, want %s", c.S.Systems.At("default").Generation, target, got, want)
		}
	}
	c.Run(versions("1", "1", "1"))
	take("db", "db-old", 0)
	take("other", "other-old", 0)
	c.Run(versions("1", "2", "1")) // the snapshot for this update was skipped
	take("db", "db-damaged", 0)
	expect(1, "[] lack [db]")

	c.Data = "other-at-update"
	c.Run(versions("1", "2", "2"))
	expect(2, "[other-at-update] lack []")
	expect(1, "[other-at-update] lack [db]")

	c.Deploy(versions("1", "3", "2"))
	take("db", "db-at-update", 4)
	c.Settle()
	take("db", "db-later", 0)
	expect(2, "[db-at-update other-at-update] lack []")
	expect(1, "[other-at-update] lack [db]")

	withoutOther, _, _ := strings.Cut(versions("1", "3", "2"), `service "other"`)
	c.Run(withoutOther)
	expect(4, "[] lack []") // the data of a removed service are still as they were
}

// The first two releases left no mark on the snapshot that they took when an update stopped a service. Only its time tells it from an older one.
func TestUnmarkedSnapshotOfAnUpdateReturns(t *testing.T) {
	t.Parallel()
	for afterUpdateBegan, want := range map[time.Duration]int{-time.Second: 0, time.Second: 1} {
		c := modeltest.NewClusterOfVersion(t, 2, 5)
		c.Run(versions("1", "1", "1"))
		c.Deploy(versions("2", "1", "1"))
		c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "unmarked",
			Node: c.S.Custody.At(dbCustody).Node, At: modeltest.Epoch.Add(afterUpdateBegan)}})
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
		c.Upgrade()
		if returns, lack := timelines.ChooseReturns(c.S, "default", c.Intent(1)); len(returns) != want || len(lack) != 1-want {
			t.Errorf("with a snapshot %s after the update began: %+v, and no snapshot of %v", afterUpdateBegan, returns, lack)
		}
	}
}

// An automatic rollback of one that returns data finds them where they are: not yet touched, or to be brought back.
func TestUndoOfAReturn(t *testing.T) {
	t.Parallel()
	for _, done := range []bool{false, true} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(versions("1", "1", "1"))
		c.Data = "good"
		c.Run(versions("2", "1", "1"))
		before := c.Instance("db")
		c.Data = "bad"
		c.Back(1)
		for i := 0; done && c.S.Custody.At(dbCustody).Timeline == ""; i++ {
			for _, r := range c.S.SystemInstances("default") {
				c.Advance(r)
			}
			if i > 100 {
				t.Fatal("the data did not return")
			}
		}
		c.Must(state.Abort{Proposal: "abort", System: "default", By: "ann"})
		c.Data = "good again"
		if got := c.Decide(); !slices.Contains(got, state.KindAuto) {
			t.Fatalf("the leader decides %q", got)
		}
		c.Settle()
		cu, r := c.S.Custody.At(dbCustody), c.Instance("db")
		if r.Key != before.Key || cu.Timeline != "" || cu.Wanted != "" || cu.Node == "" {
			t.Errorf("returned %t: instance %+v, custody %+v", done, r, cu)
		}
		if done != (r.Snapshot == "bad") {
			t.Errorf("returned %t: it was started with %q; snapshots %q", done, r.Snapshot, c.SnapshotsOf("db"))
		}
	}
}

func TestPolicyKeeps(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(dbOn("n1"))
	start := time.Date(2026, 1, 1, 6, 0, 0, 0, time.UTC) // a Thursday
	for i := range 120 {                                 // every 12 hours, at 6:00 and 18:00
		c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: fmt.Sprint(i), Node: "id-n1",
			At: start.Add(time.Duration(i) * 12 * time.Hour)}})
	}
	for _, want := range []struct {
		policy state.StatePolicy
		kept   string
	}{
		{state.StatePolicy{Keep: 2}, "Mar 1 06h, Mar 1 18h"},
		{state.StatePolicy{Daily: 3}, "Feb 27 18h, Feb 28 18h, Mar 1 18h"},
		{state.StatePolicy{Weekly: 3}, "Feb 15 18h, Feb 22 18h, Mar 1 18h"},
		{state.StatePolicy{Monthly: 12}, "Jan 31 18h, Feb 28 18h, Mar 1 18h"},
		{state.StatePolicy{Keep: 2, Daily: 2, Monthly: 2}, "Feb 28 18h, Mar 1 06h, Mar 1 18h"},
	} {
		expired := state.Expired(c.S, "default", "db", want.policy)
		var kept []string
		for _, snap := range c.S.ServiceSnapshots("default", "db") {
			if !slices.Contains(expired, snap.Key()) {
				kept = append(kept, snap.At.Format("Jan 2 15h"))
			}
		}
		if got := strings.Join(kept, ", "); got != want.kept {
			t.Errorf("%+v keeps %s, not %s", want.policy, got, want.kept)
		}
	}
}

// A node dies during a deployment, and its state is taken over. The rollback must not drop what was written since.
func TestRollbackKeepsATakeOver(t *testing.T) {
	t.Parallel()
	c := copied(t, scheduled)
	c.Deploy(modeltest.Service("db", "state {\n"+scheduled+"\n}") + modeltest.Service("web", "") + "distribution {\n pin = { db = [\"n1\", \"n2\"] }\n}\n")
	c.Fenced("n1")
	cmd, _, why := plan.TakeOverOf(c.S, dbCustody, modeltest.Epoch)
	if why != "" {
		t.Fatal(why)
	}
	c.Must(cmd)
	taken := c.S.Custody.At(dbCustody).Timeline
	c.Must(state.Abort{Proposal: "abort", System: "default", By: "ann"})
	if got := c.Decide(); !slices.Contains(got, state.KindAuto) {
		t.Fatalf("the leader decides %q", got)
	}
	if custody := c.S.Custody.At(dbCustody); custody.NextTimeline() != taken {
		t.Errorf("the data leave timeline %q: %+v", taken, custody)
	}
}
