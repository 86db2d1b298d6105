package reconcile_test

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	waitsForDB = `depends_on = ["db"]`
	setsUpDB   = waitsForDB + "\nstart_if_unready = [\"db\"]"
	setupHCL   = "service \"setup\" {\n type = \"process\"\n run {\n command = [\"run\"]\n restart = \"no\"\n}\n" + setsUpDB + "\n}\n"
)

// startingDB returns a cluster in whose first deployment db is starting, and the processes setup and web wait for it.
func startingDB(t *testing.T, keepsRunning bool) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	text := modeltest.Service("db", "port \"main\" {}\nhealth { tcp = true }") + setupHCL + modeltest.Service("web", waitsForDB)
	m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text)}.Deployment()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "first", Kind: state.KindDeploy, Source: modeltest.Source(text), At: modeltest.Epoch, KeepsRunning: keepsRunning})...)
	for _, service := range []string{"db", "setup", "web", "db"} {
		c.Advance(c.Instance(service))
	}
	if phase := c.Instance("db").Phase; phase != state.Starting {
		t.Fatalf("db is %s", phase)
	}
	return c
}

func mayStart(c *modeltest.Cluster, service string) bool {
	return state.CanStart(c.S, c.Instance(service)) == ""
}

func TestDependentStartsOnceItsDependencyIsReportedUnready(t *testing.T) {
	c := startingDB(t, false)
	db := c.Instance("db")
	if isNeeded := plan.NeedsUnreadyReport(c.S, &db); !isNeeded || mayStart(c, "setup") {
		t.Fatalf("a report is needed: %v; setup may start: %v", isNeeded, mayStart(c, "setup"))
	}
	if verdict := c.Report(db, state.Unready, ""); verdict.Code != state.OK {
		t.Fatal(verdict)
	}
	if !mayStart(c, "setup") || mayStart(c, "web") {
		t.Errorf("setup may start: %v, web may start: %v", mayStart(c, "setup"), mayStart(c, "web"))
	}
	c.Advance(c.Instance("setup"))
	db = c.Instance("db")
	for usual, want := range map[time.Duration]time.Duration{5 * time.Second: 5 * time.Second, 30 * time.Second: 150 * time.Second, time.Hour: time.Hour + 30*time.Second} {
		if got := plan.DeadlineWithSetUp(c.S, &db, usual); got != want {
			t.Errorf("the deadline %v becomes %v", usual, got)
		}
	}
}

func TestFailureBeforeTheDependencyIsReadyIsNotFinal(t *testing.T) {
	c := startingDB(t, false)
	c.Report(c.Instance("db"), state.Unready, "")
	c.Advance(c.Instance("setup"))
	setup := c.Instance("setup")
	if !c.S.HasUnreadyDependency(&setup) {
		t.Fatal("the dependency of setup does not count as unready")
	}
	for early, want := range map[bool]reconcile.StepKind{true: reconcile.StepStart, false: reconcile.StepGiveUp} {
		failure := reconcile.Failure{Claim: setup.Claim, First: setup.First, Attempts: 5, At: modeltest.Epoch, Early: early}
		steps, _ := reconcile.Next(c.S, setup.Node, reconcile.Own{Failures: map[string]reconcile.Failure{setup.Key: failure}}, modeltest.Epoch.Add(time.Hour))
		if !slices.ContainsFunc(steps, func(st reconcile.Step) bool { return st.Instance == setup.Key && st.Kind == want }) {
			t.Errorf("early %v: %+v", early, steps)
		}
	}
}

func TestFailedDependencyHoldsUpNothingIfAFirstDeploymentKeepsRunning(t *testing.T) {
	for _, keepsRunning := range []bool{false, true} {
		c := startingDB(t, keepsRunning)
		c.Fail("db")
		c.Must(state.Finish{System: "default", Intent: 1, Generation: 1, Outcome: state.Stuck})
		if mayStart(c, "setup") != keepsRunning || mayStart(c, "web") {
			t.Errorf("keeps running %v: setup may start: %v, web may start: %v", keepsRunning, mayStart(c, "setup"), mayStart(c, "web"))
		}
	}
}

func TestStartIfUnreadyRestartsNothing(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	db := modeltest.Service("db", "")
	c.Run(db + modeltest.Service("web", waitsForDB))
	keys := c.Keys()
	c.Run(db + modeltest.Service("web", setsUpDB))
	if got := c.Instance("web").StartIfUnready; !slices.Equal(c.Keys(), keys) || !slices.Equal(got, []string{"db"}) {
		t.Errorf("the keys %v became %v, and web has %v", keys, c.Keys(), got)
	}
	if _, diags := config.ParseKnown(modeltest.Source(db + modeltest.Service("web", `start_if_unready = ["db"]`))); !diags.HasErrors() {
		t.Error("the attribute may name a service that is no dependency")
	}
}
