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

// adjust commits a generation of the newest intent, and settles.
func adjust(t *testing.T, c *modeltest.Cluster, kind string, make func(config.Parser, *state.State, state.Intent) (diff.Plan, config.Diagnostics), scaled map[string]int) {
	t.Helper()
	in := c.Intent(c.S.Systems.At("default").Intent)
	p, diags := make(config.ParseKnown, c.S, in)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(p.Commands(diff.Draft{ID: fmt.Sprint(kind, c.Index), Kind: kind, Intent: in.Number, By: "ann", Scaled: scaled, At: modeltest.Epoch})...)
	c.Settle()
}

func halt(on bool, services ...string) func(config.Parser, *state.State, state.Intent) (diff.Plan, config.Diagnostics) {
	return func(parse config.Parser, s *state.State, in state.Intent) (diff.Plan, config.Diagnostics) {
		return plan.Halting(parse, s, in, services, on)
	}
}

// resting names the services that are stopped, with who did it.
func resting(c *modeltest.Cluster) string {
	var out []string
	for _, r := range c.S.SystemInstances("default") {
		if r.Rests() {
			out = append(out, fmt.Sprintf("%s on %s by %s", r.Service, c.S.NodeName(r.Node), r.Halted))
		}
	}
	return strings.Join(out, ", ")
}

// TestHalt: what is stopped stays so, with its place and numbers, whatever happens; and what needs it is stopped, too.
func TestHalt(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	db, other := modeltest.Service("db", "state {\n managed = true\n}"), modeltest.Service("other", "activates_after = [\"db\"]")
	text := db + modeltest.Service("web", "depends_on = { d = \"db\" }\n"+modeltest.Port) + other
	c.Run(text)
	expect := func(what, want string) {
		t.Helper()
		if got := resting(c); got != want {
			t.Errorf("%s: stopped are %q, want %q", what, got, want)
		}
	}
	ports, at := c.Ports(), c.S.NodeName(c.Instance("web").Node)
	adjust(t, c, state.KindStop, halt(true, "db"), nil)
	both := fmt.Sprintf("db on %s by ann, web on %s by ann", c.S.NodeName(c.Instance("db").Node), at)
	expect("stop", both)
	c.Unchanged(text)
	c.Run(text + modeltest.Service("new", ""))
	expect("another deploy", both)
	if got := c.Ports(); got != ports {
		t.Errorf("the ports were %s and are %s", ports, got)
	}
	c.Fenced(at)
	c.Decide()
	c.Up(at)
	c.Decide()
	c.Settle()
	if got := resting(c); strings.Count(got, "by ann") != 2 {
		t.Errorf("after a death of %s: stopped are %q", at, got)
	}
	adjust(t, c, state.KindStart, halt(false, "web"), nil)
	expect("start", "")

	adjust(t, c, state.KindStop, halt(true, "web"), nil)
	c.Run(db + other + strings.ReplaceAll(modeltest.Service("web", "depends_on = { d = \"db\" }\n"+modeltest.Port), "\"run\"", "\"other\""))
	expect("a deploy that changes it", "")
}

// TestScale: a number that somebody asked for counts until the next model.
func TestScale(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	text := modeltest.Service("web", "")
	c.Run(text)
	scale := func(n int) func(config.Parser, *state.State, state.Intent) (diff.Plan, config.Diagnostics) {
		return func(parse config.Parser, s *state.State, in state.Intent) (diff.Plan, config.Diagnostics) {
			return plan.Scaling(parse, s, in, "web", n)
		}
	}
	adjust(t, c, state.KindScale, scale(3), map[string]int{"web": 3})
	if got := c.Where(); got != "web@n1 web@n2 web@n3" {
		t.Errorf("it runs as %s", got)
	}
	c.Fenced("n3")
	c.Decide()
	c.Up("n3")
	c.Decide()
	c.Settle()
	if got := c.Where(); got != "web@n1 web@n2 web@n3" {
		t.Errorf("after a node was away it runs as %s", got)
	}
	in := c.Intent(c.S.Systems.At("default").Intent)
	if _, diags := plan.Scaling(config.ParseKnown, c.S, in, "web", 4); !diags.HasErrors() || !strings.Contains(diags.Error(), "3 instances at most") {
		t.Errorf("four on three nodes: %v", diags)
	}
	c.Run(text)
	if got := c.Where(); len(strings.Fields(got)) != 1 {
		t.Errorf("after a deploy it runs as %s", got)
	}
}
