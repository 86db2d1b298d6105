package reconcile_test

import (
	"fmt"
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

func TestRestartPolicies(t *testing.T) {
	done, crashed := reconcile.Process{Exited: true, Done: true}, reconcile.Process{Exited: true, Restarts: 2}
	for _, want := range []struct {
		policy   string
		process  reconcile.Process
		restarts bool
	}{
		{"no", done, false}, {"no", crashed, false}, {"no", reconcile.Process{}, false}, {"no", reconcile.Process{Done: true}, false},
		{"on-failure", reconcile.Process{}, true},
		{"on-failure", done, false}, {"on-failure", crashed, true}, {"on-failure:2", crashed, false}, {"on-failure:3", crashed, true},
		{"always", done, true},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(fmt.Sprintf("service \"a\" {\n type = \"process\"\n run {\n command = [\"a\"]\n restart = %q\n}\n}", want.policy))
		r := c.Instance("a")
		steps, _ := reconcile.Next(c.S, r.Node, reconcile.Own{Processes: map[string]reconcile.Process{r.Key: want.process}}, modeltest.Epoch)
		if slices.ContainsFunc(steps, func(st reconcile.Step) bool { return st.Kind == reconcile.StepRepair }) != want.restarts {
			t.Errorf("%+v: %+v", want, steps)
		}
	}
}

func TestNewProgramMustOutliveItsFirstCheck(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Deploy(modeltest.Service("a", ""))
	for c.Instance("a").Phase != state.Prepared {
		c.Advance(c.Instance("a"))
	}
	program, command := c.Instance("a"), &state.HealthSpec{Command: []string{"true"}}
	container, onTrial := program, program
	container.Spec.Launch.Container.Enabled, onTrial.Trial = true, true
	container.Spec.Ports = nil
	server := container
	server.Spec.Ports = map[string]int{"http": 80}
	crash := reconcile.Failure{Claim: program.Claim, First: program.First, Attempts: 1, Since: modeltest.Epoch}
	for name, want := range map[string]struct {
		r       state.Instance
		check   *state.HealthSpec
		failure reconcile.Failure
		age     time.Duration
	}{
		"a first attempt":              {r: program, check: command},
		"a container without a check":  {r: container},
		"a container's health command": {r: container, check: command, age: plan.DefaultSteady},
		"the same with a port":         {r: server, check: command, age: time.Second},
		"after a crash":                {r: program, failure: crash, age: plan.DefaultSteady},
		"on trial":                     {r: onTrial, failure: crash},
	} {
		if age := reconcile.LeastAge(c.S, want.r, want.check, want.failure); age != want.age {
			t.Errorf("%s: %v", name, age)
		}
	}
	c.Settle()
	if age := reconcile.LeastAge(c.S, container, command, crash); age != 0 {
		t.Errorf("after the deployment: %v", age)
	}
}

func TestStoppedJobWaitsForItsNextTime(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	text := modeltest.Service("a", `every = "1h"`)
	c.Run(text)
	resumed := modeltest.Epoch.Truncate(time.Hour).Add(150 * time.Minute)
	for _, at := range []time.Time{modeltest.Epoch, resumed} {
		p, diags := plan.Halting(config.ParseKnown, c.S, c.Intent(1), []string{"a"}, at.Before(resumed))
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		c.Must(p.Commands(diff.Draft{ID: at.String(), Kind: state.KindDeploy, Source: modeltest.Source(text), At: at})...)
		c.Settle()
	}
	for after, want := range map[time.Duration]bool{time.Minute: false, 30 * time.Minute: true} {
		steps, _ := reconcile.Next(c.S, "id-n1", reconcile.Own{Leased: true}, resumed.Add(after))
		if slices.ContainsFunc(steps, func(s reconcile.Step) bool { return s.Kind == reconcile.StepStart }) != want {
			t.Errorf("%v after it was started again: %+v", after, steps)
		}
	}
}
