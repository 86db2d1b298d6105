package reconcile_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func kinds(cmds []state.Command) string {
	var out []string
	for _, c := range cmds {
		switch c := c.(type) {
		case state.MarkDown:
			out = append(out, "down "+c.ID)
		case state.MarkUp:
			out = append(out, "up "+c.ID)
		case state.Begin:
			out = append(out, "begin "+c.Kind)
		case state.Finish:
			out = append(out, "finish "+string(c.Outcome))
		case state.Retry:
			out = append(out, "retry")
		}
	}
	return strings.Join(out, ", ")
}

func TestDecideLiveness(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	view := func(silent, late time.Duration) reconcile.View {
		return reconcile.View{Self: "id-n1", Silent: map[string]time.Duration{"id-n1": silent, "id-n2": silent}, Late: late}
	}
	for _, k := range []struct {
		silent, late time.Duration
		want         string
		wake         time.Duration
	}{
		{0, 0, "", 3 * time.Second},
		{2999 * time.Millisecond, 0, "", time.Millisecond},
		{3 * time.Second, 0, "down id-n2", 0}, // never itself, nor a node that nobody listened for
		{3 * time.Second, time.Second, "", time.Second},
		{4 * time.Second, time.Second, "down id-n2", 0},
	} {
		cmds, _, wake := reconcile.Decide(c.S, view(k.silent, k.late), reconcile.Memory{}, modeltest.Epoch)
		if got := kinds(cmds); got != k.want {
			t.Errorf("silent %v, late %v: %q", k.silent, k.late, got)
		}
		if k.wake == 0 && !wake.IsZero() || k.wake != 0 && !wake.Equal(modeltest.Epoch.Add(k.wake)) {
			t.Errorf("silent %v: wake %v", k.silent, wake)
		}
	}
	c.Down("n2")
	if cmds, _, _ := reconcile.Decide(c.S, view(time.Second, 0), reconcile.Memory{}, modeltest.Epoch); len(cmds) != 0 {
		t.Errorf("still silent: %s", kinds(cmds))
	}
	if cmds, _, _ := reconcile.Decide(c.S, view(time.Second-1, 0), reconcile.Memory{}, modeltest.Epoch); kinds(cmds) != "up id-n2" {
		t.Errorf("heard: %s", kinds(cmds))
	}
}

// TestFailureRollsBack: to exactly what ran before, and to nothing the first time.
func TestFailureRollsBack(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Deploy(modeltest.Service("a", modeltest.Port))
	c.Fail("a")
	if got := c.Decide(); !slices.Equal(got, []string{state.KindAuto}) {
		t.Fatalf("decided %v", got)
	}
	if in := c.Intent(1); in.Outcome != state.RolledBack || !strings.Contains(in.Reason, "it broke") || len(c.Keys()) != 0 {
		t.Errorf("%s %q, left %v", in.Outcome, in.Reason, c.Keys())
	}
	if got := c.Intent(2).Outcome; got != state.Settled {
		t.Errorf("the rollback to nothing is %s", got)
	}
	c.Run(modeltest.Service("a", modeltest.Port) + modeltest.Service("b", modeltest.Port))
	was := c.Keys()
	c.Deploy(modeltest.Service("a", modeltest.Port+"\n"+`activates_after = ["x"]`) + modeltest.Service("x", ""))
	c.Fail("x")
	c.Decide()
	if !slices.Equal(c.Keys(), was) || c.Instance("a").After != nil {
		t.Errorf("rolled back to %v, was %v, order %v", c.Keys(), was, c.Instance("a").After)
	}
	c.Settle()
	if got := c.Decide(); got != nil {
		t.Errorf("decided %v after it settled", got)
	}
}

// TestStuckRollback: a rollback that fails is tried again with back-off, and meanwhile a node may still die.
func TestStuckRollback(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("a", "") + modeltest.Service("b", "") + modeltest.Pin(`a = ["n1"]`))
	c.Deploy(modeltest.Service("a", modeltest.Port) + modeltest.Pin(`a = ["n1"]`))
	for c.Instance("a").Phase != state.Starting { // the old one is stopped by then
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	c.Fail("a")
	c.Decide()
	c.Fail("a") // the old one, which is being started again
	var mem reconcile.Memory
	turn := func(after time.Duration) string {
		t.Helper()
		cmds, next, _ := reconcile.Decide(c.S, reconcile.View{}, mem, modeltest.Epoch.Add(after))
		mem = next
		if len(cmds) > 0 {
			c.Must(cmds...)
		}
		return kinds(cmds)
	}
	for _, k := range []struct {
		after time.Duration
		want  string
	}{{0, "finish stuck"}, {0, ""}, {999 * time.Millisecond, ""}, {time.Second, "retry"}} {
		if got := turn(k.after); got != k.want {
			t.Fatalf("after %v: %q, want %q", k.after, got, k.want)
		}
	}
	if got := c.Instance("a").Phase; got != state.Planned {
		t.Errorf("a is %s", got)
	}
	c.Fail("a")
	turn(2 * time.Second)
	b := c.Instance("b").Node
	c.Down(c.S.NodeName(b))
	if got := turn(2 * time.Second); b != "id-n1" && got != "begin adapt" {
		t.Errorf("a node died while it is stuck: %q", got)
	}
}

func TestAbort(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("a", ""))
	was := c.Keys()
	c.Deploy(modeltest.Service("b", ""))
	c.Must(state.Abort{Proposal: "stop", System: "default", By: "ann"})
	c.Decide()
	if in := c.Intent(2); in.Outcome != state.Aborted || in.Reason != "aborted by ann" || !slices.Equal(c.Keys(), was) {
		t.Errorf("%s %q, %v", in.Outcome, in.Reason, c.Keys())
	}
	if got := c.Apply(state.Abort{Proposal: "again", System: "default"})[0].Code; got != state.ErrPhase && c.Intent(3).Outcome == state.Running {
		t.Errorf("a rollback was aborted: %q", got)
	}
}

// TestRollbackTwice goes back two generations, and not to and fro.
func TestRollbackTwice(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	var keys [][]string
	for _, name := range []string{"a", "b", "c"} {
		c.Run(modeltest.Service(name, ""))
		keys = append(keys, c.Keys())
	}
	for want := 1; want >= 0; want-- {
		target := c.Intent(c.S.Systems.At("default").Settled).Parent
		m, diags := plan.ComposeRollback(c.S, "default", target, nil)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		in := c.Intent(target)
		c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: m.Digest, Kind: state.KindRollback, Target: target, Source: in.Source})...)
		c.Settle()
		if !slices.Equal(c.Keys(), keys[want]) {
			t.Errorf("went back to intent %d, not %d", target, want+1)
		}
	}
	if got := c.Intent(c.S.Systems.At("default").Settled).Parent; got != 0 {
		t.Errorf("there is still %d to go back to", got)
	}
}

// TestTrimKeepsWhatARollbackReaches: after many deploys each intent that is kept can be gone back to, instance for instance.
func TestTrimKeepsWhatARollbackReaches(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	manifests := map[uint64][]string{}
	for i := range 2*state.MaxIntents + 10 {
		c.Run(modeltest.Service([]string{"a", "b", "c"}[i%3], modeltest.Port))
		if i%7 == 0 { // more than one generation for an intent, so that several are trimmed at once
			c.Down("n2")
			c.Decide()
			c.Settle()
			c.Up("n2")
		}
		manifests[c.S.Systems.At("default").Intent] = c.Keys()
	}
	if n := c.S.Intents.Len(); n > 2*state.MaxIntents {
		t.Errorf("%d intents are kept", n)
	}
	if n := c.S.Specs.Len(); n > 200 {
		t.Errorf("%d specs are kept", n)
	}
	for _, in := range c.S.Intents.All() {
		keys, complete := c.S.Manifest("default", in.Last)
		if want := manifests[in.Number]; !complete || !slices.Equal(keys, want) {
			t.Errorf("intent %d: %v, was %v", in.Number, keys, want)
		}
		for _, k := range keys {
			if !c.S.Specs.Has(k) {
				t.Errorf("intent %d: %s is forgotten", in.Number, k)
			}
		}
	}
}

// TestHistoryOutlivesAnAdaptation: who deployed what runs, and why, is known after its node has died.
func TestHistoryOutlivesAnAdaptation(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("a", modeltest.Port))
	for range 3 {
		for _, node := range []string{"n1", "n2"} {
			c.Down(node)
			c.Decide()
			c.Settle()
			c.Up(node)
		}
	}
	if newest := c.S.Systems.At("default").Generation; newest < 2 {
		t.Fatalf("generation %d: nothing was adapted", newest)
	}
	if g, ok := c.S.Generation("default", 1); !ok || g.Kind != state.KindDeploy {
		t.Errorf("the deployment's generation is %+v", g)
	}
}

// TestReasons is what an operator reads in a plan.
func TestReasons(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	base := `service "a" {
 type = "process"
 depends_on = { d = "db" }
 run {
  command = ["run"]
  env = { MODE = "x" }
 }
 port "http" {}
}
` + modeltest.Service("db", "") + modeltest.Service("gone", "") + modeltest.Service("two", "instances = 2") + modeltest.Service("move", "")
	c.Run(base + modeltest.Pin(`move = ["n1"], db = ["n1"], a = ["n1"], gone = ["n1"]`))
	next := strings.NewReplacer(`MODE = "x"`, `MODE = "y", NEW = "1"`, `port "http" {}`, "port \"http\" {}\n port \"admin\" {}\n health {\n tcp = true\n port = \"http\"\n }", `"run"]`, `"run", "-v"]`,
		modeltest.Service("gone", ""), "", "instances = 2", "instances = 1").Replace(base)
	p := c.Plan(next + modeltest.Service("new", "") + modeltest.Pin(`move = ["n2"], db = ["n1"], a = ["n1"], new = ["n2"]`))
	var got []string
	for _, ch := range p.Changes {
		got = append(got, strings.Join([]string{string(ch.Action), ch.Service, c.S.NodeName(ch.Node), strings.Join(ch.Reasons, "; ")}, " | "))
	}
	want := []string{
		"restart | a | n1 | its command changed; env MODE changed; env NEW changed; port admin: new, 8001; its health check changed",
		"restart | db | n1 | its command changed",
		"stop | gone | n1 | the service is not in the model any more",
		"move | move | n2 | it cannot stay on n1: pinned to n2",
		"start | new | n2 | it is new",
		"restart | two | n1 | its command changed",
		"stop | two | n2 | one instance less",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

// TestDeployIsComposedOnce has a node fail around the time of a deploy. The leader may trust the deploy's placement only if that is newer.
func TestDeployIsComposedOnce(t *testing.T) {
	t.Parallel()
	text := modeltest.Service("a", "") + modeltest.Service("b", "")
	for _, k := range []struct {
		name               string
		deployed           time.Duration // the deploy's time; the leader looks at 0, 2 and 4 s
		downEarly, downNow bool          // n2 goes down after the deploy was composed: before the second look, or the third
		newLeader          bool
		composes           int
		want               string
	}{
		{name: "nothing changed", deployed: time.Second},
		{name: "a node failed, and the leader saw that first", deployed: time.Second, downEarly: true, composes: 1, want: "begin adapt"},
		{name: "a node failed", deployed: 3 * time.Second, downNow: true, composes: 1, want: "begin adapt"},
		{name: "a new leader", deployed: time.Second, newLeader: true, composes: 1},
		{name: "another leader's clock was ahead", deployed: time.Hour, downEarly: true, composes: 1, want: "begin adapt"},
	} {
		t.Run(k.name, func(t *testing.T) {
			c, composes := modeltest.NewCluster(t, 2), 0
			view := reconcile.View{Parse: func(src state.Source) (*config.Model, config.Diagnostics) {
				composes++
				return config.ParseKnown(src)
			}}
			_, memory, _ := reconcile.Decide(c.S, view, reconcile.Memory{}, modeltest.Epoch)
			deploy := c.Plan(text).Commands(diff.Draft{ID: "p", Kind: state.KindDeploy, Source: modeltest.Source(text), At: modeltest.Epoch.Add(k.deployed)})
			if k.downEarly {
				c.Down("n2")
			}
			_, memory, _ = reconcile.Decide(c.S, view, memory, modeltest.Epoch.Add(2*time.Second))
			if c.Must(deploy...); k.downNow {
				c.Down("n2")
			}
			if k.newLeader {
				memory = reconcile.Memory{}
			}
			cmds, memory, _ := reconcile.Decide(c.S, view, memory, modeltest.Epoch.Add(4*time.Second))
			if got := kinds(cmds); got != k.want || composes != k.composes {
				t.Fatalf("%q after %d compositions", got, composes)
			}
			if k.want == "" {
				c.Down("n2")
				if cmds, _, _ := reconcile.Decide(c.S, view, memory, modeltest.Epoch.Add(5*time.Second)); kinds(cmds) != "begin adapt" {
					t.Errorf("after a later failure: %q", kinds(cmds))
				}
			}
		})
	}
}

// TestLastWords: a node says itself that it is switched off, so the leader has just heard it.
func TestLastWords(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Must(state.SwitchOff{ID: "id-n2", Epoch: c.S.Nodes.At("id-n2").Epoch})
	epoch := c.S.Nodes.At("id-n2").Epoch
	for _, k := range []struct {
		gone   reconcile.Gone
		silent time.Duration
		want   string
	}{
		{reconcile.Gone{}, 0, ""},
		{reconcile.Gone{Epoch: epoch}, 0, ""},
		{reconcile.Gone{Epoch: epoch, For: 3 * time.Second}, 500 * time.Millisecond, ""},
		{reconcile.Gone{Epoch: epoch, For: 4 * time.Second}, 500 * time.Millisecond, "up id-n2"},
		{reconcile.Gone{Epoch: epoch, For: time.Hour}, time.Minute, ""},
	} {
		view := reconcile.View{Self: "id-n1", Silent: map[string]time.Duration{"id-n2": k.silent}, Gone: map[string]reconcile.Gone{"id-n2": k.gone}}
		if cmds, _, _ := reconcile.Decide(c.S, view, reconcile.Memory{}, modeltest.Epoch); kinds(cmds) != k.want {
			t.Errorf("off for %v, silent for %v: %q", k.gone.For, k.silent, kinds(cmds))
		}
	}
}

func TestFailureAfterANodeReturnsIsRetried(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("a", "") + modeltest.Pin(`a = ["n2"]`))
	c.Down("n2")
	c.Up("n2") // without a generation in between, so the intent stays settled
	c.Fail("a")
	var memory reconcile.Memory
	for i, want := range []string{"finish stuck", "retry"} {
		var cmds []state.Command
		cmds, memory, _ = reconcile.Decide(c.S, reconcile.View{}, memory, modeltest.Epoch.Add(time.Duration(i)*time.Second))
		if got := kinds(cmds); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
		c.Must(cmds...)
	}
	c.Settle()
}
