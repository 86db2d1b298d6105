package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// appWith is a service whose variable V has the value of an expression.
func appWith(value, more string) string {
	return fmt.Sprintf("service \"app\" {\n type = \"process\"\n port \"http\" {}\n run {\n command = [\"run\", self.port.http]\n env = {\n V = %s\n}\n}\n%s\n}\n", value, more)
}

func composeIn(t *testing.T, c *modeltest.Cluster, e config.Edition, src state.Source) (diff.Manifest, config.Diagnostics) {
	t.Helper()
	m, diags := e.Parse(config.ParseKnown, src)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return plan.Compose{State: c.S, System: "default", Model: m}.Run()
}

// upgradedWith returns a cluster of the newest version that was given a model in an edition.
func upgradedWith(t *testing.T, e config.Edition, src state.Source) *modeltest.Cluster {
	t.Helper()
	c := modeltest.NewClusterOfVersion(t, 3, 1)
	if e == config.CurrentEdition {
		c.Upgrade()
	}
	m, diags := composeIn(t, c, e, src)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "first", Kind: state.KindDeploy, Source: src, At: modeltest.Epoch})...)
	c.Settle()
	c.Upgrade()
	return c
}

func wantNoAdaptation(t *testing.T, c *modeltest.Cluster) {
	t.Helper()
	if p, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(c.S.Systems.At("default").Intent), nil); diags.HasErrors() || !p.Empty() {
		t.Fatalf("composed again: %+v, %v", p.Changes, diags)
	}
}

func wantValue(t *testing.T, c *modeltest.Cluster, when, want string) {
	t.Helper()
	if got := c.Instance("app").Spec.Env["V"]; got != want {
		t.Errorf("%s: V is %q, not %q", when, got, want)
	}
}

func failOverApp(c *modeltest.Cluster) {
	c.Down(c.S.NodeName(c.Instance("app").Node))
	c.Decide()
	c.Settle()
}

func TestStoredModelKeepsItsValues(t *testing.T) {
	const redis, svn = "service \"d\" {\n type = \"redis\"\n port \"main\" {}\n}\n", `service "d" { type = "subversion-repository" }`
	for name, tc := range map[string]struct{ file, text, first, current string }{
		"exponent":  {"a.hcl", appWith("1e6", ""), "1000000", "1e6"},
		"template":  {"a.hcl", appWith(`"2.0 ${2.50} ${join(",", [0640])}"`, ""), "2.0 2.5 640", "2.0 2.50 0640"},
		"heredoc":   {"a.hcl", strings.ReplaceAll(appWith("<<E\nline\nE", ""), "\n", "\r\n"), "line\r\n", "line\n"},
		"bom":       {"a.hcl", "\ufeff" + appWith("2.0", ""), "2", "2.0"},
		"json":      {"a.hcl.json", `{"service": {"app": {"type": "process", "run": {"command": ["run"], "env": {"V": 2.0}}}}}`, "2", "2.0"},
		"file name": {"a.vars.hcl", appWith("1", ""), "1", ""},
		"redis":     {"a.hcl", appWith(`join(" ", keys(dep.d))`, `depends_on = ["d"]`) + redis, "all host node port service", "all host node password port service"},
		"svn":       {"a.hcl", appWith(`contains(keys(dep.d), "url") && dep.d.path != ""`, `depends_on = ["d"]`) + svn, "true", "false"},
	} {
		for edition, want := range map[config.Edition]string{config.FirstEdition: tc.first, config.CurrentEdition: tc.current} {
			if want == "" {
				continue // no model in that edition
			}
			t.Run(fmt.Sprint(name, "/", edition), func(t *testing.T) {
				c := upgradedWith(t, edition, state.Source{Files: map[string][]byte{tc.file: []byte(tc.text)}})
				wantValue(t, c, "deployed", want)
				wantNoAdaptation(t, c)
			})
		}
	}
}

func TestEditionOutlivesItsInstances(t *testing.T) {
	for edition, want := range map[config.Edition]string{config.FirstEdition: "2", config.CurrentEdition: "2.0"} {
		c := upgradedWith(t, edition, modeltest.Source(appWith("2.0", "")+modeltest.Pin(`app = ["n2", "n3"]`)))
		adjust := func(p diff.Plan, diags config.Diagnostics) {
			t.Helper()
			if diags.HasErrors() || len(p.Added) != 1 || p.Added[0].Spec.Env["V"] != want || p.Added[0].Spec.Floating != (edition == config.CurrentEdition) {
				t.Fatalf("edition %d adds %+v: %v", edition, p.Added, diags)
			}
			c.Must(p.Commands(diff.Draft{ID: fmt.Sprint(c.Index), Kind: state.KindAdapt, Intent: 1, At: modeltest.Epoch})...)
			c.Settle()
		}
		adjust(plan.Restarting(config.ParseKnown, c.S, c.Intent(1), plan.Restart{Services: []string{"app"}}))
		failOverApp(c)
		wantValue(t, c, "after a failover", want)
		for _, node := range []string{"n2", "n3"} {
			c.Drain(node, true)
		}
		c.Decide()
		c.Settle()
		if keys, _ := c.S.Manifest("default", c.Intent(1).Last); len(keys) > 0 {
			t.Fatalf("app still has %v", keys)
		}
		for _, node := range []string{"n2", "n3"} {
			if c.Drain(node, false); c.S.Nodes.At("id-" + node).Down {
				c.Up(node)
			}
		}
		adjust(plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(1), nil))
		adjust(plan.Scaling(config.ParseKnown, c.S, c.Intent(1), "app", 2))

		c.Run(appWith("3.0", ""))
		wantValue(t, c, "after a deployment", "3.0")
		c.Down("n2") // so the rollback must compose
		m, diags := plan.ComposeRollback(c.S, "default", 1, nil)
		if diags.HasErrors() || len(m.Instances) != 1 || m.Instances[0].Spec.Env["V"] != want {
			t.Errorf("edition %d rolls back to %+v: %v", edition, m.Instances, diags)
		}
	}
}

func TestLaterDeploymentWithTheOldInstances(t *testing.T) {
	const database = `service "db" { type = "mysql-database" }` // its outputs have changed since the first release
	for _, more := range [][2]string{{"", ""}, {`depends_on = ["db"]`, database}} {
		model := func(value string) string { return appWith(value, more[0]) + more[1] }
		c := upgradedWith(t, config.FirstEdition, modeltest.Source(model(`"2.0"`)))
		c.Run(model("2.0"))
		if !plan.IsFirstEdition(c.Instance("app").InstanceSpec) {
			t.Fatal("the same value restarted app")
		}
		wantNoAdaptation(t, c)
		if more[1] == "" {
			failOverApp(c)
			wantValue(t, c, "after a failover", "2.0")
			continue
		}
		c.Run(model("3.0"))
		if m, _ := plan.StoredModel(config.ParseKnown, c.S, c.Intent(2)); m == nil || m.Edition != config.CurrentEdition {
			t.Error("once its instances are gone, the later deployment is taken for one of the first release")
		}
	}
}

func TestFirstEditionWritesOnlyWhatTheFirstReleaseReads(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	m, diags := composeIn(t, c, config.FirstEdition, modeltest.Source(appWith("1", "state {}")))
	if diags.HasErrors() || m.Instances[0].Copies != "" {
		t.Errorf("%+v, %v", m.Instances, diags)
	}
	for _, text := range []string{`service "e" { type = "echo" }`, appWith("1", "health {\n tcp = true\n restart_after = \"5s\"\n}")} {
		if _, diags := composeIn(t, c, config.FirstEdition, modeltest.Source(text)); !diags.HasErrors() {
			t.Errorf("accepted: %s", text)
		}
	}
}

// The keeper of 1ccab31 held no ports, also for models that later releases deployed.
func TestProgramThatBindsItsOwnPortsIsNotRestarted(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	src := modeltest.Source(appWith("1", ""))
	m, _ := composeIn(t, c, config.CurrentEdition, src)
	m.Instances[0].Spec.Floating = false
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "first", Kind: state.KindDeploy, Source: src, At: modeltest.Epoch})...)
	c.Settle()
	wantNoAdaptation(t, c)
	if c.Run(appWith("2", "")); !c.Instance("app").Spec.Floating {
		t.Error("the keeper holds no address after the next deployment")
	}
}
