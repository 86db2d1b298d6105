package plan_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	closedPorts = "expose = \"cluster\"\n"
	redisDB     = "service \"db\" {\ntype = \"redis\"\nport \"main\" {}\n}\n"
)

func redirecting(t *testing.T, nodes ...string) *modeltest.Cluster {
	t.Helper()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Redirect(nodes...)
	return c
}

// clientOfDB returns a service on n1 with one value, and pins db.
func clientOfDB(value, dbNode string) string {
	return fmt.Sprintf("service \"web\" {\ntype = \"process\"\ndepends_on = [\"db\"]\nrun {\ncommand = [\"run\"]\nenv = { V = %s }\n}\n}\n", value) +
		modeltest.Pin(fmt.Sprintf(`web = ["n1"], db = [%q]`, dbNode))
}

func mentions(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprintf("%+v", got); !strings.Contains(text, want) {
		t.Errorf("want %q in %s", want, text)
	}
}

func rollBackTo(t *testing.T, c *modeltest.Cluster, intent uint64, returns ...state.Return) {
	t.Helper()
	m, diags := plan.ComposeRollback(c.S, "default", intent, returns)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "back", Kind: state.KindRollback, Source: c.Intent(intent).Source, Target: intent})...)
}

func TestWhichDependentsOutlastAMove(t *testing.T) {
	t.Parallel()
	virtual := state.VirtualAddress("db.default.internal").String()
	for _, k := range []struct {
		name, db, value, want string
		stays                 bool
	}{
		{"closed", closedPorts + redisDB, "dep.db.address.main", virtual + ":6379", true},
		{"url", closedPorts + redisDB, "dep.db.url", "@" + virtual + ":6379/0", true},
		{"through a local", closedPorts + redisDB + "locals { d = dep.db }\n", "local.d.host", virtual, true},
		{"all", closedPorts + redisDB, `"${dep.db.all[0].host}:${dep.db.port.main}"`, "10.0.0.2:8000", false},
		{"node", closedPorts + redisDB, `"${dep.db.node} ${dep.db.host}"`, "n2 10.0.0.2", false},
		{"public", redisDB, "dep.db.address.main", "10.0.0.2:8000", false},
		{"public as a whole", redisDB, `lookup(dep.db, "host", "")`, "10.0.0.2", false},
		{"public by name", redisDB, `"${dep.db.password}@db"`, "@db", true},
		{"no port", modeltest.Service("db", ""), `"x"`, "x", false},
		{"hosted", closedPorts + modeltest.HostedDatabase, "dep.db.url", "@" + virtual + ":3000/db", true},
		{"hosted without a login", closedPorts + modeltest.HostedDatabase, `"${dep.db.host}:${dep.db.port}"`, virtual + ":3000", false},
		{"hosted in public", modeltest.HostedDatabase, "dep.db.url", "@10.0.0.2:3000/db", false},
		{"server of the node", closedPorts + `service "db" { type = "postgresql-database" }` + "\n", "dep.db.url", "@10.0.0.2:5432/db", false},
	} {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			c := redirecting(t, "n1", "n2", "n3")
			here, there := k.db+clientOfDB(k.value, "n2"), k.db+clientOfDB(k.value, "n3")
			c.Deploy(here)
			for _, r := range c.S.SystemInstances("default") {
				c.Advance(r)
			}
			mentions(t, state.CanStart(c.S, c.Instance("web")), "db on n2 is prepared")
			c.Settle()
			before := c.Instance("web")
			mentions(t, before.Spec.Env["V"], k.want)
			c.Run(there)
			c.Unchanged(there)
			rollBackTo(t, c, 1)
			c.Settle()
			c.Unchanged(here)
			if stayed := c.Instance("web").Claim == before.Claim; stayed != k.stays {
				t.Errorf("web kept running: %t", stayed)
			}
		})
	}
}

func TestRunningInstancesDoNotRestartToFollow(t *testing.T) {
	t.Parallel()
	c := redirecting(t)
	c.Run(redisDB + clientOfDB(`"db"`, "n2"))
	c.Redirect("n1", "n2", "n3")
	c.Unchanged(redisDB + clientOfDB(`"db"`, "n2"))
	next := redisDB + clientOfDB(`"db:6379"`, "n2")
	mentions(t, c.Plan(next).Changes, "Reasons:[env V changed]")
	c.Run(next)
	mentions(t, c.Instance("web").Follows, "[db]")
}

func TestAFollowerNeverMeetsRestoredData(t *testing.T) {
	t.Parallel()
	c := redirecting(t, "n1", "n2", "n3")
	c.Run(closedPorts + redisDB + clientOfDB("dep.db.url", "n2"))
	web := c.Instance("web")
	onlyDB := func() {
		for _, r := range c.S.SystemInstances("default") {
			if r.Key != web.Key {
				c.Advance(r)
			}
		}
	}
	c.Deploy(closedPorts + redisDB + clientOfDB("dep.db.url", "n3"))
	for i := 0; i < 10 && c.S.Transit.Len() == 0; i++ {
		onlyDB()
	}
	if !state.MissesOthers(c.S, c.Instance("web")) {
		t.Error("a failing health check would restart web during the move")
	}
	rollBackTo(t, c, 1, state.Return{Service: "db", Container: "redis", Snapshot: "state", Timeline: "3"})
	for range 10 {
		onlyDB()
	}
	mentions(t, state.CanStart(c.S, c.Instance("db")), "web uses its earlier data")
	if c.Settle(); c.Instance("web").Key == web.Key {
		t.Error("web was not replaced")
	}
}

func TestNetworkChangesInPlace(t *testing.T) {
	t.Parallel()
	c := redirecting(t, "n1", "n2", "n3")
	public := modeltest.Service("db", modeltest.Port) + clientOfDB(`"db"`, "n2")
	closed := closedPorts + modeltest.Service("db", "aliases = [\"store\"]\nport \"http\" { allow = [\"other\"] }") + clientOfDB(`"db"`, "n2")
	c.Run(public)
	keys := c.Keys()
	mentions(t, c.Plan(closed).Changes, "port http accepts connections only from the services of default, other its aliases changed")
	if c.Plan(closed).Digest == c.Plan(public).Digest {
		t.Error("the digest does not tell the plans apart")
	}
	c.Run(closed)
	if !slices.Equal(c.Keys(), keys) || !c.Instance("db").Closes("http") {
		t.Errorf("after closing: %+v", c.S.SystemInstances("default"))
	}
	if rollBackTo(t, c, 1); !slices.Equal(c.Keys(), keys) || c.Instance("db").Network != nil {
		t.Errorf("after the rollback: %+v", c.S.SystemInstances("default"))
	}
}

func TestClientsThatAreNotRedirected(t *testing.T) {
	t.Parallel()
	model := closedPorts + redisDB + clientOfDB("dep.db.address.main", "n2")
	rootless := redirecting(t)
	mentions(t, rootless.Plan(model).Warnings, "node n2 cannot close ports, because its agent lacks root or BPF, so only a firewall can block outside access to db.main")
	rootless.Run(model)
	mentions(t, rootless.Instance("web").Spec.Env, "10.0.0.2:8000")

	_, diags := redirecting(t, "n2").Compose(model)
	mentions(t, diags, "web on n1 cannot reach the closed port of db on n2")

	c := redirecting(t, "n1", "n2", "n3")
	module := closedPorts + redisDB + "service \"app\" {\ntype = \"dysnomia\"\ndepends_on = [\"db\"]\nsettings = { module = \"m\", at = dep.db.address.main }\n}\n"
	_, diags = c.Compose(module + modeltest.Pin(`db = ["n2"], app = ["n1"]`))
	mentions(t, diags, "the first uses a closed port")
	c.Run(module + modeltest.Pin(`db = ["n2"]`))
	mentions(t, c.Where()+" "+c.Instance("app").Spec.Settings["at"], "app@n2 db@n2 10.0.0.2:8000")
}

func TestPlansTellOfPublicPorts(t *testing.T) {
	t.Parallel()
	c := redirecting(t, "n1", "n2", "n3")
	model := redisDB + modeltest.Service("site", modeltest.Port) + clientOfDB("dep.db.url", "n2")
	mentions(t, plan.ExposureWarnings(c.S, modeltest.Parse(t, model)), "anybody can connect to db.main, although")
	for top, public := range map[string]int{closedPorts: 0, "expose = \"public\"\n": 2} {
		warnings, ports := plan.ExposureWarnings(c.S, modeltest.Parse(t, top+model)), plan.PublicPorts(c.MustCompose(top+model))
		if warnings != nil || len(ports) != public {
			t.Errorf("%s: %q, %v", top, warnings, ports)
		}
	}
	c.Run(model)
	mentions(t, c.Plan(redisDB+clientOfDB("dep.db.url", "n3")).Warnings, "web restarts because the public address of db changes")
}

func TestCollidingVirtualAddresses(t *testing.T) {
	t.Parallel()
	model := ""
	for seen := map[netip.Addr]string{}; model == ""; {
		name := fmt.Sprint("s", len(seen))
		address := state.VirtualAddress(state.FullName("default", name))
		if seen[address] != "" {
			model = modeltest.Service(name, modeltest.Port) + modeltest.Service(seen[address], modeltest.Port)
		}
		seen[address] = name
	}
	c := redirecting(t)
	mentions(t, c.Plan(model).Warnings, "have the same virtual address")
	_, diags := c.Compose(closedPorts + model)
	mentions(t, diags, "would have the same virtual address")
}

func behindNAT(c *modeltest.Cluster, announce, listen string) {
	c.Must(state.UpdateNode{ID: "id-n1", Host: announce, StateMax: state.StateVersion, Attributes: map[string]string{state.AttrListen: listen}})
}

func running(name, arguments, more string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n run { command = [\"x\", %s] }\n %s\n}\n", name, arguments, more)
}

func TestHostsBehindNAT(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	behindNAT(c, "2001:db8::1", "fd00::1")
	const uses = `depends_on = ["db"]`
	c.Run(running("db", "hostport(self.host, self.port.p), self.address.p", `port "p" { assign = 80 }`) +
		running("near", "dep.db.address.p", uses) + running("far", "dep.db.address.p", uses) + modeltest.Pin(`db = ["n1"], near = ["n1"], far = ["n2"]`))
	for service, want := range map[string]string{
		"db": "x [fd00::1]:" + state.PortPlaceholder("p") + " [2001:db8::1]:80", "near": "x [fd00::1]:80", "far": "x [2001:db8::1]:80",
	} {
		if got := c.Command(service); got != want {
			t.Errorf("%s: %q, want %q", service, got, want)
		}
	}
}

func TestUpgradeBehindNATRestartsNothing(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(running("a", "self.host", "") + running("b", "dep.a.host", `depends_on = ["a"]`))
	behindNAT(c, "10.0.0.1", "192.168.0.1")
	wantNoAdaptation(t, c)
}
