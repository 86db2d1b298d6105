package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

func own() reconcile.Own {
	return reconcile.Own{Processes: map[string]reconcile.Process{}, Packages: map[string]bool{}, Busy: map[string]bool{}, Failures: map[string]reconcile.Failure{}}
}

// withInstance gives a State in which one instance is changed, whatever led to it.
func withInstance(s *state.State, r state.Instance, change func(*state.Instance)) *state.State {
	next := *s
	change(&r)
	next.Instances = next.Instances.Set(r.Key, r)
	return &next
}

func stepsOf(steps []reconcile.Step) string {
	var out []string
	for _, st := range steps {
		out = append(out, strings.TrimSpace(string(st.Kind)+" "+string(st.Claim)))
	}
	return strings.Join(out, ", ")
}

func TestNext(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("a", ""))
	r := c.Instance("a")
	failure := func(inst state.Instance, attempts int, at time.Duration) reconcile.Failure {
		return reconcile.Failure{Claim: inst.Claim, Retry: inst.Retry, First: inst.First, Attempts: attempts, At: modeltest.Epoch.Add(at), Reason: "it broke"}
	}
	crashed := func(times int) func(reconcile.Own) {
		f := failure(r, times, 0)
		f.Crashed = true
		return func(o reconcile.Own) { o.Failures[r.Key] = f }
	}
	runs := reconcile.Process{Running: true, Claim: r.Claim}
	for _, k := range []struct {
		name   string
		change func(*state.Instance)
		own    func(reconcile.Own)
		want   string
		wake   time.Duration // after now; 0 = never
	}{
		{"planned", func(r *state.Instance) { r.Phase = state.Planned }, nil, "prepare", 0},
		{"planned, no package", func(r *state.Instance) { r.Phase, r.Spec.Package = state.Planned, "tree" }, nil, "fetch", 0},
		{"planned, fetch under way", func(r *state.Instance) { r.Phase, r.Spec.Package = state.Planned, "tree" }, func(o reconcile.Own) { o.Busy["package tree"] = true }, "", 0},
		{"planned, fetch failed", func(r *state.Instance) { r.Phase, r.Spec.Package = state.Planned, "tree" }, func(o reconcile.Own) {
			o.Failures["package tree"] = reconcile.Failure{Attempts: 3, At: modeltest.Epoch.Add(-time.Second)}
		}, "", 3 * time.Second},
		{"planned, fetch failed for good", func(r *state.Instance) { r.Phase, r.Spec.Package = state.Planned, "tree" }, func(o reconcile.Own) {
			o.Failures["package tree"] = reconcile.Failure{Attempts: reconcile.FetchAttempts}
		}, "give-up", 0},
		{"planned, preparing failed for good", func(r *state.Instance) { r.Phase = state.Planned }, func(o reconcile.Own) { o.Failures[r.Key] = failure(r, 3, 0) }, "give-up", 0},
		{"prepared", func(r *state.Instance) { r.Phase = state.Prepared }, nil, "start starting", 0},
		{"starting", func(r *state.Instance) { r.Phase = state.Starting }, nil, "start", 0},
		{"starting, failed just now", func(r *state.Instance) { r.Phase = state.Starting }, func(o reconcile.Own) { o.Failures[r.Key] = failure(r, 2, 0) }, "", 2 * time.Second},
		{"starting, failed some time ago", func(r *state.Instance) { r.Phase = state.Starting }, func(o reconcile.Own) { o.Failures[r.Key] = failure(r, 2, -2*time.Second) }, "start", 0},
		{"starting, failed for good", func(r *state.Instance) { r.Phase = state.Starting }, func(o reconcile.Own) { o.Failures[r.Key] = failure(r, 3, 0) }, "give-up", 0},
		{"starting again, failed in another life", func(r *state.Instance) { r.Phase, r.Retry = state.Starting, 1 }, func(o reconcile.Own) { o.Failures[r.Key] = failure(r, 3, 0) }, "start", 0},
		{"starting, busy", func(r *state.Instance) { r.Phase = state.Starting }, func(o reconcile.Own) { o.Busy[r.Key] = true }, "", 0},
		{"starting, obsolete", func(r *state.Instance) { r.Phase, r.Obsolete = state.Starting, true }, nil, "stop stopping", 0},
		{"active", func(*state.Instance) {}, func(o reconcile.Own) { o.Processes[r.Key] = runs }, "", 0},
		{"active, its process died", func(*state.Instance) {}, nil, "repair", 0},
		{"active, crashed just now", func(*state.Instance) {}, crashed(1), "repair", 0},
		{"active, crashed again", func(*state.Instance) {}, crashed(2), "", time.Second},
		{"active, in a crash loop", func(*state.Instance) {}, crashed(9), "", time.Minute},
		{"active, died nine times", func(*state.Instance) {}, func(o reconcile.Own) { o.Failures[r.Key] = failure(r, 9, 0) }, "", time.Minute},
		{"active, died often, last a minute ago", func(*state.Instance) {}, func(o reconcile.Own) { o.Failures[r.Key] = failure(r, 100, -time.Minute) }, "repair", 0},
		{"active, obsolete", func(r *state.Instance) { r.Obsolete = true }, func(o reconcile.Own) { o.Processes[r.Key] = runs }, "stop stopping", 0},
		{"stopping", func(r *state.Instance) { r.Phase = state.Stopping }, nil, "stop", 0},
		{"failed", func(r *state.Instance) { r.Phase = state.Failed }, nil, "", 0},
		{"failed, something runs", func(r *state.Instance) { r.Phase = state.Failed }, func(o reconcile.Own) { o.Processes[r.Key] = runs }, "kill", 0},
		{"lost", func(r *state.Instance) { r.Phase = state.Lost }, nil, "", 0},
		{"a stranger runs", func(*state.Instance) {}, func(o reconcile.Own) {
			o.Processes[r.Key], o.Processes["id-n1/x"] = runs, reconcile.Process{Running: true, Claim: 1}
		}, "kill", 0},
		{"what runs is newer than State", func(*state.Instance) {}, func(o reconcile.Own) {
			o.Processes[r.Key], o.Processes["id-n1/x"] = runs, reconcile.Process{Running: true, Claim: c.Index + 1}
		}, "", 0},
		{"a stranger that is being ended stands in the way", func(r *state.Instance) { r.Phase = state.Prepared }, func(o reconcile.Own) {
			o.Processes["id-n1/x"], o.Busy["id-n1/x"] = reconcile.Process{Running: true, Claim: 1}, true
		}, "", 0},
		{"so does a start that is not wanted any more", func(r *state.Instance) { r.Phase = state.Planned }, func(o reconcile.Own) { o.Busy["id-n1/x"] = true }, "", 0},
	} {
		t.Run(k.name, func(t *testing.T) {
			o := own()
			if k.own != nil {
				k.own(o)
			}
			steps, wake := reconcile.Next(withInstance(c.S, r, k.change), "id-n1", o, modeltest.Epoch)
			if got := stepsOf(steps); got != k.want {
				t.Errorf("got %q, want %q", got, k.want)
			}
			if k.wake == 0 && !wake.IsZero() || k.wake != 0 && !wake.Equal(modeltest.Epoch.Add(k.wake)) {
				t.Errorf("wake %v, want after %v", wake, k.wake)
			}
		})
	}
	c.Down("n1")
	if steps, _ := reconcile.Next(c.S, "id-n1", own(), modeltest.Epoch); len(steps) != 0 {
		t.Errorf("a node that is down does %v", steps)
	}
}

// TestGates changes one thing at a time in a State in which web may start, or db may stop.
func TestGates(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	text := modeltest.Service("db", "state {\n managed = true\n}") + modeltest.Service("first", "") +
		modeltest.Service("web", "depends_on = { d = \"db\" }\n activates_after = [\"first\"]\n"+modeltest.Port)
	pins := modeltest.Pin(`db = ["n1"], first = ["n1"], web = ["n1"]`)
	c.Run(text + pins)
	web, db, first := c.Instance("web"), c.Instance("db"), c.Instance("first")
	prepared := withInstance(c.S, web, func(r *state.Instance) { r.Phase = state.Prepared })
	with := func(key string, base state.Instance, change func(*state.Instance)) *state.State {
		s := *prepared
		change(&base)
		base.Key = key
		s.Instances, s.ByService = s.Instances.Set(key, base), s.ByService.Set(state.ServiceKey(base.InstanceSpec), struct{}{})
		for _, k := range base.ListeningKeys() {
			s.Listening = s.Listening.Set(k, struct{}{})
		}
		return &s
	}
	for name, k := range map[string]struct {
		s    *state.State
		want string
	}{
		"it may":                 {prepared, ""},
		"dependency":             {with(db.Key, db, func(r *state.Instance) { r.Phase = state.Starting }), "db on n1 is starting"},
		"order":                  {with(first.Key, first, func(r *state.Instance) { r.Phase = state.Prepared }), "first is prepared"},
		"what it replaces":       {with("id-n1/old", web, func(r *state.Instance) { r.Obsolete, r.Phase, r.Spec.Ports = true, state.Stopping, nil }), "the web it replaces is stopping"},
		"elsewhere is no matter": {with("id-n2/old", web, func(r *state.Instance) { r.Node, r.Obsolete = "id-n2", true }), ""},
		"port":                   {with("id-n1/other", web, func(r *state.Instance) { r.Service, r.Obsolete = "other", true }), "port 8000 is still http of other, which is active"},
		"obsolete":               {withInstance(prepared, web, func(r *state.Instance) { r.Phase, r.Obsolete = state.Prepared, true }), "it is not part of the newest generation"},
		"phase":                  {withInstance(prepared, web, func(r *state.Instance) { r.Phase = state.Planned }), "it is planned"},
	} {
		if got := state.CanStart(k.s, k.s.Instances.At(web.Key)); got != k.want {
			t.Errorf("start, %s: %q, want %q", name, got, k.want)
		}
	}
	closed := *prepared
	g, _ := closed.Generation("default", 1)
	g.Opened = false
	closed.Gens = closed.Gens.Set(state.SystemKey("default", 1), g)
	if got := state.CanStart(&closed, closed.Instances.At(web.Key)); got != "the generation is not prepared yet" {
		t.Errorf("start, closed: %q", got)
	}
	db.Phase = state.Prepared
	for phase, want := range map[state.Phase]string{state.Lost: "db on n2 may still be running", state.Active: "db on n2 may still be running", state.Stopped: ""} {
		s := with("id-n2/old", db, func(r *state.Instance) { r.Node, r.Obsolete, r.Phase = "id-n2", true, phase })
		if got := state.CanStart(s, db); got != want {
			t.Errorf("exclusive, the other is %s: %q", phase, got)
		}
	}
	s := *prepared
	s.Custody = s.Custody.Set(state.CustodyKey("default", "db", "process"), state.Custody{Node: "id-n2"})
	if got := state.CanStart(&s, db); got != "its state is on n2" {
		t.Errorf("custody: %q", got)
	}
}

func TestCanStop(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("db", "") + modeltest.Service("web", `depends_on = { d = "db" }`) + modeltest.Service("late", `activates_after = ["db"]`))
	db, web, late := c.Instance("db").Key, c.Instance("web").Key, c.Instance("late").Key
	can := func(key string) string { return state.CanStop(c.S, c.S.Instances.At(key)) }
	if got := can(db); got != "it is part of the newest generation" {
		t.Error(got)
	}
	c.Deploy(modeltest.Service("x", ""))
	if got := can(web); got != "the generation is not prepared yet" {
		t.Error(got)
	}
	c.Advance(c.Instance("x"))
	if got := can(db); got != "web depends on it and is active" {
		t.Error(got)
	}
	for range 2 {
		c.Advance(c.S.Instances.At(web))
	}
	if got := can(db); got != "late activates after it and is active" {
		t.Error(got)
	}
	for range 2 {
		c.Advance(c.S.Instances.At(late))
	}
	if got := can(db); got != "" {
		t.Error(got)
	}
}

// TestOrdersOfTwoGenerations: what is left of two generations whose orders contradict each other can still be stopped.
func TestOrdersOfTwoGenerations(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	add := func(service, after string, first, last uint64) state.Instance {
		r := state.Instance{InstanceSpec: state.InstanceSpec{Key: "n/" + service, System: "default", Service: service, After: []string{after}},
			First: first, Last: last, Obsolete: true, Phase: state.Active}
		s.Instances, s.ByService = s.Instances.Set(r.Key, r), s.ByService.Set(state.ServiceKey(r.InstanceSpec), struct{}{})
		for _, k := range r.DependentKeys() {
			s.Dependents = s.Dependents.Set(k, struct{}{})
		}
		return r
	}
	s.Systems = s.Systems.Set("default", state.System{Generation: 3})
	s.Gens = s.Gens.Set(state.SystemKey("default", 3), state.Generation{Opened: true})
	a, b := add("a", "b", 1, 1), add("b", "a", 2, 2)
	for _, r := range []state.Instance{a, b} {
		if why := state.CanStop(s, r); why != "" {
			t.Errorf("%s: %s", r.Service, why)
		}
	}
	b = add("b", "none", 1, 1)
	if why := state.CanStop(s, b); !strings.Contains(why, "a activates after it") {
		t.Errorf("b: %q", why)
	}
}

// TestPartsAreSmall: whatever changes, no part is above PartBytes, and what comes out is what went in.
func TestPartsAreSmall(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	p := diff.Plan{System: "default", Counters: map[string]int{"ports/shared": 7}}
	for i := range 6000 {
		key := fmt.Sprintf("%064d/%024d", 1, i)
		p.Gone = append(p.Gone, key)
		p.Reserve = append(p.Reserve, state.Reservation{System: "default", Service: fmt.Sprint("s", i), Resource: "ports", Node: "id-n1", Number: i})
		p.Added = append(p.Added, state.InstanceSpec{Key: fmt.Sprintf("id-n1/%d", i), System: "default", Service: fmt.Sprint("s", i), Node: "id-n1",
			Spec: state.Spec{Command: []string{strings.Repeat("x", 100)}}})
	}
	big := []byte(strings.Repeat("0123456789abcdef", 40_000))
	src := state.Source{Files: map[string][]byte{"a.hcl": big, "empty.hcl": {}, "z.hcl": []byte("# end")}}
	cmds := p.Commands(diff.Draft{ID: "big", Kind: state.KindDeploy, Source: src})
	for i, cmd := range cmds {
		if n := encodedBytes(t, cmd); n > diff.PartBytes {
			t.Errorf("command %d of %d has %d bytes", i, len(cmds), n)
		}
	}
	c.Must(cmds...)
	in, _ := c.S.Intent("default", 1)
	if len(in.Source.Files) != 3 || !slices.Equal(in.Source.Files["a.hcl"], big) || string(in.Source.Files["z.hcl"]) != "# end" {
		t.Error("the source did not come through")
	}
	if c.S.Instances.Len() != 6000 || c.S.Reservations.Len() != 6000 || c.S.Counters.At("ports/shared") != 7 {
		t.Errorf("%d instances, %d reservations", c.S.Instances.Len(), c.S.Reservations.Len())
	}
}

// encodedBytes is what a command takes in the log.
func encodedBytes(t modeltest.Tester, cmd state.Command) int {
	t.Helper()
	b, err := codec.EncodeCommands([]state.Command{cmd})
	if err != nil {
		t.Fatal(err)
	}
	return len(b)
}

// TestUnwell: an instance is restarted once it is sure to have been ill for as long as its model allows, and not too soon after the last time.
func TestUnwell(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("a", modeltest.Port+"\n health { tcp = true }"))
	r := c.Instance("a")
	ago := func(s int) time.Time { return modeltest.Epoch.Add(-time.Duration(s) * time.Second) }
	for name, k := range map[string]struct {
		after  time.Duration
		unwell reconcile.Unwell
		want   string
		wake   time.Time
	}{
		"for long":             {0, reconcile.Unwell{Since: ago(30), Sure: true}, "restart", time.Time{}},
		"for a moment":         {0, reconcile.Unwell{Since: ago(29), Sure: true}, "", ago(-1)},
		"maybe only slow":      {0, reconcile.Unwell{Since: ago(300)}, "", time.Time{}},
		"restarted lately":     {0, reconcile.Unwell{Since: ago(30), Sure: true, NotBefore: ago(-60)}, "", ago(-60)},
		"its model has time":   {time.Minute, reconcile.Unwell{Since: ago(50), Sure: true}, "", ago(-10)},
		"its model wants none": {-1, reconcile.Unwell{Since: ago(300), Sure: true}, "", time.Time{}},
	} {
		o := own()
		o.Processes[r.Key] = reconcile.Process{Running: true, Claim: r.Claim}
		o.Unwell = map[string]reconcile.Unwell{r.Key: k.unwell}
		s := withInstance(c.S, r, func(r *state.Instance) { r.Spec.Health = &state.HealthSpec{TCP: true, RestartAfter: k.after} })
		if steps, wake := reconcile.Next(s, "id-n1", o, modeltest.Epoch); stepsOf(steps) != k.want || !wake.Equal(k.wake) {
			t.Errorf("%s: %q, wake %v; want %q, %v", name, stepsOf(steps), wake, k.want, k.wake)
		}
	}
}

// TestPatience: a program that ends by itself is started again until its start deadline, unless the old one had to stop for it.
func TestPatience(t *testing.T) {
	t.Parallel()
	version := func(n, more string) string {
		return strings.Replace(modeltest.Service("a", more), `"run"]`, `"run", "`+n+`"]`, 1)
	}
	for name, tc := range map[string]struct {
		before, after string
		gone          bool // the old one has stopped
		want          string
	}{
		"a new service":         {modeltest.Service("b", ""), modeltest.Service("b", "") + version("1", ""), false, "start"},
		"the old one serves":    {version("1", ""), version("2", ""), false, "start"},
		"the old one has ended": {version("1", "exclusive = true\n"), version("2", "exclusive = true\n"), true, "give-up"},
		"a job":                 {modeltest.Service("b", ""), modeltest.Service("b", "") + version("1", ""), false, "give-up"},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(tc.before)
		c.Deploy(tc.after)
		var r state.Instance
		s := c.S
		for _, in := range c.S.SystemInstances("default") {
			if in.Service == "a" && !in.Obsolete {
				r = in
			} else if tc.gone && in.Obsolete {
				s = withInstance(s, in, func(in *state.Instance) { in.Phase = state.Stopped })
			}
		}
		s = withInstance(s, r, func(r *state.Instance) { r.Phase, r.Job = state.Starting, name == "a job" })
		ask := func(attempts int, first, last time.Duration) string {
			o := own()
			o.Leased = true
			for _, in := range s.SystemInstances("default") {
				o.Processes[in.Key] = reconcile.Process{Running: in.Key != r.Key, Claim: in.Claim}
			}
			o.Failures[r.Key] = reconcile.Failure{Claim: r.Claim, Retry: r.Retry, First: r.First, Attempts: attempts, Since: modeltest.Epoch.Add(first), At: modeltest.Epoch.Add(last)}
			steps, _ := reconcile.Next(s, "id-n1", o, modeltest.Epoch)
			return stepsOf(steps)
		}
		if got := ask(3, -7*time.Second, -4*time.Second); got != tc.want {
			t.Errorf("%s: after three times: %q, not %q", name, got, tc.want)
		}
		if got := ask(5, -15*time.Second, 0); got != "give-up" {
			t.Errorf("%s: when the next time would be after its deadline: %q", name, got)
		}
	}
}
