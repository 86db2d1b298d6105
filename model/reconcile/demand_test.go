package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// called is a cluster in which services run that sleep when nobody uses them.
type called struct {
	*modeltest.Cluster
	t       *testing.T
	callers map[int]bool
}

// onDemand is a process that sleeps and gets its port from the model.
func onDemand(name, more string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n port \"http\" {}\n run {\n command = [\"run\", self.port.http]\n }\n on_demand {}\n%s\n}\n", name, more)
}

func newCalled(t *testing.T, model string) *called {
	t.Helper()
	c := &called{Cluster: modeltest.NewCluster(t, 2), t: t, callers: map[int]bool{}}
	c.Upgrade()
	c.Run(model)
	return c
}

// live has both nodes do what Next says until nothing is left to do, and returns that. Nobody uses what is awake.
func (c *called) live() string {
	c.t.Helper()
	var did []string
	for range 100 {
		before := len(did)
		for _, node := range []string{"id-n1", "id-n2"} {
			own := own()
			own.Callers, own.Idle, own.Leased = c.callers, map[string]bool{}, true
			for _, r := range c.S.Instances.Prefix(node + "/") {
				awake := r.Phase == state.Active
				own.Idle[r.Key], own.Processes[r.Key] = awake, reconcile.Process{Running: awake, Armed: !awake, Claim: r.Claim}
			}
			steps, _ := reconcile.Next(c.S, node, own, modeltest.Epoch)
			for _, st := range steps {
				did = append(did, string(st.Kind)+" "+c.do(st))
			}
		}
		if len(did) == before {
			return strings.Join(did, ", ")
		}
	}
	c.t.Fatalf("it does not come to rest: %v", did[:40])
	return ""
}

func (c *called) do(st reconcile.Step) string {
	r := c.S.Instances.At(st.Instance)
	switch st.Kind {
	case reconcile.StepStart, reconcile.StepSleep, reconcile.StepStop:
		phases := []state.Phase{state.Stopping, state.Stopped}
		if st.Kind == reconcile.StepStart {
			phases = []state.Phase{state.Starting, state.Active}
		}
		if v := c.Claim(r, phases[0]); v.Code != state.OK {
			c.t.Fatalf("%s of %s: %s", st.Kind, r.Service, v.Reason)
		}
		c.Report(c.S.Instances.At(r.Key), phases[1], "")
		if st.Kind == reconcile.StepStart {
			for _, port := range r.Spec.Ports {
				delete(c.callers, port) // they are served
			}
		}
	case reconcile.StepCall:
		c.Report(r, map[bool]state.Phase{false: state.Called, true: state.Sleeping}[r.Called], "")
	case reconcile.StepPrepare:
		c.Report(r, state.Prepared, "")
	default:
		c.t.Fatalf("%s of %s: %s", st.Kind, r.Service, st.Reason)
	}
	return r.Service
}

func (c *called) call(service string) {
	for _, port := range c.Instance(service).Spec.Ports {
		c.callers[port] = true
	}
}

func (c *called) phases(services ...string) string {
	var out []string
	for _, s := range services {
		out = append(out, string(c.Instance(s).Phase))
	}
	return strings.Join(out, " ")
}

// TestWakesInOrder: one call wakes a service after all that it needs, wherever that is, and they go to sleep in the reverse order.
func TestWakesInOrder(t *testing.T) {
	t.Parallel()
	c := newCalled(t, onDemand("db", "")+onDemand("api", `depends_on = ["db"]`)+onDemand("web", `depends_on = ["api"]`)+
		modeltest.Pin(`db = ["n2"], api = ["n1"], web = ["n2"]`))
	if got := c.live(); got != "sleep web, sleep api, sleep db" {
		t.Errorf("they went to sleep by %s", got)
	}
	if got := state.CanSettle(c.S, "default"); got != "" {
		t.Errorf("a system that sleeps is not settled: %s", got)
	}
	c.call("web")
	if got, want := c.live(), "call web, start db, start api, start web, sleep web, sleep api, sleep db"; got != want {
		t.Errorf("a call led to\n%s, not\n%s", got, want)
	}
	c.call("web")
	steps, _ := reconcile.Next(c.S, "id-n2", reconcile.Own{Callers: c.callers, Armless: map[string]bool{c.Instance("db").Key: true}}, modeltest.Epoch)
	if len(steps) != 1 || c.do(steps[0]) != "web" || !c.Instance("web").Called {
		t.Fatalf("State does not know of the call: %+v", steps)
	}
	clear(c.callers) // they gave up
	if got := c.live(); !strings.HasSuffix(got, "sleep db") && c.phases("db", "api", "web") != "sleeping sleeping sleeping" {
		t.Errorf("after the callers had gone: %s; %s", got, c.phases("db", "api", "web"))
	}
}

// TestSleepersAreNoBurden: what sleeps is woken for what is new, goes on sleeping on another node, and fails nobody's deployment.
func TestSleepersAreNoBurden(t *testing.T) {
	t.Parallel()
	db := onDemand("db", "")
	c := newCalled(t, db+modeltest.Pin(`db = ["n1", "n2"]`))
	c.live()
	c.Deploy(db + modeltest.Service("web", `depends_on = ["db"]`) + modeltest.Pin(`db = ["n1", "n2"]`))
	if got := c.live(); !strings.Contains(got, "start db, start web") || strings.Contains(got, "sleep") {
		t.Errorf("a new dependent led to %s", got)
	}
	c.Decide()
	c.Run(db + modeltest.Pin(`db = ["n1", "n2"]`))
	if c.live(); c.phases("db") != "sleeping" {
		t.Errorf("without a dependent db is %s", c.phases("db"))
	}
	c.Down(c.S.NodeName(c.Instance("db").Node))
	if kinds := c.Decide(); fmt.Sprint(kinds) != "[adapt]" {
		t.Errorf("the leader did %v", kinds)
	}
	if got := c.live(); got != "prepare db" || c.phases("db") != "sleeping" {
		t.Errorf("on the other node: %s; it is %s", got, c.phases("db"))
	}
	c.call("db")
	r := c.Instance("db")
	c.Claim(r, state.Starting)
	c.Fail("db")
	if r = c.Instance("db"); r.Phase != state.Sleeping || r.Reason != "it broke" || state.CanSettle(c.S, "default") != "" {
		t.Errorf("what could not be woken is %s (%s): %s", r.Phase, r.Reason, state.CanSettle(c.S, "default"))
	}
}

// TestSleepChanges: a deployment that only changes when a service sleeps restarts nothing, and wakes at once what is to run always.
func TestSleepChanges(t *testing.T) {
	t.Parallel()
	always := strings.Replace(onDemand("web", ""), "on_demand {}", "", 1)
	c := newCalled(t, always)
	key := c.Instance("web").Key
	c.Run(strings.Replace(onDemand("web", ""), "{}\n\n}", "{\n idle = \"1m\"\n}\n}", 1))
	if r := c.Instance("web"); r.Key != key || r.Phase != state.Active || r.OnDemand == nil || r.OnDemand.Idle != time.Minute {
		t.Fatalf("it is another one, or does not sleep: %+v", r)
	}
	c.live()
	p := c.Plan(always)
	if len(p.Added)+len(p.Gone) > 0 || len(p.Changes) != 1 || p.Changes[0].Action != "change" {
		t.Errorf("the plan is %+v", p.Changes)
	}
	c.Deploy(always)
	if got := c.live(); got != "start web" || c.phases("web") != "active" {
		t.Errorf("it is to run always: %s; it is %s", got, c.phases("web"))
	}
}

// TestTimetable: each run begins once, on whatever node the service is; one makes up for those that were missed, and one that is due during another is
// left out.
func TestTimetable(t *testing.T) {
	t.Parallel()
	job := modeltest.Service("job", "on_demand {\n every = \"1h\"\n}") + modeltest.Pin(`job = ["n1", "n2"]`)
	c := newCalled(t, job)
	if r := c.Instance("job"); r.Phase != state.Sleeping || !r.Passed.Equal(modeltest.Epoch) {
		t.Fatalf("after its deployment it is %s, and runs up to %v are over", r.Phase, r.Passed)
	}
	next := func(after time.Duration, done bool) string {
		o, r := own(), c.Instance("job")
		if r.Phase == state.Active {
			o.Processes[r.Key] = reconcile.Process{Running: !done, Done: done, Claim: r.Claim}
		}
		steps, wake := reconcile.Next(c.S, r.Node, o, modeltest.Epoch.Add(after))
		for _, st := range steps {
			n := c.S.Nodes.At(r.Node)
			phase := map[reconcile.StepKind]state.Phase{reconcile.StepStart: state.Starting, reconcile.StepSleep: state.Stopping}[st.Kind]
			c.Must(state.Claims{Node: r.Node, Epoch: n.Epoch, Items: []state.Claim{{Instance: r.Key, Phase: phase, Generation: st.Generation, Run: st.Run}}})
			c.Must(state.Reports{Node: r.Node, Epoch: n.Epoch, At: modeltest.Epoch.Add(after), Items: []state.Report{{Instance: r.Key, Claim: c.Index,
				Phase: map[reconcile.StepKind]state.Phase{reconcile.StepStart: state.Active, reconcile.StepSleep: state.Stopped}[st.Kind]}}})
			return st.Reason
		}
		if wake.IsZero() {
			return ""
		}
		return "wake after " + wake.Sub(modeltest.Epoch).String()
	}
	for _, k := range []struct {
		after time.Duration
		done  bool
		want  string
	}{
		{0, false, "wake after 1h0m0s"},
		{time.Hour, false, "the run scheduled for 2027-01-15 09:00:00 is due"},
		{2 * time.Hour, false, ""}, // it runs still
		{150 * time.Minute, true, "the program has exited on its own"},
		{150 * time.Minute, false, "wake after 3h0m0s"},
		{7 * time.Hour, false, "the run scheduled for 2027-01-15 15:00:00 is due, and 4 earlier runs were missed"},
		{7 * time.Hour, true, "the program has exited on its own"},
	} {
		if got := next(k.after, k.done); got != k.want {
			t.Errorf("after %v: %q, not %q", k.after, got, k.want)
		}
	}
	before := c.Instance("job")
	c.Down(c.S.NodeName(before.Node))
	c.Decide()
	c.live()
	if r := c.Instance("job"); r.Node == before.Node || r.Phase != state.Sleeping || !r.Passed.Equal(before.Passed) {
		t.Errorf("on the other node it is %s, and runs up to %v are over, not %v", r.Phase, r.Passed, before.Passed)
	}
	if got := next(8*time.Hour, false); !strings.Contains(got, "is due") {
		t.Errorf("after it has moved: %q", got)
	}
}

// The successor of an awake instance sleeps at once. It must not store the state that the old one still writes to.
func TestNothingIsStoredUnderAnOldInstance(t *testing.T) {
	t.Parallel()
	c := newCalled(t, onDemand("a", "state {}"))
	r := c.Instance("a")
	s := withInstance(c.S, r, func(r *state.Instance) {
		r.Phase, r.Slept, r.OnDemand = state.Sleeping, true, &state.OnDemand{Stored: true}
	})
	s.Custody = s.Custody.Set(r.CustodyKey(), state.Custody{Node: r.Node})
	stores := func() bool {
		steps, _ := reconcile.Next(s, r.Node, own(), modeltest.Epoch)
		return slices.ContainsFunc(steps, func(st reconcile.Step) bool { return st.Instance == r.Key && st.Claim == state.Saving })
	}
	if !stores() {
		t.Fatal("it does not store its state when it is alone")
	}
	old := r
	old.Key, old.Obsolete, old.Phase = r.Node+"/old", true, state.Active
	s.Instances, s.ByService = s.Instances.Set(old.Key, old), s.ByService.Set(state.ServiceKey(old.InstanceSpec), struct{}{})
	if stores() {
		t.Error("it stores the state under the old instance")
	}
}

// The state may be in the store alone when a deployment says that it is no longer to be stored.
func TestStoredStateWakesAfterTheModelChanged(t *testing.T) {
	t.Parallel()
	stored := strings.Replace(onDemand("a", "state {}"), "on_demand {}", `on_demand { on_idle = "snapshot" }`, 1)
	for name, then := range map[string]string{"kept on the node": onDemand("a", "state {}"), "always awake": strings.Replace(onDemand("a", "state {}"), "on_demand {}", "", 1)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCalled(t, stored)
			for _, step := range [][2]state.Phase{{state.Stopping, state.Stopped}, {state.Saving, state.Saved}} {
				c.Claim(c.Instance("a"), step[0])
				c.Report(c.Instance("a"), step[1], "data")
			}
			c.Must(state.HoldSnapshots{Node: "id-n1", Items: held(c.S, "a")}, state.HoldSnapshots{Node: "id-n2", Items: held(c.S, "a")})
			c.Report(c.Instance("a"), state.Freed, "")
			if _, onNode, ok := state.InStore(c.S, c.Instance("a")); !ok || onNode {
				t.Fatalf("the state is not in the store alone: %+v", c.S.Custody.At(c.Instance("a").CustodyKey()))
			}
			c.Deploy(then)
			for _, step := range [][2]state.Phase{{state.Restoring, state.Restored}, {state.Starting, state.Active}} {
				if v := c.Claim(c.Instance("a"), step[0]); v.Code != state.OK {
					t.Fatalf("%s: %s", step[0], v.Reason)
				}
				c.Report(c.Instance("a"), step[1], "data")
			}
			c.Settle()
		})
	}
}

func held(s *state.State, service string) (all []state.HeldSnapshot) {
	for _, snap := range s.ServiceSnapshots("default", service) {
		all = append(all, state.HeldSnapshot{Key: snap.Key(), ID: snap.ID})
	}
	return all
}

// A rollback with data needs the snapshot from before the upgrade, also of a service that slept.
func TestSleepingStateIsSavedBeforeAnUpgrade(t *testing.T) {
	t.Parallel()
	model := onDemand("a", "state {}")
	c := newCalled(t, model)
	c.live()
	c.Deploy(strings.Replace(model, `"run",`, `"run2",`, 1))
	c.Report(c.Instance("a"), state.Prepared, "")
	if why := state.CanStart(c.S, c.Instance("a")); !strings.Contains(why, "has to be saved first") {
		t.Fatalf("the new program may touch the data before they are saved: %q", why)
	}
	c.Settle()
	if got := c.SnapshotsOf("a"); !slices.Equal(got, []string{"state of 1"}) {
		t.Errorf("snapshots: %v", got)
	}
}
