package plan_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// siteOf returns a cluster whose nodes have these names.
func siteOf(t *testing.T, names ...string) *modeltest.Cluster {
	c := modeltest.NewCluster(t, len(names))
	c.Upgrade()
	nodes := c.S.Nodes
	c.S.Nodes = state.Table[state.Node]{}
	for _, n := range nodes.All() {
		n.Name = names[c.S.Nodes.Len()]
		n.ID, n.Attributes = "id-"+n.Name, map[string]string{state.DataAttribute: "/data/" + n.Name}
		c.S.Nodes = c.S.Nodes.Set(n.ID, n)
	}
	return c
}

func recoveryOf(t *testing.T, old, now *modeltest.Cluster) plan.Recovery {
	t.Helper()
	nodes, err := transplant.MapNodes(old.S, now.S, nil)
	if err != nil {
		t.Fatal(err)
	}
	return plan.Recovery{State: now.S, Old: old.S, System: "default", Backup: "b1", Snapshots: old.S.ServiceSnapshots("default", "db"), Nodes: nodes,
		Holder: "id-" + query.SortedValues(nodes)[0], Parse: config.ParseKnown, At: modeltest.Epoch}
}

// commitRecovery also checks that the leader finds nothing to repair.
func commitRecovery(t *testing.T, now *modeltest.Cluster, r plan.Recovery) plan.RecoveryPlan {
	t.Helper()
	p, diags := r.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	p.Draft.ID = "recover"
	now.Must(p.Plan.Commands(p.Draft)...)
	if kinds := now.Decide(); len(kinds) > 0 {
		t.Fatalf("the leader answers with %v", kinds)
	}
	return p
}

var siteModel = modeltest.Service("db", "state {}\n"+modeltest.Port) + modeltest.Service("web", "depends_on = [\"db\"]\n"+modeltest.Port)

func TestRecoveryPlaces(t *testing.T) {
	service, pin := modeltest.Service, modeltest.Pin
	const port80 = `port "http" { assign = 8080 }`
	for name, c := range map[string]struct{ model, nodes, where, waived string }{
		"pins":       {service("a", "") + service("b", "") + pin(`a = ["n2"], b = ["n3"]`), "m1 m2", "a@m2 b@m1", "[]"},
		"same name":  {service("a", "") + pin(`a = ["n1"]`), "m1 n1", "a@n1", "[]"},
		"node block": {service("a", `constraint { expression = node.rack == "7" }`) + `node "n2" { properties = { rack = "7" } }`, "m1 m2", "a@m2", "[]"},
		"instances":  {service("a", "instances = 3"), "m1 m2", "a@m1 a@m2", "[]"},
		"attribute":  {service("a", `constraint { expression = node.zone == "z" }`), "m1 m2", "a@m2", "[]"},
		"old name":   {service("a", `constraint { expression = node.name == "n2" }`) + pin(`a = ["n2"]`), "m1", "a@m1", "[{a constraint}]"},
		"apart":      {service("a", `anti_affinity { services = ["b"] }`) + service("b", ""), "m1", "a@m1 b@m1", "[{a anti_affinity}]"},
		"resources":  {service("a", `resources { cores = 8 }`) + service("b", `depends_on = ["a"]`) + pin(`b = ["n1"]`), "m1", "a@m1 b@m1", "[{a resources}]"},
		"one port":   {service("a", port80) + service("b", port80) + pin(`a = ["n1"], b = ["n3"]`), "m1 m2", "a@m1 b@m2", "[{b pin}]"},
		"no place":   {service("a", port80) + service("b", port80) + pin(`a = ["n1"], b = ["n3"]`), "m1", "a@m1", "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			old, now := siteOf(t, "n1", "n2", "n3"), siteOf(t, strings.Fields(c.nodes)...)
			maps.Copy(old.S.Nodes.At("id-n2").Attributes, map[string]string{"zone": "z", "cores": "8"})
			old.Run(c.model)
			p := commitRecovery(t, now, recoveryOf(t, old, now))
			now.Settle()
			if waived := fmt.Sprint(p.Draft.Source.Transplant.Waived); now.Where() != c.where || waived != c.waived {
				t.Errorf("%s, waiving %s", now.Where(), waived)
			}
			for _, s := range p.Services {
				if s.Unplaced == strings.Contains(c.where, s.Name+"@") || s.Unplaced && len(s.Notes) == 0 {
					t.Errorf("%+v", s)
				}
			}
		})
	}
}

func TestRecoveryWarnsOfNodeNamesOnlyIfTheyAreUsed(t *testing.T) {
	for value, warns := range map[string]bool{`node.name`: true, `"on ${node["name"]}"`: true, `"node.name=es01"`: false, `"x" /* node.name */`: false} {
		old, now := siteOf(t, "n1"), siteOf(t, "m1")
		old.Run("service \"a\" {\n type = \"process\"\n run { command = [\"a\", " + value + "] }\n}\n")
		if p := commitRecovery(t, now, recoveryOf(t, old, now)); strings.Contains(fmt.Sprint(p.Warnings), "node.name") != warns {
			t.Errorf("with %s: %q", value, p.Warnings)
		}
	}
}

func TestRecoveredNamesLastThroughRepairsAndAnotherRecovery(t *testing.T) {
	old, now, third := siteOf(t, "n1", "n2", "n3"), siteOf(t, "m1", "m2", "m3"), siteOf(t, "k1", "k2", "k3")
	old.Run(modeltest.Service("a", "") + modeltest.Pin(`a = ["n2", "n3"]`))
	commitRecovery(t, now, recoveryOf(t, old, now))
	now.Settle()
	first := now.S.NodeName(now.Instance("a").Node)
	now.Drain(first, true)
	now.Decide()
	now.Settle()
	other := map[string]string{"m2": "3", "m3": "2"}[first]
	p := commitRecovery(t, third, recoveryOf(t, now, third))
	if now.Where() != "a@m"+other || third.Where() != "a@k"+other || len(p.Draft.Source.Transplant.Waived) > 0 {
		t.Errorf("from %s: %s, then %s", first, now.Where(), third.Where())
	}
}

func TestMapNodes(t *testing.T) {
	old, now := siteOf(t, "n1", "n2", "n3"), siteOf(t, "m1", "m2")
	if got, err := transplant.MapNodes(old.S, now.S, map[string]string{"n2": "m1", "n3": "m1"}); fmt.Sprint(got) != "map[n1:m2 n2:m1 n3:m1]" {
		t.Error(got, err)
	}
	for _, given := range []map[string]string{{"n9": "m1"}, {"n1": "n2"}} {
		if _, err := transplant.MapNodes(old.S, now.S, given); err == nil {
			t.Errorf("%v is accepted", given)
		}
	}
}

func TestRecoveryBringsDataFirst(t *testing.T) {
	old, now := siteOf(t, "n1"), siteOf(t, "m1")
	old.Run(modeltest.Service("earlier", modeltest.Port))
	old.Run(siteModel)
	old.Judge(old.AddSnapshot("db", state.Snapshot{ID: "verified"}), state.VerdictVerified)
	old.AddSnapshot("db", state.Snapshot{ID: "untried"})
	old.Judge(old.AddSnapshot("db", state.Snapshot{ID: "bad"}), state.VerdictBad)
	p := commitRecovery(t, now, recoveryOf(t, old, now))
	if strings.ReplaceAll(old.Ports(), "n1", "m1") != now.Ports() || old.Instance("db").Spec.UID != now.Instance("db").Spec.UID {
		t.Errorf("numbers: %s, then %s", old.Ports(), now.Ports())
	}
	now.Advance(now.Instance("db"))
	if db := now.Instance("db"); state.CanStart(now.S, db) == "" || now.S.Custody.At(db.CustodyKey()).Snapshot != "untried" {
		t.Fatalf("custody: %+v", now.S.Custody.At(db.CustodyKey()))
	}
	now.Advance(now.Instance("db"))
	db := now.Instance("db")
	now.Must(state.Reports{Node: db.Node, Epoch: 1, Items: []state.Report{{Instance: db.Key, Phase: state.Failed, Claim: db.Claim, Unloadable: true}}})
	now.Decide()
	now.Settle()
	if got := now.Instance("db").Snapshot; got != "verified" {
		t.Errorf("after a snapshot did not load, db runs on %q", got)
	}

	p.Draft.ID, p.Plan.Base = "again", now.S.Systems.At("default").Generation
	if results := now.Apply(p.Plan.Commands(p.Draft)...); results[len(results)-1].Message != "system default exists" {
		t.Errorf("a second recovery: %+v", results)
	}
}

func TestRecoveredDatabaseWithMigrationsCanFallBack(t *testing.T) {
	old, now := siteOf(t, "n1"), siteOf(t, "m1")
	old.Run(`service "db" { type = "sqlite-database" }`)
	old.AddSnapshot("db", state.Snapshot{ID: "rows"})
	in := old.Intent(1)
	in.Schemas = map[string]state.Schema{"db": {ID: "one", Count: 1}}
	old.S.Intents = old.S.Intents.Set(state.SystemKey("default", 1), in)
	commitRecovery(t, now, recoveryOf(t, old, now))
	if held := now.S.Custody.At(now.Instance("db").CustodyKey()); !held.TakingOver() {
		t.Errorf("%+v", held)
	}
}

func TestRecoveryStopsWhatHasNoData(t *testing.T) {
	old := siteOf(t, "n1")
	old.Run(siteModel + modeltest.Service("other", ""))
	for _, allowed := range []bool{false, true} {
		now := siteOf(t, "m1")
		r := recoveryOf(t, old, now)
		r.AllowEmpty = allowed
		commitRecovery(t, now, r)
		now.Settle()
		for service, runs := range map[string]bool{"db": allowed, "web": allowed, "other": true} {
			if phase := now.Instance(service).Phase; (phase == state.Active) != runs {
				t.Errorf("allowed %t: %s is %s", allowed, service, phase)
			}
		}
	}

	now := siteOf(t, "m1")
	now.Sick("m1", "disk full")
	commitRecovery(t, now, recoveryOf(t, old, now))
	now.Sick("m1", "")
	now.Decide()
	now.Settle()
	if now.Instance("db").Phase == state.Active || now.Instance("other").Phase != state.Active {
		t.Errorf("once there is a node, db is %s and other is %s", now.Instance("db").Phase, now.Instance("other").Phase)
	}
}

func TestRecoveryIsNotRolledBack(t *testing.T) {
	old, now := siteOf(t, "n1"), siteOf(t, "m1")
	old.Run(modeltest.Service("a", "") + modeltest.Service("b", ""))
	old.Deploy(modeltest.Service("unproven", ""))
	commitRecovery(t, now, recoveryOf(t, old, now))
	now.Fail("a")
	now.Decide()
	now.Advance(now.Instance("b"))
	if why := state.CanStart(now.S, now.Instance("b")); why != "" || now.Where() != "a@m1 b@m1" || now.Intent(1).Outcome != state.Stuck {
		t.Errorf("%s, %s; b waits for %q", now.Where(), now.Intent(1).Outcome, why)
	}
}

func TestRecoveryNamesTheNodeOfSiblingsOnce(t *testing.T) {
	t.Parallel()
	old, now := siteOf(t, "n1"), siteOf(t, "m1")
	old.Run(modeltest.Service("a", "per_node = 2"))
	if p := commitRecovery(t, now, recoveryOf(t, old, now)); now.Where() != "a@m1 a@m1" || len(p.Services[0].Nodes) != 1 {
		t.Errorf("%s, reported as %v", now.Where(), p.Services[0].Nodes)
	}
}

func TestRecoveryKnowsWhatServersLack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ nodes, installed, unplaced, blocked string }{
		"no programs":     {"m1 m2", "", "not on m1: pg: the node has no PostgreSQL server installed: install PostgreSQL 15 there", ""},
		"another version": {"m1 m2", "17::", "the node has PostgreSQL 17, but the data needs version 15: install PostgreSQL 15 there", ""},
		"one node":        {"m1", "15::", "", "the setting strict needs a replica"},
		"all is there":    {"m1 m2", "15::", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			old, now := modeltest.NewReplicated(t, "replicas = 1\nstrict = true"), siteOf(t, strings.Fields(c.nodes)...)
			now.Redirect(strings.Fields(c.nodes)...)
			now.Announce(types.AttrPostgreSQL, c.installed, strings.Fields(c.nodes)...)
			old.AddSnapshot("pg", state.Snapshot{ID: "files", Server: "postgresql 15"})
			r := recoveryOf(t, old, now)
			r.Snapshots = old.S.ServiceSnapshots("default", "pg")
			p, diags := r.Run()
			if diags.HasErrors() {
				t.Fatal(diags)
			}
			p.Draft.ID = "recover"
			now.Must(p.Plan.Commands(p.Draft)...)
			for _, s := range p.Services {
				if s.Unplaced != (c.unplaced != "") {
					t.Errorf("%+v", s)
				}
			}
			has := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
			unplaced, blocked := plan.Unplaced(config.ParseKnown, now.S, "default"), plan.CannotCommit(config.ParseKnown, now.S, "default")
			if !has(unplaced["pg"], c.unplaced) || unplaced["web"] != "" || !has(blocked["pg"], c.blocked) {
				t.Errorf("unplaced: %q, blocked: %q", unplaced, blocked)
			}
		})
	}
}
