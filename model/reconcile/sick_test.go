package reconcile_test

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const diskFull = "disk full: 12 MB free of 1.0 GB at /data"

func pinned(service, node string) string {
	return "distribution {\n pin = { " + service + " = [\"" + node + "\"] }\n}\n"
}

// TestSickNodeTakesNothingNew: what is there stays and may be replaced there; the rest goes elsewhere, or is refused by name.
func TestSickNodeTakesNothingNew(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	old := modeltest.Service("old", "") + pinned("old", "n1")
	c.Run(old)
	c.Sick("n1", diskFull)
	if got := c.Decide(); len(got) > 0 {
		t.Fatalf("something moves: %v", got)
	}
	for range 3 {
		c.Run(old + modeltest.Service("new", ""))
		if got := c.Where(); got != "new@n2 old@n1" {
			t.Fatal(got)
		}
	}
	again := strings.Replace(old, `"run"`, `"run", "2"`, 1)
	c.Run(again + modeltest.Service("new", ""))
	if got := c.Where(); got != "new@n2 old@n1" {
		t.Fatalf("replaced where it is: %s", got)
	}
	_, diags := c.Compose(modeltest.Service("new", "") + pinned("new", "n1"))
	if len(diags) != 1 || !strings.Contains(diags[0].Detail, "n1: "+diskFull) {
		t.Errorf("a pinned service: %v", diags)
	}
	all := modeltest.Service("every", "instances = \"all\"")
	c.Run(all)
	if got := c.Where(); got != "every@n2" {
		t.Errorf("while it is sick: %s", got)
	}
	c.Sick("n1", "")
	c.Decide()
	c.Settle()
	if got := c.Where(); got != "every@n1 every@n2" {
		t.Errorf("when it is well again: %s", got)
	}
}

// TestSickStateStays: what has its state on a sick node stays there, and no snapshot is copied there.
func TestSickStateStays(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	db := modeltest.Service("db", "state {\n managed = true\n}")
	c.Run(db)
	home := c.S.NodeName(c.Instance("db").Node)
	c.Sick(home, diskFull)
	c.Run(strings.Replace(db, `"run"`, `"run", "2"`, 1))
	if got := c.Where(); got != "db@"+home {
		t.Fatal(got)
	}
	snap := state.Snapshot{System: "default", Service: "db", ID: "x"}
	for _, id := range plan.TrustIn(config.ParseKnown, c.S).WantedHolders(snap) {
		if c.S.NodeName(id) == home {
			t.Error("a copy is wanted on the sick node")
		}
	}
	snap.Holders = []string{"id-" + home}
	if got := plan.TrustIn(config.ParseKnown, c.S).WantedHolders(snap); len(got) != 1 || got[0] != "id-"+home {
		t.Errorf("the copy that is there: %v", got)
	}
}

// TestSickWhilePreparing: a deployment whose part a node does not prepare because it is sick ends, and says so; what may go
// elsewhere does at once.
func TestSickWhilePreparing(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("old", ""))
	text := modeltest.Service("old", "") + modeltest.Service("web", "") + pinned("web", "n1")
	c.Deploy(text)
	c.Sick("n1", diskFull)
	view := reconcile.View{Self: "id-n2", Silent: map[string]time.Duration{"id-n1": 0, "id-n2": 0}}
	_, mem, _ := reconcile.Decide(c.S, view, reconcile.Memory{}, modeltest.Epoch)
	if cmds, _, _ := reconcile.Decide(c.S, view, mem, modeltest.Epoch.Add(time.Hour)); kinds(cmds) != "" || len(state.AwaitedNodes(c.S, "default")) > 0 {
		t.Fatalf("a node that can still report is given up: %s", kinds(cmds))
	}
	c.Sick("n1", diskFull+state.SickLogFull)
	cmds, mem, wake := reconcile.Decide(c.S, view, reconcile.Memory{}, modeltest.Epoch)
	if kinds(cmds) != "" || !wake.Equal(modeltest.Epoch.Add(reconcile.DownAfter)) {
		t.Fatalf("at first: %s, wake %v", kinds(cmds), wake)
	}
	cmds, _, _ = reconcile.Decide(c.S, view, mem, modeltest.Epoch.Add(reconcile.SickPatience-1))
	if kinds(cmds) != "" {
		t.Fatalf("too early: %s", kinds(cmds))
	}
	cmds, _, _ = reconcile.Decide(c.S, view, mem, modeltest.Epoch.Add(reconcile.SickPatience))
	if kinds(cmds) != "begin auto-rollback" {
		t.Fatalf("then: %s", kinds(cmds))
	}
	c.Must(cmds...)
	c.Settle()
	if got := c.Where(); !strings.HasPrefix(got, "old@") {
		t.Error(got)
	}
	if in := c.Intent(2); in.Outcome != state.RolledBack || !strings.Contains(in.Reason, "web on n1: it was not prepared: "+diskFull) || in.Failed.Node != "n1" {
		t.Errorf("%s: %s, %+v", in.Outcome, in.Reason, in.Failed)
	}

	c.Deploy(modeltest.Service("old", "") + modeltest.Service("free", "") + modeltest.Service("more", ""))
	on := c.S.NodeName(c.Instance("free").Node)
	c.Sick("n1", "")
	c.Sick(on, diskFull)
	if got := c.Decide(); len(got) != 1 || got[0] != state.KindAdapt {
		t.Fatalf("decided %v", got)
	}
	if now := c.S.NodeName(c.Instance("free").Node); now == on {
		t.Errorf("free is still planned on %s", now)
	}
}
