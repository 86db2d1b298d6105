package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/migration"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const dataOfApp = "default/data/sqlite-database"

// deploySchema deploys a version of web and its database, whose package has these migrations.
func deploySchema(t *testing.T, c *modeltest.Cluster, version string, files ...string) diff.Plan {
	t.Helper()
	var all []migration.Migration
	for i, text := range files {
		m, err := migration.Read(fmt.Sprintf("%d.sql", i+1), []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
	}
	text := `service "data" {
 type = "sqlite-database"
 package = "./data"
}
service "web" {
 type = "process"
 depends_on = ["data"]
 run { command = ["run", "` + version + `"] }
}`
	d := diff.Draft{ID: fmt.Sprint("schema", c.Index), Kind: state.KindDeploy, Source: modeltest.Source(text), Packages: map[string]string{"data": "package " + version},
		Schemas: map[string]state.Schema{"data": migration.Schema(all)}, At: modeltest.Epoch}
	m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Packages: d.Packages, Schemas: d.Schemas}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	p := diff.Diff(c.S, "default", m)
	c.Must(p.Commands(d)...)
	return p
}

// until advances everything until it is so.
func until(t *testing.T, c *modeltest.Cluster, so func() bool) {
	t.Helper()
	for range 100 {
		for _, r := range c.S.SystemInstances("default") {
			if so() {
				return
			}
			c.Advance(r)
		}
	}
	t.Fatal("it does not come to that")
}

// TestFirstSchemaChanges: it is loaded into new databases only, so the plan warns.
func TestFirstSchemaChanges(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	text := modeltest.Source("service \"data\" {\n type = \"sqlite-database\"\n package = \"./data\"\n}\n")
	for i, first := range []string{"a", "a", "b", "b"} {
		d := diff.Draft{ID: fmt.Sprint(i), Kind: state.KindDeploy, Source: text, Packages: map[string]string{"data": fmt.Sprint("package ", i)},
			Schemas: map[string]state.Schema{"data": {First: first}}, At: modeltest.Epoch}
		m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, string(text.Files["services.hcl"])), Packages: d.Packages, Schemas: d.Schemas}.Run()
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		if warned := strings.Contains(strings.Join(m.Warnings, ";"), "migrations/"); warned != (i == 2) {
			t.Errorf("deployment %d: %q", i, m.Warnings)
		}
		c.Must(diff.Diff(c.S, "default", m).Commands(d)...)
		c.Settle()
	}
}

// TestMigrations: data are saved once nobody uses them any more, then get their new schema. If that fails before anybody was let
// through to them they go back; later they do not, and neither does a version that cannot work with them.
func TestMigrations(t *testing.T) {
	t.Parallel()
	const first, second, mild = "CREATE TABLE a (b int)", "ALTER TABLE a DROP b", "-- compatible = true\nALTER TABLE a ADD c int"
	for _, tc := range []struct {
		name, migration, fails string
		stuck                  bool
		ends                   string // the timeline of the data
	}{
		{"the migration fails", second, "data", false, ""},
		{"what uses the data does not start", second, "web", false, ""},
		{"somebody was let through", second, "web, active", true, "2, new schema"},
		{"it is compatible", mild, "web, active", false, "2, new schema"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c := modeltest.NewCluster(t, 1)
			c.Upgrade()
			deploySchema(t, c, "1", first)
			c.Settle()
			c.Data = "good"
			p := deploySchema(t, c, "2", first, tc.migration)
			if i := slices.IndexFunc(p.Changes, func(x diff.Change) bool { return x.Service == "data" }); i < 0 || !strings.Contains(strings.Join(p.Changes[i].Reasons, ";"), "migration 2.sql runs") {
				t.Errorf("the plan says %+v", p.Changes)
			}
			service, _, _ := strings.Cut(tc.fails, ",")
			until(t, c, func() bool {
				r := c.Instance(service)
				return r.Phase == state.Starting && service == tc.fails || r.Phase == state.Active && service != tc.fails
			})
			if got := c.SnapshotsOf("data"); !slices.Equal(got, []string{"good of 1"}) {
				t.Fatalf("saved before it changes: %q", got)
			}
			c.Data = "changed"
			c.Fail(service)
			kinds := c.Decide()
			if in := c.Intent(2); tc.stuck != (in.Outcome == state.Stuck) || tc.stuck == slices.Contains(kinds, state.KindAuto) {
				t.Fatalf("the leader decides %q; intent: %s, %s", kinds, in.Outcome, in.Reason)
			} else if tc.stuck && (!strings.Contains(in.Reason, "2.sql") || !strings.Contains(in.Reason, "--with-state")) {
				t.Errorf("it is stuck: %s", in.Reason)
			}
			if !tc.stuck {
				c.Settle()
			}
			cu, r := c.S.Custody.At(dataOfApp), c.Instance("data")
			if cu.Timeline != tc.ends || cu.Next != "" || cu.Wanted != "" || r.Spec.Timeline != tc.ends {
				t.Errorf("custody %+v, instance %+v", cu, r)
			}
			if back := r.Snapshot == "good"; back != (tc.ends == "") {
				t.Errorf("it was started with %q; snapshots %q", r.Snapshot, c.SnapshotsOf("data"))
			}
		})
	}
}

func TestRollbackCancelsWhatIsPendingForMigratedData(t *testing.T) {
	t.Parallel()
	const first, second, third = "CREATE TABLE a (b int, c int)", "ALTER TABLE a DROP b", "DROP TABLE a"
	for name, begin := range map[string]func(*modeltest.Cluster){
		"a restore":   func(c *modeltest.Cluster) { beginRestore(t, c, "data", "id-n1") },
		"a migration": func(c *modeltest.Cluster) { deploySchema(t, c, "3", first, second, third) },
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		deploySchema(t, c, "1", first)
		c.Settle()
		deploySchema(t, c, "2", first, second)
		c.Settle()
		before := c.S.Custody.At(dataOfApp)
		begin(c)
		c.Must(state.Abort{Proposal: "abort", System: "default", By: "ann"})
		c.Decide()
		c.Settle()
		if in, after := c.Intent(3), c.S.Custody.At(dataOfApp); in.Outcome != state.Aborted || after != before {
			t.Errorf("%s is %s (%s), and the data went from timeline %q to %q", name, in.Outcome, in.Reason, before.Timeline, after.Timeline)
		}
	}
}
