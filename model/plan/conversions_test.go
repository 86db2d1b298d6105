package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// postgresImage returns an image with a volume, and more in its service.
func postgresImage(name, more string) string {
	return fmt.Sprintf(`service "data" {
  type = "volume"
  state { every = "1h" }
}
service %q {
  type     = "image"
  image    = "postgres:17"
  database = "postgresql"
  volume "data" {
    from = "data"
    path = "/var/lib/postgresql/data"
  }
  %s
}
`, name, more)
}

// convert carries out a generation. No holder of the volume may start without its data, or beside another.
func convert(t *testing.T, c *modeltest.Cluster, want string) {
	t.Helper()
	for range 30 {
		for _, r := range slices.Backward(c.S.SystemInstances("default")) {
			if r = c.S.Instances.At(r.Key); r.Key != "" && (r.Service != "broken" || r.Phase != state.Starting) {
				c.Advance(r)
			}
			holders := c.S.VolumeHolders("default", "data")
			alive := slices.DeleteFunc(c.S.SystemInstances("default"), func(o state.Instance) bool { return o.DataVolume() == "" || !o.Phase.Alive() })
			if len(holders) != 1 || len(alive) > 1 || len(alive) == 1 && alive[0].Node != c.S.Custody.At(holders[0]).Node {
				t.Fatalf("the data are in %v, and %d holders are alive: %s", holders, len(alive), c.Where())
			}
			system, service, container := state.SplitCustodyKey(holders[0])
			if why, _ := snapshots.Garbage(c.S, c.S.Custody.At(holders[0]).Node, system, service, container); why != "" {
				t.Fatalf("gc would delete %s: %s", holders[0], why)
			}
		}
	}
	if got := c.S.VolumeHolders("default", "data")[0]; got != "default/"+want || timelines.VolumeStandings(c.S, "default")["data"] != timelines.VolumeDeployed {
		t.Fatalf("the data are in %s, not in %s: %v", got, want, timelines.VolumeStandings(c.S, "default"))
	}
}

func TestVolumeHasOneHolder(t *testing.T) {
	t.Parallel()
	c := clusterForImages(t)
	refused := func(model, why string) {
		t.Helper()
		if _, diags := c.Compose(model); !strings.Contains(fmt.Sprintf("%+v", []config.Diagnostic(diags)), why) {
			t.Fatalf("not refused with %q: %v", why, diags)
		}
	}
	plain, replicated := postgresImage("db", ""), postgresImage("db", "replicas = 1")
	c.Run(plain + modeltest.Pin(`db = ["n2"]`))
	refused(replicated+modeltest.Pin(`db = ["n3"]`), "only in a later deploy")

	if stopped := diff.Strangers(c.S, "default", c.MustCompose(replicated)); stopped != nil {
		t.Errorf("it counts as another system, which stops %v", stopped)
	}
	c.Deploy(replicated + modeltest.Service("broken", ""))
	convert(t, c, "db/postgresql")
	c.Fail("broken")
	c.Decide()
	convert(t, c, "data/volume")
	c.Settle()
	if due, _ := snapshots.NextSnapshot(c.S, c.Instance("data")); due.After(c.Instance("data").At) {
		t.Errorf("without replicas, the data have no snapshot until %v", due)
	}

	for _, step := range [][2]string{{replicated, "db/postgresql"}, {postgresImage("renamed", "replicas = 1"), "renamed/postgresql"}, {replicated, "db/postgresql"}} {
		c.Deploy(step[0])
		convert(t, c, step[1])
		c.Settle()
	}
	refused(strings.ReplaceAll(replicated, `"data"`, `"other"`), "cannot change its volume")
	refused(strings.ReplaceAll(plain, `"data"`, `"other"`), "data of the type postgresql already exists")

	c.Run(modeltest.Service("other", ""))
	if got := timelines.VolumeStandings(c.S, "default")["data"]; got != timelines.VolumeKept {
		t.Fatalf("an undeployed server leaves its volume %q, so an import would replace it", got)
	}
	c.Deploy(plain)
	convert(t, c, "data/volume")
}

func TestWhatAnImageWithReplicasCannotHave(t *testing.T) {
	t.Parallel()
	with := func(more string) string { return postgresImage("db", "replicas = 1\n"+more) }
	_, reader, _ := strings.Cut(postgresImage("reader", ""), "\n}\n")
	for want, model := range map[string]string{
		"only one volume":                           with(`volume "dumps" { path = "/dumps" }`),
		"cannot write to /srv":                      with(`run { mounts = ["/srv:/srv"] }`),
		"its image decides the version":             with("version = 17"),
		"cannot have instances":                     with("instances = 2"),
		"cannot stay at the fixed address 10.0.0.1": with("isolation = \"container\"\nport \"main\" { publish = [\"10.0.0.1/tcp\"] }"),
		"cannot mount its volume":                   with("") + reader,
		"cannot have replicas":                      strings.Replace(with(""), `"postgresql"`, `"mysql"`, 1),
	} {
		if _, diags := config.ParseKnown(modeltest.Source(model)); !strings.Contains(fmt.Sprintf("%+v", []config.Diagnostic(diags)), want) {
			t.Errorf("no %q in %v", want, diags)
		}
	}
}

func clusterForImages(t *testing.T) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Image = "image"
	c.Redirect("n1", "n2", "n3")
	return c
}

func TestPrimaryDiesDuringAConversion(t *testing.T) {
	t.Parallel()
	for _, next := range []string{postgresImage("renamed", "replicas = 1"), postgresImage("pg", "")} {
		for _, removed := range []bool{false, true} {
			c := clusterForImages(t)
			c.Run(postgresImage("pg", "replicas = 1"))
			c.Decide()
			old := c.Instance("pg")
			heir := c.S.NodeName(c.S.Replication.At(modeltest.Server).Nodes()[0])
			c.Sync(heir)
			c.Decide()
			lease := c.S.Leases.At(old.LeaseKey()).Wanted
			c.Deploy(next)
			if c.Decide(); c.S.Leases.At(old.LeaseKey()).Wanted != lease {
				t.Errorf("the lease has changed from %v to %v", lease, c.S.Leases.At(old.LeaseKey()).Wanted)
			}
			for _, r := range c.S.InstancesIn("default", state.Planned) {
				c.Report(r, state.Prepared, "")
			}
			c.Claim(old, state.Stopping)
			c.Report(c.S.Instances.At(old.Key), state.Stopped, "")
			if c.Decide(); c.S.Instances.Has(old.Key) {
				t.Fatalf("the server has not stopped: %s", c.Where())
			}
			if c.Fenced(c.S.NodeName(old.Node)); removed {
				c.Must(state.RemoveNode{ID: old.Node})
			} else {
				c.Decide()
				c.Promote(heir)
			}
			c.Decide()
			c.Settle()
			if r := c.Instance("pg"); !r.Replicates || r.Phase != state.Active || c.S.NodeName(r.Node) != heir {
				t.Errorf("removed = %t: %s does not serve: %s", removed, heir, c.Where())
			}
		}
	}
}

func TestHistoryFollowsTheData(t *testing.T) {
	t.Parallel()
	c := clusterForImages(t)
	c.Run(postgresImage("db", ""))
	plain := c.AddSnapshot("data", state.Snapshot{ID: "plain"})
	backup := c.S
	c.Run(postgresImage("db", "replicas = 0"))
	served := c.AddSnapshot("db", state.Snapshot{ID: "served"})
	renamed := postgresImage("pg", "replicas = 0")
	c.Run(renamed)
	means := func(service string, generation uint64, want string) {
		t.Helper()
		got, _, former := reconcile.FormerSource(c.S, reconcile.RestoreRequest{System: "default", Service: service, Generation: generation})
		if former != (want != "") || former && got.ID != want {
			t.Errorf("%s@%d is %q, and former: %t; want %q", service, generation, got.ID, former, want)
		}
	}
	means("pg", 0, "served")
	means("pg", plain.Generation, "plain")
	means("data", served.Generation, "served")
	if got := snapshots.Counterpart(backup, "default", c.Instance("pg").InstanceSpec); !got.Has(plain) {
		t.Errorf("in the backup they are %+v", got)
	}

	// The former name goes to other data.
	c.Run(renamed + strings.ReplaceAll(postgresImage("db", "replicas = 0"), `"data"`, `"other"`))
	other := c.AddSnapshot("db", state.Snapshot{ID: "other"})
	means("pg", 0, "served")
	means("pg", other.Generation, "")
	if got := c.S.FormerNames(modeltest.Server); !slices.Equal(got, []string{plain.CustodyKey(), served.CustodyKey()}) {
		t.Errorf("the former names are %v", got)
	}
	c.AddSnapshot("pg", state.Snapshot{ID: "own"})
	means("pg", 0, "")
}
