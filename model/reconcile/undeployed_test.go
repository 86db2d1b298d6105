package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func undeployAll(c *modeltest.Cluster) {
	c.Must(diff.Diff(c.S, "default", diff.Manifest{}).Commands(diff.Draft{ID: fmt.Sprint("down", c.Index), Kind: state.KindUndeploy, At: modeltest.Epoch})...)
	c.Settle()
	c.Decide()
}

// downWithoutNode returns a system that was undeployed after n1 had died with the data of db, and with its unlimited lease. n2 has a snapshot.
func downWithoutNode(t *testing.T) *modeltest.Cluster {
	c := copied(t, "copies = 2")
	c.Upgrade()
	c.Decide()
	key := state.LeaseKeyOf(unusedDB)
	c.Must(state.HoldLeases{Node: "id-n1", Epoch: 1, Items: []state.HeldLease{{Key: key, Base: c.S.Leases.At(key).Index, Term: state.Unlimited}}})
	c.Fenced("n1")
	undeployAll(c)
	return c
}

var dbAndWeb = modeltest.Service("db", "state {}") + modeltest.Service("web", "")

func takeOverDB(t *testing.T, c *modeltest.Cluster) {
	t.Helper()
	p, err := reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: "db", TakeOver: true})
	if err != nil {
		t.Fatal(err)
	}
	lease, err := p.Lease(c.S, false)
	if err != nil || p.Source.ID != "copy" {
		t.Fatalf("from %q: %v", p.Source.ID, err)
	}
	c.Must(p.TakeOver(c.S, lease, false, modeltest.Epoch))
	c.Decide()
}

func wantRestoredDB(t *testing.T, c *modeltest.Cluster) {
	t.Helper()
	if held := c.S.Custody.At(unusedDB); held.Snapshot != "copy" {
		t.Fatalf("db does not get its snapshot: %+v", held)
	}
	c.Settle()
	if held := c.S.Custody.At(unusedDB); held.Node == "id-n1" || held.Node == "" {
		t.Errorf("db has not continued elsewhere: %+v", held)
	}
}

func TestDeploymentAfterDownWaitsForTheNodeWithTheData(t *testing.T) {
	t.Parallel()
	c := downWithoutNode(t)
	c.Deploy(dbAndWeb)
	if db, web := c.Instance("db"), c.Instance("web"); db.Node != "id-n1" || db.Phase != state.Lost || web.Node == "id-n1" {
		t.Fatalf("db is %s, and the places are %s", db.Phase, c.Where())
	}
	takeOverDB(t, c)
	wantRestoredDB(t, c)
}

func TestDeploymentAfterDownNeedsNoMoreNodesThanBefore(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"pinned":           modeltest.Service("web", "") + modeltest.Pin(`web = ["n3"]`),
		"one on each node": modeltest.Service("web", "instances = 3"),
	} {
		c := modeltest.NewCluster(t, 3)
		c.Upgrade()
		c.Run(text)
		before := c.Where()
		c.Fenced("n3")
		undeployAll(c)
		if c.Deploy(text); c.Where() != before {
			t.Errorf("%s: %s, and before %s", name, c.Where(), before)
		}
		if _, diags := c.Compose(modeltest.Service("new", "") + modeltest.Pin(`new = ["n3"]`)); !diags.HasErrors() {
			t.Errorf("%s: a new service is placed on a dead node", name)
		}
	}
}

func TestTakeOverOfUndeployedData(t *testing.T) {
	t.Parallel()
	c := downWithoutNode(t)
	if got := reconcile.UndeployedToTakeOver(config.ParseKnown, c.S, "default"); !slices.Equal(got, []string{"db"}) {
		t.Fatalf("to take over: %q", got)
	}
	takeOverDB(t, c)
	if got := reconcile.UndeployedToTakeOver(config.ParseKnown, c.S, "default"); len(got) > 0 {
		t.Errorf("still to take over: %q", got)
	}
	c.Deploy(dbAndWeb)
	wantRestoredDB(t, c)
}

func TestDiscardedDataDoesNotReturn(t *testing.T) {
	t.Parallel()
	c := downWithoutNode(t)
	c.Must(state.DiscardData{Components: []string{unusedDB}})
	if !reconcile.MustDeleteDiscarded(c.S, unusedDB, "id-n1") || reconcile.MustDeleteDiscarded(c.S, unusedDB, "id-n2") {
		t.Errorf("n1 has to delete %q, and n2 %q", c.S.Nodes.At("id-n1").Discards, c.S.Nodes.At("id-n2").Discards)
	}
	c.Run(modeltest.Service("db", "state {}") + modeltest.Pin(`db = ["n3"]`)) // n1's lease does not hold it up
	if why := c.S.CanDiscard(unusedDB, []string{unusedDB}); !strings.Contains(why, "deployed") {
		t.Errorf("the data of a running service: %q", why)
	}
	c.Up("n1")
	if !reconcile.MustDeleteDiscarded(c.S, unusedDB, "id-n1") {
		t.Error("n1 may keep its files")
	}

	moved := *c
	moved.Run(modeltest.Service("db", "state {}") + modeltest.Pin(`db = ["n1"]`))
	if reconcile.MustDeleteDiscarded(moved.S, unusedDB, "id-n1") {
		t.Error("n1 deletes the new data that has moved there")
	}

	c.Fenced("n3")
	if next, found := c.S.Successor(unusedDB, "id-n3"); found {
		t.Errorf("without its node, db continues from %+v", next.Snapshot)
	}
	if _, err := reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: "db", TakeOver: true}); err == nil {
		t.Error("a take-over chooses the deleted data")
	}
	if _, err := reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: "db", TakeOver: true, Generation: 1}); err != nil {
		t.Errorf("the deleted data cannot be chosen by its number: %v", err)
	}
}

// A server or mirror that stays has the files of what is inside, so that cannot be discarded alone.
func TestDiscardOfDataInsideOtherData(t *testing.T) {
	t.Parallel()
	mirrored, primary, _ := modeltest.NewMirrored(t, "")
	for holder, c := range map[string]*modeltest.Cluster{"n1": modeltest.NewReplicated(t, "replicas = 1"), primary: mirrored} {
		var all, inside []string
		for component, held := range c.S.Custody.All() {
			if !state.IsMirror(component) {
				all = append(all, component)
			}
			if held.Carrier != "" {
				inside = append(inside, component)
			}
		}
		undeployAll(c)
		if ready, _ := reconcile.Discardable(c.S, inside); len(ready) > 0 || len(inside) == 0 {
			t.Errorf("of %q, these are discarded on a node that is up: %q", inside, ready)
		}
		c.Fenced(holder)
		if ready, _ := reconcile.Discardable(c.S, all[:1]); len(ready) > 0 && len(all) > 1 {
			t.Errorf("of %q, this is discarded alone: %q", all, ready)
		}
		c.Must(state.DiscardData{Components: all})
		if c.S.Custody.Len()+c.S.Replication.Len() > 0 {
			t.Errorf("after discarding %q, State has %d data and %d servers", all, c.S.Custody.Len(), c.S.Replication.Len())
		}
	}
}

func TestContainerOutlastsItsDependency(t *testing.T) {
	t.Parallel()
	const text = `service "db" {
  type = "image"
  image = "db"
  port "sql" { to = 5432 }
}
service "tool" {
  type = "image"
  image = "tool"
  depends_on = ["db"]
}
`
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Image = "tree"
	c.Run(text)
	tool := c.Instance("tool")
	without := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Packages: map[string]string{"db": "tree", "tool": "tree"}, Excluded: []string{"db"}}
	m, diags := without.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	without.Needed = without.Excluded
	if _, diags := without.Run(); !diags.HasErrors() {
		t.Error("a needed service is undeployed")
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "down", Kind: state.KindUndeploy, Source: modeltest.Source(text), Packages: without.Packages, Excluded: without.Excluded})...)
	c.Settle()
	if adapted := c.Decide(); !slices.Equal(c.Keys(), []string{tool.Key}) || len(adapted) > 0 {
		t.Errorf("without db: %q, after %q", c.Keys(), adapted)
	}
	c.Run(text)
	if again := c.Instance("tool"); again.Key != tool.Key || !slices.Equal(again.DependsOn, tool.DependsOn) {
		t.Errorf("with db again: %+v", again.InstanceSpec)
	}
}

func TestNewDataNeedsNoSnapshotAhead(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(dbAndWeb)
	if !reconcile.IsNewData(c.S, c.Instance("db").InstanceSpec) {
		t.Error("the data of a first deployment is not new")
	}
	undeployAll(c)
	if c.Run(dbAndWeb); reconcile.IsNewData(c.S, c.Instance("db").InstanceSpec) {
		t.Error("data that was kept counts as new")
	}
}

// The replica has all writes, so it can be promoted before or after the next deployment.
func TestPromotionAfterDown(t *testing.T) {
	t.Parallel()
	for _, deploysFirst := range []bool{true, false} {
		c, primary, replica := modeltest.NewMirrored(t, "")
		c.Fenced(primary)
		undeployAll(c)
		if deploysFirst {
			c.Deploy(modeltest.Mirrored("mirror = true"))
		} else if got := reconcile.UndeployedToTakeOver(config.ParseKnown, c.S, "default"); !slices.Equal(got, []string{state.MirrorService}) {
			t.Errorf("to take over: %q", got)
		}
		p, err := reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: state.MirrorService, TakeOver: true})
		if err != nil || p.Method != reconcile.RestoreByPromotion {
			t.Fatalf("deployed first: %t: %s, %v", deploysFirst, p.Method, err)
		}
		c.Must(p.Promote(reconcile.LeaseWait{MayRun: true}))
		if c.Decide(); !deploysFirst {
			c.Deploy(modeltest.Mirrored("mirror = true"))
		}
		if c.Settle(); strings.Contains(c.Where(), primary) || !strings.Contains(c.Where(), replica) {
			t.Errorf("deployed first: %t: %s", deploysFirst, c.Where())
		}
	}
}
