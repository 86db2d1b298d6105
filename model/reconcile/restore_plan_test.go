package reconcile_test

import (
	"errors"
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
	"github.com/isonomia-mesh/isonomia/model/types"
)

// restoreSubject is a kind of state: a service that runs on n1, and may run on n2. Its user, if any, is web.
type restoreSubject struct {
	name, service, model string
	server               string // the service that has the data
	replica              bool
}

func restoreSubjects() []restoreSubject {
	web := modeltest.Service("web", `depends_on = ["db"]`)
	of := func(typ string) string { return fmt.Sprintf("service \"db\" { type = %q }\n", typ) }
	return []restoreSubject{
		{"program", "db", modeltest.Service("db", "state {}"), "db", false},
		{"used program", "db", modeltest.Service("db", "state {}") + web, "db", false},
		{"database", "db", of("postgresql-database"), "db", false},
		{"used database", "db", of("postgresql-database") + web, "db", false},
		{"volume", "db", of(types.Volume), "db", false},
		{"server", "pg", modeltest.CarriedDatabase(""), "pg", false},
		{"replicated server", "pg", modeltest.CarriedDatabase("replicas = 1"), "pg", true},
		{"carried database", "db", modeltest.CarriedDatabase(""), "pg", false},
		{"replicated database", "db", modeltest.CarriedDatabase("replicas = 1"), "pg", true},
	}
}

func (k restoreSubject) used() bool    { return strings.Contains(k.model, `"web"`) }
func (k restoreSubject) carried() bool { return k.service != k.server }

// cluster runs the subject, with the snapshots "old" and "new" on n1 and n2.
func (k restoreSubject) cluster(t *testing.T, manager bool) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Redirect("n1", "n2", "n3")
	c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2")
	c.Announce(state.AttrImages, "yes", "n1", "n2")
	for id, n := range c.S.Nodes.All() {
		n.Server = manager || n.Name != "n1"
		c.S.Nodes = c.S.Nodes.Set(id, n)
	}
	for _, nodes := range []string{`["n1"]`, `["n1", "n2"]`} {
		pins := k.server + " = " + nodes
		if k.used() {
			pins += `, web = ["n3"]`
		}
		c.Run(k.model + modeltest.Pin(pins))
	}
	if c.Decide(); k.replica {
		c.Sync("n2")
	}
	for _, service := range slices.Compact([]string{k.service, k.server}) {
		for _, id := range []string{"old", "new"} {
			snap := c.AddSnapshot(service, state.Snapshot{ID: id})
			c.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: snap.Key(), ID: id}}})
		}
	}
	return c
}

func currentIntent(c *modeltest.Cluster) state.Intent {
	return c.Intent(c.S.Systems.At("default").Intent)
}

func settlePlan(c *modeltest.Cluster, p diff.Plan, kind string) {
	c.Must(p.Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: kind, Source: currentIntent(c).Source, By: "ann", At: modeltest.Epoch})...)
	c.Settle()
}

func stopService(t *testing.T, c *modeltest.Cluster, service string) {
	p, diags := plan.Halting(config.ParseKnown, c.S, currentIntent(c), []string{service}, true)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	settlePlan(c, p, state.KindStop)
}

// restoreCondition is what has happened to a subject before its restore.
type restoreCondition struct{ stopped, userStopped, failed, down bool }

func (when restoreCondition) bringAbout(t *testing.T, c *modeltest.Cluster, k restoreSubject) {
	switch {
	case when.stopped:
		stopService(t, c, k.service)
	case when.userStopped && k.used():
		stopService(t, c, "web")
	case when.failed:
		c.Fail(k.service)
	}
	if when.down {
		c.Fenced("n1")
	}
}

// wantedRestore returns the method, or else words of the refusal.
func wantedRestore(k restoreSubject, when restoreCondition, req reconcile.RestoreRequest) (reconcile.RestoreMethod, string) {
	named := req.Generation != 0
	switch {
	case req.Onto != "":
		return reconcile.RestoreByDeployment, ""
	case when.down && !req.TakeOver, when.down && named && k.carried():
		return "", "which is down"
	case when.down && k.replica && !named:
		return reconcile.RestoreByPromotion, ""
	case when.down:
		return reconcile.RestoreByTakeOver, ""
	case req.TakeOver && !named:
		return "", "nothing to take over"
	case when.stopped:
		return "", "was stopped by ann"
	}
	return reconcile.RestoreByDeployment, ""
}

// TestRestoreMatrix plans each combination, and takes the plan through Apply and its gates.
func TestRestoreMatrix(t *testing.T) {
	t.Parallel()
	conditions := map[string]restoreCondition{"running": {}, "stopped": {stopped: true}, "user stopped": {userStopped: true}, "failed": {failed: true},
		"down": {down: true}, "stopped and down": {stopped: true, down: true}}
	operations := map[string]reconcile.RestoreRequest{"newest": {}, "named": {Generation: 1}, "onto n1": {Onto: "id-n1"}, "onto n2": {Generation: 1, Onto: "id-n2"},
		"take-over": {TakeOver: true}, "named take-over": {Generation: 1, TakeOver: true}}
	for _, k := range restoreSubjects() {
		for role, manager := range map[string]bool{"manager": true, "worker": false} {
			for condition, when := range conditions {
				for operation, req := range operations {
					t.Run(strings.Join([]string{k.name, role, condition, operation}, "/"), func(t *testing.T) {
						c := k.cluster(t, manager)
						when.bringAbout(t, c, k)
						req.System, req.Service = "default", k.service
						checkRestore(t, c, k, when, req)
					})
				}
			}
		}
	}
}

func checkRestore(t *testing.T, c *modeltest.Cluster, k restoreSubject, when restoreCondition, req reconcile.RestoreRequest) {
	p, err := reconcile.PlanRestore(c.S, req)
	method, refusal := wantedRestore(k, when, req)
	if refusal != "" {
		wantRefusal(t, err, refusal)
		return
	}
	if err != nil || p.Method != method {
		t.Fatalf("by %s, want %s: %v", p.Method, method, err)
	}
	if source := []string{"new", "old"}[req.Generation]; method != reconcile.RestoreByPromotion && p.Source.ID != source {
		t.Errorf("from %q, want %q", p.Source.ID, source)
	}
	if p.LedBy != "" && !c.S.Nodes.At(p.LedBy).Server {
		t.Error("a worker leads it")
	}
	switch method {
	case reconcile.RestoreByDeployment:
		checkDeployedRestore(t, c, k, when, p)
	default:
		checkTakenOver(t, c, k, when, p)
	}
}

func checkDeployedRestore(t *testing.T, c *modeltest.Cluster, k restoreSubject, when restoreCondition, p reconcile.RestorePlan) {
	if when.down {
		c.Up("n1") // for which the deployment would wait
	}
	if runs := k.used() && !when.stopped && !when.userStopped; runs != slices.Contains(p.Stops, c.Instance("web").Key) {
		t.Errorf("it stops %v", p.Stops)
	}
	before := c.S
	m, diags := p.Compose(config.ParseKnown, c.S, currentIntent(c))
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Data = "present"
	settlePlan(c, diff.Diff(c.S, "default", m), state.KindDeploy)
	r := c.Instance(k.service)
	if placed := k.carried() || r.Node == p.Node; !placed || r.Phase != state.Active || r.Snapshot != p.Source.ID {
		t.Errorf("it is %s on %s, with the data %q", r.Phase, r.Node, r.Snapshot)
	}
	replaced, restored := p.Recorded(before, c.S)
	saved, _ := c.S.SnapshotByID(r.CustodyKey(), "present")
	newest, _ := c.S.NewestSnapshot(r.CustodyKey(), nil)
	if replaced == 0 || replaced != saved.Generation || restored != newest.Generation {
		t.Errorf("snapshot %d was replaced with %d, of %v", replaced, restored, c.SnapshotsOf(k.service))
	}
	if web := c.Instance("web"); k.used() && web.Rests() != when.userStopped {
		t.Errorf("its user is %s", web.Phase)
	}
}

func checkTakenOver(t *testing.T, c *modeltest.Cluster, k restoreSubject, when restoreCondition, p reconcile.RestorePlan) {
	lease, err := p.Lease(c.S, true)
	if err != nil || p.Instance.Service != k.server || p.Present != reconcile.LeftOnHolder {
		t.Fatalf("of %s, present data %s: %v", p.Instance.Service, p.Present, err)
	}
	if p.Method == reconcile.RestoreByPromotion {
		c.Must(p.Promote(lease))
	} else {
		c.Must(p.TakeOver(c.S, lease, false, modeltest.Epoch))
	}
	c.Decide()
	for range 30 {
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	if r := c.Instance(k.service); r.Node != "id-n2" || r.Rests() != when.stopped || (r.Phase == state.Active) == when.stopped {
		t.Errorf("it is %s on %s: %s", r.Phase, r.Node, state.CanStart(c.S, r))
	}
	if got := c.Instance(k.server).Snapshot; got != p.Source.ID {
		t.Errorf("it has loaded %q, want %q", got, p.Source.ID)
	}
}

func wantRefusal(t *testing.T, err error, words string) {
	t.Helper()
	var refusal *reconcile.Refusal
	if !errors.As(err, &refusal) || !strings.Contains(refusal.Message+" "+refusal.Hint, words) {
		t.Errorf("got %#v, want a refusal with %q", err, words)
	}
}

func planRestoreOfDB(c *modeltest.Cluster, req reconcile.RestoreRequest) (reconcile.RestorePlan, error) {
	req.System, req.Service = "default", "db"
	return reconcile.PlanRestore(c.S, req)
}

func wantSource(t *testing.T, c *modeltest.Cluster, req reconcile.RestoreRequest, id string) reconcile.RestorePlan {
	t.Helper()
	p, err := planRestoreOfDB(c, req)
	if err != nil || p.Source.ID != id {
		t.Fatalf("%+v uses %q, want %q: %v", req, p.Source.ID, id, err)
	}
	return p
}

func TestBadSnapshotMustBeNamed(t *testing.T) {
	t.Parallel()
	c := restoreSubjects()[0].cluster(t, true)
	snaps := c.S.ServiceSnapshots("default", "db")
	c.Judge(snaps[0], state.VerdictVerified)
	c.Judge(snaps[1], state.VerdictBad)
	_, err := planRestoreOfDB(c, reconcile.RestoreRequest{})
	wantRefusal(t, err, "isonomia restore db@1")
	wantSource(t, c, reconcile.RestoreRequest{Generation: 2}, "new")
	c.Fenced("n1")
	wantSource(t, c, reconcile.RestoreRequest{TakeOver: true}, "old")
}

func TestImportMustBeNamedInATakeOver(t *testing.T) {
	t.Parallel()
	c := restoreSubjects()[0].cluster(t, true)
	c.Must(state.TakeSnapshot{Foreign: true, Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "import", Node: "id-n3"}})
	wantSource(t, c, reconcile.RestoreRequest{}, "import")
	c.Fenced("n1")
	wantSource(t, c, reconcile.RestoreRequest{TakeOver: true}, "new")
	c.Down("n2")
	_, err := planRestoreOfDB(c, reconcile.RestoreRequest{TakeOver: true})
	wantRefusal(t, err, "isonomia restore db@3")
	wantSource(t, c, reconcile.RestoreRequest{TakeOver: true, Generation: 3}, "import")
}

func TestEndOfArchiveMustBeNamed(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "")
	c.AddSnapshot("pg", state.Snapshot{ID: "wal", Archive: state.Archive{Chain: "a", Routine: true}})
	for _, onto := range []string{"", "id-n2"} {
		_, err := reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: "pg", Onto: onto})
		wantRefusal(t, err, "Specify a point in time")
	}
}

// The snapshot that has custody of a sleeping service's data may die with its node.
func TestRestoreOfAStoredState(t *testing.T) {
	t.Parallel()
	c := restoreSubjects()[0].cluster(t, true)
	r, final := c.Instance("db"), c.AddSnapshot("db", state.Snapshot{ID: "final"})
	c.S.Custody = c.S.Custody.Set(r.CustodyKey(), state.Custody{Snapshot: final.ID, From: r.Node})
	r.Phase, r.Halted = state.Sleeping, "ann"
	c.S.Instances = c.S.Instances.Set(r.Key, r)
	_, err := planRestoreOfDB(c, reconcile.RestoreRequest{})
	wantRefusal(t, err, "was stopped by ann")

	r.Halted = ""
	c.S.Instances = c.S.Instances.Set(r.Key, r)
	if p := wantSource(t, c, reconcile.RestoreRequest{Generation: 1}, "old"); p.Method != reconcile.RestoreByDeployment || p.Present != reconcile.SavedAlready {
		t.Errorf("by %s, present data %s", p.Method, p.Present)
	}

	c.Fenced("n1")
	copied := *c
	copied.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: final.Key(), ID: final.ID}}})
	_, err = planRestoreOfDB(&copied, reconcile.RestoreRequest{TakeOver: true})
	wantRefusal(t, err, "nothing to take over")
	p := wantSource(t, c, reconcile.RestoreRequest{TakeOver: true}, "new")
	c.Must(p.TakeOver(c.S, reconcile.LeaseWait{MayRun: true}, false, modeltest.Epoch))
}

// The restore ends only once the data is loaded, and starts neither the service nor its user.
func TestRestoreWakesNoService(t *testing.T) {
	t.Parallel()
	c := newCalled(t, onDemand("db", "state {}")+onDemand("web", `depends_on = ["db"]`))
	old := c.AddSnapshot("db", state.Snapshot{ID: "old"})
	c.live()
	m, diags := wantSource(t, c.Cluster, reconcile.RestoreRequest{}, old.ID).Compose(config.ParseKnown, c.S, currentIntent(c.Cluster))
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "restore", Kind: state.KindDeploy, Source: currentIntent(c.Cluster).Source, At: modeltest.Epoch, Restores: true})...)
	for round := 0; state.CanSettle(c.S, "default") != ""; round++ {
		for _, r := range c.S.SystemInstances("default") {
			if r.Phase == state.Starting || round > 20 {
				t.Fatalf("%s is %s", r.Service, r.Phase)
			}
			c.Advance(r)
		}
	}
	db := c.Instance("db")
	if held := c.S.Custody.At(db.CustodyKey()); c.phases("db", "web") != "sleeping sleeping" || db.Snapshot != old.ID || held.Node != db.Node {
		t.Errorf("they are %s, with the data %q and the custody %+v", c.phases("db", "web"), db.Snapshot, held)
	}
	c.call("web")
	if did := c.live(); !strings.Contains(did, "start db") || !strings.Contains(did, "start web") {
		t.Errorf("for a client, the nodes do: %s", did)
	}
}
