package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestProbation(t *testing.T) {
	t.Parallel()
	out := api.Problem{Code: "service_unavailable", Severity: api.SeverityCritical, System: "shop", Service: "db"}
	status := func(in api.Instance, problems ...api.Problem) api.Status {
		in.Service = "db"
		return api.Status{System: "shop", Settled: in.Phase == api.PhaseActive, Instances: []api.Instance{in}, Problems: problems}.Assessed()
	}
	active, alone := api.Instance{Phase: api.PhaseActive}, api.Instance{Phase: api.PhaseActive, Strict: true}
	always := func(s api.Status) func(int) api.Status { return func(int) api.Status { return s } }
	until := func(second int, before, after api.Status) func(int) api.Status {
		return func(now int) api.Status { return map[bool]api.Status{true: before, false: after}[now < second] }
	}
	filling, retried := status(alone, out), status(api.Instance{Phase: api.PhaseStarting}, out)
	filling.Replicas, retried.Outcome = []api.Replica{{Service: "db", Condition: api.ConditionDeploying}}, api.OutcomeStuck
	known := []api.RecoveredService{{Name: "db", CannotCommit: true}}
	for name, c := range map[string]struct {
		sys     api.RecoveredSystem
		at      func(second int) api.Status
		seconds int
		fails   bool
	}{
		"well":                {at: always(status(active)), seconds: 3},
		"not its problems":    {at: always(status(active, api.Problem{Severity: api.SeverityCritical}, api.Problem{System: "shop", Severity: api.SeverityWarning})), seconds: 3},
		"settled, and out":    {at: always(status(active, out)), seconds: 60, fails: true},
		"tried again":         {at: until(90, retried, status(api.Instance{Phase: api.PhaseFailed}, out)), seconds: 90, fails: true},
		"a long restore":      {at: until(500, status(api.Instance{Phase: api.PhaseRestoring}, out), status(active)), seconds: 503},
		"a large replica":     {at: until(500, filling, status(active)), seconds: 503},
		"no replica comes":    {at: until(60, status(alone), status(alone, out)), seconds: 120, fails: true},
		"foreseen":            {api.RecoveredSystem{Action: api.RecoveryCreate, Services: known}, always(status(alone, out)), 3, true},
		"repeated and mended": {api.RecoveredSystem{Action: api.RecoveryResume, Services: known}, until(10, status(alone, out), status(api.Instance{Phase: api.PhaseActive, Replicated: true})), 13, false},
		"it crashes between two looks": {at: func(now int) api.Status {
			if in := (api.Instance{Phase: api.PhaseActive, Restarts: now / 2}); in.Restarts < 2 {
				return status(in)
			}
			return status(active, api.Problem{Code: "instance_crashing", Severity: api.SeverityWarning, System: "shop"})
		}, seconds: 64, fails: true},
	} {
		c.sys.Services = append([]api.RecoveredService{}, c.sys.Services...)
		p, second := newRecoveryWait(c.sys), 0
		for second < 1000 && !p.isOver(c.at(second), epoch.Add(time.Duration(second)*time.Second)) {
			second++
		}
		if failures := remainingRecoveryFailures(c.sys, c.at(second)); second != c.seconds || len(failures) > 0 != c.fails {
			t.Errorf("%s: over after %d s, with %q", name, second, failures)
		}
	}
}

func TestFailuresOfARecoveryNameEachCauseOnce(t *testing.T) {
	t.Parallel()
	sys := api.RecoveredSystem{Name: "shop", Services: []api.RecoveredService{{Name: "app", Unplaced: true},
		{Name: "db", Unplaced: true, Obstacle: "install it"}, {Name: "mended", Unplaced: true, Obstacle: "gone"}, {Name: "pg", Unplaced: true, Obstacle: "install it"}}}
	failed := api.Problem{Severity: api.SeverityWarning, System: "shop", Service: "mail", Message: "mail has failed"}
	got := remainingRecoveryFailures(sys, api.Status{System: "shop", Instances: []api.Instance{{Service: "mended"}}, Problems: []api.Problem{
		{Severity: api.SeverityCritical, System: "shop", Service: "pg", Message: "pg waits"},
		{Severity: api.SeverityCritical, System: "shop", Service: "mail", Message: "mail is out", Cause: &failed}, failed}})
	if want := "shop/db has no node to run on: install it|shop/app has no node to run on|shop/pg has no node to run on|shop: mail has failed"; strings.Join(got, "|") != want {
		t.Errorf("%q", got)
	}
}
