package reconcile_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/migration"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The node of a renamed server is away for a moment, and ends the old server before its database has been dumped.
func TestServerEndsBeforeItsDatabaseHasLeft(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "")
	old := c.Instance("pg").InstanceSpec
	c.Deploy(strings.ReplaceAll(modeltest.ServerOn("n1", ""), "pg", "renamed"))
	c.Down("n1")
	c.Up("n1")
	until(t, c, func() bool { return !c.S.Instances.Has(old.Key) })
	if why, _ := reconcile.GarbageCopy(c.S, old); why != "" {
		t.Errorf("the only copy of db is garbage: %s", why)
	}
	c.Decide()
	c.Settle()
	if db := c.Instance("db"); c.Intent(2).Outcome != state.RolledBack || db.Phase != state.Active || db.Carrier != modeltest.Server {
		t.Errorf("the deployment is %s, and db is %s in %q", c.Intent(2).Outcome, db.Phase, db.Carrier)
	}
}

func TestFailoverOfADeploymentThatCannotGoBack(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 1")
	c.Sync("n2")
	text := strings.Replace(modeltest.ServerOn("n1", "replicas = 1"), `{ type = "postgresql-database" }`, "{\ntype = \"postgresql-database\"\npackage = \"./db\"\n}", 1)
	var all []migration.Migration
	for _, name := range []string{"1.sql", "2.sql"} {
		next, err := migration.Read(name, []byte("ALTER TABLE a DROP b"))
		all = append(all, next)
		d := diff.Draft{ID: name, Kind: state.KindDeploy, Source: modeltest.Source(text), Packages: map[string]string{"db": name}, Schemas: map[string]state.Schema{"db": migration.Schema(all)}}
		m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Packages: d.Packages, Schemas: d.Schemas}.Run()
		if err != nil || diags.HasErrors() {
			t.Fatal(err, diags)
		}
		if c.Must(diff.Diff(c.S, "default", m).Commands(d)...); len(all) == 1 {
			c.Settle()
		}
	}
	until(t, c, func() bool { return c.Instance("web").Phase == state.Active })
	c.Fail("web")
	if c.Decide(); !strings.Contains(c.Intent(3).Reason, "cannot be rolled back") {
		t.Fatalf("%+v", c.Intent(3))
	}
	c.Fenced("n1")
	c.Promote("n2")
	c.Decide()
	until(t, c, func() bool { db := c.Instance("db"); return db.Phase == state.Active && db.Node == replicaID })
}

// A move waits for its replica, and that for a limited lease. The database that the same deployment removes still runs then.
func TestRemovedDatabaseFollowsTheLeaseOfItsServer(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "")
	hold := func() {
		cmd, _ := reconcile.LeaseChanges(c.S, primaryID, reconcile.Own{}, false)
		c.Must(cmd)
	}
	hold()
	c.Deploy(strings.ReplaceAll(modeltest.ServerOn("n2", "replicas = 1"), "db", "other"))
	c.Decide()
	c.Must(markOf(c, primaryID, state.CatchingUp))
	c.Decide()
	hold()
	marks := reconcile.ReplicaMarks(c.S, modeltest.Server, primaryID, map[string]reconcile.Stream{replicaID: {CaughtUp: onlyReplica(c).Revision}}, false)
	if len(marks) != 1 || marks[0].Status != state.Sync {
		t.Errorf("%+v, with the lease %+v", marks, c.S.Leases.At("default/db"))
	}
}
