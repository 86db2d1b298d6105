package plan_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestPortsOfTheReference is the vector of the Disnix reference, and what follows from it: numbers stay, and a freed
// one is not given again before the counter wrapped.
func TestPortsOfTheReference(t *testing.T) {
	t.Parallel()
	ids := "ids \"ports\" {\n private = \"3000-3003\"\n shared = \"5000-5001\"\n}\n"
	abc := ids + modeltest.Service("a", modeltest.Port+"\n instances = 2") + modeltest.Service("b", modeltest.Port) + modeltest.Service("c", modeltest.Port)
	pins := modeltest.Pin(`a = ["n1", "n2"], b = ["n2"], c = ["n1"]`)
	c := modeltest.NewCluster(t, 2)
	c.Run(abc + pins)
	if got, want := c.Ports(), "a@n1=3000 a@n2=3000 b@n2=3001 c@n1=3001"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	c.Run(ids + modeltest.Service("a", modeltest.Port+"\n instances = 2") + modeltest.Service("c", modeltest.Port) + modeltest.Pin(`a = ["n1", "n2"], c = ["n1"]`))
	c.Run(abc + pins)
	if got, want := c.Ports(), "a@n1=3000 a@n2=3000 b@n2=3002 c@n1=3001"; got != want {
		t.Fatalf("a service that came back: got %s, want %s", got, want)
	}
	d := modeltest.Service("d", modeltest.Port) + modeltest.Service("e", modeltest.Port)
	c.Run(abc + d + modeltest.Pin(`a = ["n1", "n2"], b = ["n2"], c = ["n1"], d = ["n2"], e = ["n2"]`))
	if got, want := c.Ports(), "a@n1=3000 a@n2=3000 b@n2=3002 c@n1=3001 d@n2=3003 e@n2=3001"; got != want {
		t.Fatalf("after the wrap: got %s, want %s", got, want)
	}
	_, diags := c.Compose(abc + d + modeltest.Service("f", modeltest.Port) + modeltest.Pin(`a = ["n1", "n2"], b = ["n2"], c = ["n1"], d = ["n2"], e = ["n2"], f = ["n2"]`))
	if !strings.Contains(diags.Error(), "the private ports in the range 3000-3003 are used up, by a.http, e.http, b.http, d.http") {
		t.Errorf("depleted: %v", diags)
	}
}

// TestRangeInPieces: numbers come from each piece in turn, and none from between them.
func TestRangeInPieces(t *testing.T) {
	t.Parallel()
	ids := "ids \"ports\" {\n private = \"9000-9001, 80, 443\"\n}\n"
	all := modeltest.Service("a", modeltest.Port) + modeltest.Service("b", modeltest.Port) + modeltest.Service("c", modeltest.Port) + modeltest.Service("d", modeltest.Port)
	c := modeltest.NewCluster(t, 1)
	c.Run(ids + all)
	if got, want := c.Ports(), "a@n1=80 b@n1=443 c@n1=9000 d@n1=9001"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if _, diags := c.Compose(ids + all + modeltest.Service("e", modeltest.Port)); !strings.Contains(diags.Error(), "in the range 80, 443, 9000-9001 are used up, by a.http, b.http, c.http, d.http") {
		t.Errorf("%v", diags)
	}
}

func TestSharedAndFixedNumbers(t *testing.T) {
	t.Parallel()
	ids := "ids \"ports\" {\n private = \"3000-3009\"\n shared = \"5000-5001\"\n}\n"
	fixed := ` port "http" { 
 assign = 3000
}`
	t.Run("a fixed one is private on no node", func(t *testing.T) {
		c := modeltest.NewCluster(t, 2)
		c.Run(ids + modeltest.Service("a", modeltest.Port+"\n instances = \"all\"") + modeltest.Service("z", fixed) + modeltest.Pin(`z = ["n1"]`))
		if got, want := c.Ports(), "a@n1=3001 a@n2=3001 z@n1=3000"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
	t.Run("fixed on two nodes", func(t *testing.T) {
		c := modeltest.NewCluster(t, 2)
		c.Run(ids + modeltest.Service("z", fixed+"\n instances = 2"))
		if got, want := c.Ports(), "z@n1=3000 z@n2=3000"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
	t.Run("fixed where an automatic one is", func(t *testing.T) {
		c, old := modeltest.NewCluster(t, 1), modeltest.Service("y", modeltest.Port)
		c.Run(old)
		both := old + modeltest.Service("z", strings.Replace(fixed, "3000", "8000", 1))
		if _, diags := c.Compose(both); !diags.HasErrors() || !strings.Contains(diags[0].Hint, "y.http was assigned that port automatically") {
			t.Errorf("%+v", diags)
		}
		c.Run(`ids "ports" { private = "9000-9999" }` + "\n" + both)
		if got, want := c.Ports(), "y@n1=9000 z@n1=8000"; got != want {
			t.Errorf("after following the hint: got %s, want %s", got, want)
		}
	})
	t.Run("fixed twice on a node", func(t *testing.T) {
		_, diags := modeltest.NewCluster(t, 1).Compose(modeltest.Service("y", fixed) + modeltest.Service("z", fixed))
		if !strings.Contains(diags.Error(), "port 3000 on n1 is taken by y.http") {
			t.Errorf("%v", diags)
		}
	})
	t.Run("shared: one in the network", func(t *testing.T) {
		c := modeltest.NewCluster(t, 3)
		shared := " port \"http\" {\n assign = \"shared\"\n}"
		c.Run(ids + modeltest.Service("a", shared+"\n instances = 2") + modeltest.Service("b", shared))
		for _, r := range c.S.Reservations.All() {
			if want := map[string]int{"a": 5000, "b": 5001}[r.Service]; r.Resource == "ports" && (r.Number != want || r.Node != "") {
				t.Errorf("%+v", r)
			}
		}
		_, diags := c.Compose(ids + modeltest.Service("a", shared) + modeltest.Service("b", shared) + modeltest.Service("c", shared))
		if !strings.Contains(diags.Error(), "shared ports in the range 5000-5001 are used up") {
			t.Errorf("%v", diags)
		}
	})
}

func TestRollbackGetsItsNumbersBack(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	both := modeltest.Service("a", modeltest.Port) + modeltest.Service("b", modeltest.Port)
	c.Run(both)
	was, keys := c.Ports(), c.Keys()
	c.Run(modeltest.Service("a", modeltest.Port))
	c.Run(modeltest.Service("a", modeltest.Port) + modeltest.Service("x", modeltest.Port)) // takes the next number, not b's
	m, diags := plan.ComposeRollback(c.S, "default", 1, nil)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "back", Kind: state.KindRollback, Target: 1, Source: modeltest.Source(both)})...)
	c.Settle()
	if got := c.Ports(); got != was || strings.Join(c.Keys(), " ") != strings.Join(keys, " ") {
		t.Errorf("got %s, had %s", got, was)
	}
}

// TestOvertakenMoveKeepsItsPort deploys a move, and takes it back by another deploy before anything has stopped.
func TestOvertakenMoveKeepsItsPort(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	a := modeltest.Service("a", modeltest.Port)
	here, there := a+modeltest.Pin(`a = ["n1"]`), a+modeltest.Pin(`a = ["n2"]`)
	c.Run(here)
	ports, was := c.Ports(), c.Instance("a")
	c.Deploy(there)
	c.Run(here)
	if got := c.Ports(); got != ports {
		t.Errorf("got %s, had %s", got, ports)
	}
	if got := c.Instance("a"); got.Key != was.Key || got.Claim != was.Claim {
		t.Error("the service was restarted")
	}
}

// TestSystemsRace: two systems planned on one State; the second to commit is stale if it wants a number of the first.
func TestSystemsRace(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	m := modeltest.Parse(t, modeltest.Service("a", modeltest.Port))
	var plans []diff.Plan
	for _, system := range []string{"one", "two"} {
		man, _ := plan.Compose{State: c.S, System: system, Model: m}.Run()
		plans = append(plans, diff.Diff(c.S, system, man))
	}
	c.Must(plans[0].Commands(diff.Draft{ID: "1"})...)
	res := c.Apply(plans[1].Commands(diff.Draft{ID: "2"})...)
	if got := res[len(res)-1]; got.Code != state.ErrStale || !strings.Contains(got.Message, "was reserved for a meanwhile") {
		t.Errorf("%+v", got)
	}
	if c.S.Pending.Len() != 0 {
		t.Error("what was refused is still pending")
	}
	man, _ := plan.Compose{State: c.S, System: "two", Model: m}.Run()
	c.Must(diff.Diff(c.S, "two", man).Commands(diff.Draft{ID: "3"})...)
}
