package plan_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

func TestPlacement(t *testing.T) {
	t.Parallel()
	six := ""
	for i := range 6 {
		six += modeltest.Service(fmt.Sprintf("s%d", i), "")
	}
	t.Run("spread", func(t *testing.T) {
		c := modeltest.NewCluster(t, 3)
		c.Run(six)
		for n := range 3 {
			if got := strings.Count(c.Where(), fmt.Sprintf("@n%d", n+1)); got != 2 {
				t.Errorf("n%d has %d: %s", n+1, got, c.Where())
			}
		}
	})
	t.Run("nothing moves without need", func(t *testing.T) {
		c := modeltest.NewCluster(t, 3)
		c.Run(six)
		was := c.Where()
		c.Run(six + modeltest.Service("a", ""))
		if got := c.Where(); !strings.HasSuffix(got, was) {
			t.Errorf("%s became %s", was, got)
		}
		c.Down("n3")
		if got := c.Decide(); !reflect.DeepEqual(got, []string{state.KindAdapt}) {
			t.Fatalf("decided %v", got)
		}
		for _, at := range strings.Fields(was) {
			if !strings.HasSuffix(at, "@n3") && !strings.Contains(c.Where(), at) {
				t.Errorf("%s moved: %s", at, c.Where())
			}
		}
		if strings.Contains(c.Where(), "@n3") {
			t.Errorf("something is on n3: %s", c.Where())
		}
		c.Settle()
		c.Up("n3")
		if got := c.Decide(); got != nil {
			t.Errorf("decided %v after the return", got)
		}
	})
	t.Run("instances and pins", func(t *testing.T) {
		c := modeltest.NewCluster(t, 3)
		c.Run(modeltest.Service("a", "instances = \"all\"") + modeltest.Service("b", "instances = 2") + modeltest.Service("c", "") + modeltest.Pin(`b = ["n1", "n3"], c = ["n2"]`))
		if got, want := c.Where(), "a@n1 a@n2 a@n3 b@n1 b@n3 c@n2"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
	t.Run("node blocks", func(t *testing.T) {
		c := modeltest.NewCluster(t, 3)
		c.Run("node \"n2\" {}\n" + modeltest.Service("a", "instances = \"all\""))
		if got := c.Where(); got != "a@n2" {
			t.Error(got)
		}
	})
	t.Run("unknown nodes", func(t *testing.T) {
		c := modeltest.NewCluster(t, 3)
		_, diags := c.Compose("node \"n22\" {}\n" + modeltest.Service("a", "") + modeltest.Pin(`a = ["m1"]`))
		if len(diags) != 2 || diags[0].Hint != `Did you mean "n2"?` || diags[1].Subject.Line == 0 {
			t.Errorf("%+v", diags)
		}
	})
	t.Run("no node fits", func(t *testing.T) {
		c := modeltest.NewCluster(t, 2)
		c.Down("n2")
		_, diags := c.Compose(modeltest.Service("a", "") + modeltest.Pin(`a = ["n2"]`))
		if !strings.Contains(diags.Error(), `no node may run service "a"`) || !strings.Contains(diags[0].Hint, "up: n1.") {
			t.Errorf("%v: %s", diags, diags[0].Hint)
		}
	})
}

func TestPinnedAndManagedWaitForTheirNode(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	managed := "state {\n managed = true\n}"
	c.Run(modeltest.Service("db", managed) + modeltest.Service("p", "") + modeltest.Service("web", `depends_on = { db = "db" }`) + modeltest.Pin(`p = ["n2"], db = ["n2", "n1"]`))
	c.Down(c.S.NodeName(c.Instance("db").Node))
	was := c.Instance("db").Node
	c.Decide()
	if c.Instance("db").Node != was || c.Instance("db").Phase != state.Lost {
		t.Errorf("db is %s on %s", c.Instance("db").Phase, c.Instance("db").Node)
	}
	c.Up(c.S.NodeName(was))
	c.Settle()
	if got := c.Decide(); got != nil {
		t.Errorf("decided %v", got)
	}
}

// TestDependentsWaitTogether: a service that has no node left does not keep the others from being adapted.
func TestDependentsWaitTogether(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Run(modeltest.Service("all", "instances = \"all\"\n"+modeltest.Port) + modeltest.Service("free", "") +
		"service \"web\" {\n type = \"process\"\n depends_on = { x = \"all\" }\n run { command = [\"run\", dep.x.port.http] }\n}\n" +
		modeltest.Pin(`all = ["n3"], web = ["n2"], free = ["n3", "n1"]`))
	c.Drain("n3", true) // otherwise its instances would wait for it
	c.Down("n3")
	c.Decide()
	if got := c.Where(); got != "free@n1" {
		t.Errorf("left: %s", got)
	}
	c.Settle()
	c.Up("n3")
	c.Drain("n3", false)
	c.Decide()
	if got := c.Where(); got != "all@n3 free@n1 web@n2" {
		t.Errorf("after the return: %s", got)
	}
}

// TestHashes: a changed service changes its own instances, and not those of dependents that find it in the same place; order is in none.
func TestHashes(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	text := func(v string) string {
		return modeltest.Service("db", "") + strings.Replace(modeltest.Service("mid", `depends_on = { d = "db" }`), `"run"`, `"run", "`+v+`"`, 1) +
			modeltest.Service("web", `depends_on = { m = "mid" }`) + modeltest.Service("peer", `connects_to = { m = "mid" }`) + modeltest.Service("late", `activates_after = ["mid"]`)
	}
	c.Run(text("1"))
	p := c.Plan(text("2"))
	var changed []string
	for _, ch := range p.Changes {
		changed = append(changed, ch.Service+" "+string(ch.Action)+": "+strings.Join(ch.Reasons, ", "))
	}
	want := []string{"mid restart: its command changed"}
	if !reflect.DeepEqual(changed, want) {
		t.Errorf("got %q", changed)
	}
	p = c.Plan(strings.Replace(text("1"), `activates_after = ["mid"]`, "", 1))
	if len(p.Changes) != 0 || len(p.Order) != 1 {
		t.Errorf("order only: %+v", p)
	}
}

// TestComposeAgain: composing what was just committed, or settled, changes nothing, with Adapt too; reservations are
// unique; the same State and model give the same manifest.
func TestComposeAgain(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
		c := modeltest.NewCluster(t, 1+rng.IntN(4))
		for range 1 + rng.IntN(3) {
			text := randomModel(rng, 1+rng.IntN(6))
			m, diags := c.Compose(text)
			if diags.HasErrors() && strings.Contains(diags.Error(), "is taken by") {
				continue // a number written in the model that somebody has
			}
			if again := c.MustCompose(text); !reflect.DeepEqual(m, again) {
				t.Fatalf("two manifests of one model:\n%+v\n%+v", m, again)
			}
			c.Deploy(text)
			c.Unchanged(text)
			c.Settle()
			c.Unchanged(text)
		}
	})
}

// TestAnotherReleaseRestartsNothing: what an earlier release deployed stays when the same model is composed again,
// although that release named instances by another rule, knew fewer fields, and wrote all into a log. A service that is
// changed later changes alone, with its dependents.
func TestAnotherReleaseRestartsNothing(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
		c := modeltest.NewClusterOfVersion(t, 1+rng.IntN(4), 1)
		text := randomModel(rng, 1+rng.IntN(6))
		first, _ := config.FirstEdition.Parse(config.ParseKnown, modeltest.Source(text))
		m, diags := plan.Compose{State: c.S, System: "default", Model: first}.Run()
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		entry, err := codec.EncodeCommands(byEarlierRelease(diff.Diff(c.S, "default", m)).Commands(diff.Draft{ID: "earlier", Kind: state.KindDeploy, Source: modeltest.Source(text), At: modeltest.Epoch}))
		if err != nil {
			t.Fatal(err)
		}
		cmds, err := codec.DecodeCommands(entry)
		if err != nil {
			t.Fatal(err)
		}
		c.Must(cmds...)
		c.Upgrade()
		c.Unchanged(text)
		c.Settle()
		c.Unchanged(text)
		if got := c.Decide(); got != nil {
			t.Fatalf("a new leader decides %v", got)
		}
		changed := strings.Replace(text, `["run"]`, `["run", "changed"]`, 1)
		for _, k := range c.Plan(changed).Gone {
			if r := c.S.Instances.At(k); r.Service != "s0" && len(r.DependsOn) == 0 {
				t.Fatalf("%s restarts, and s0 was changed:\n%s", r.Service, changed)
			}
		}
	})
}

// byEarlierRelease is a plan as a release would have made it whose rule for keys is another one, and which knew nothing of CopyMode.
func byEarlierRelease(p diff.Plan) diff.Plan {
	key := func(k string) string { return strings.Replace(k, "/", "/earlier-", 1) }
	p.Added = slices.Clone(p.Added)
	for i, r := range p.Added {
		r.Key, r.Copies, r.DependsOn = key(r.Key), "", slices.Clone(r.DependsOn)
		for j, on := range r.DependsOn {
			r.DependsOn[j] = key(on)
		}
		p.Added[i] = r
	}
	return p
}

func randomModel(rng *rand.Rand, n int) string {
	var b strings.Builder
	for i := range n {
		more := ""
		for j := range i {
			if rng.IntN(3) == 0 {
				more += fmt.Sprintf(" %s = { x = \"s%d\" }\n", []string{"depends_on", "connects_to"}[rng.IntN(2)], j)
				break
			}
		}
		switch rng.IntN(5) {
		case 0:
			more += " instances = \"all\"\n"
		case 1:
			more += " state {\n managed = true\n }\n"
		}
		for p := range rng.IntN(3) {
			assign := []string{`"private"`, `"shared"`, fmt.Sprint(8000 + i)}[rng.IntN(3)]
			if p == 1 {
				assign = `"private"`
			}
			more += fmt.Sprintf(" port \"p%d\" {\n assign = %s\n }\n", p, assign)
		}
		b.WriteString(modeltest.Service(fmt.Sprintf("s%d", i), more))
	}
	return b.String()
}

// A state whose node is down is waited for where it was about to go; and it leaves a node on which its service is no
// more deployed.
func TestStateThatHasToMove(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	on := func(node string) string {
		return modeltest.Service("db", "state { managed = true }") + fmt.Sprintf("distribution {\n pin = { db = [%q] }\n}\n", node)
	}
	c.Run(on("n1"))
	c.Deploy(on("n2"))
	c.Down("n1")
	c.Decide()
	if got := c.Where(); got != "db@n2" {
		t.Errorf("while n1, which has its state, is down: %q", got)
	}
	c.Up("n1")
	c.Settle()
	if got := c.Where(); got != "db@n2" || c.S.Custody.At("default/db/process").Node != "id-n2" {
		t.Errorf("%q, %+v", got, c.S.Custody.At("default/db/process"))
	}
	c.Run("") // undeployed: its state stays where it was
	c.Run(on("n3"))
	if got := c.Where(); got != "db@n3" || c.S.Custody.At("default/db/process").Node != "id-n3" {
		t.Errorf("deployed anew: %q, %+v", got, c.S.Custody.At("default/db/process"))
	}
	if n := c.S.Snapshots.Len(); n != 1 {
		t.Errorf("%d snapshots", n)
	}
	for _, r := range c.S.SystemInstances("default") {
		if r.Obsolete {
			t.Errorf("%s is left: %+v", r.Key, r)
		}
	}
}
