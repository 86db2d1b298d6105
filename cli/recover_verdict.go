package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// This file judges whether a recovered system has come back, by the problems that status shows.

const (
	// stuckPatience is how long a system may fail before the command gives up. A server may still be replaying its log, and
	// a node may not have noticed the remedy yet.
	stuckPatience = time.Minute
	// steadyFor is how long a system must be well. A program may end just after it was ready.
	steadyFor = 3 * time.Second
	lookEvery = 500 * time.Millisecond
)

// foreseen returns the failures that the plan of a recovery has.
func foreseen(systems []api.RecoveredSystem) (failures []string) {
	for _, sys := range systems {
		failures = append(failures, shortfalls(sys)...)
	}
	return failures
}

// shortfalls returns what a system's plan lacks. Failures that name an obstacle come first, and each obstacle once.
func shortfalls(sys api.RecoveredSystem) []string {
	if sys.Action == api.RecoveryRefuse {
		return []string{sys.Name + ": " + sys.Reason}
	}
	var causes, others []string
	said := map[string]bool{"": true}
	for _, s := range sys.Services {
		text := sys.Name + "/" + s.Name
		switch {
		case s.Unplaced:
			text += " has no node to run on"
		case s.CannotCommit:
			text += " cannot commit transactions"
		case s.Stopped && (s.NoData || s.Snapshot != nil && s.Snapshot.Verdict == string(state.VerdictBad)):
			text += " has no usable data in the backup, and is stopped"
		default:
			continue
		}
		if said[s.Obstacle] {
			others = append(others, text)
		} else {
			said[s.Obstacle], causes = true, append(causes, text+": "+s.Obstacle)
		}
	}
	return append(causes, others...)
}

// awaitAll watches the systems start, and returns why some do not serve. It takes what has been mended out of their plans.
func (r *siteRecovery) awaitAll(ctx context.Context, node *api.Client, systems []api.RecoveredSystem) (failures []string) {
	for _, sys := range systems {
		if sys.Action == api.RecoveryRefuse {
			failures = append(failures, shortfalls(sys)...)
			continue
		}
		r.sayf("Starting system %s.", oneLine(sys.Name))
		last, err := r.await(ctx, node, sys)
		fmt.Fprint(r.talk(), renderProblems(fatalProblems(last), sys.Name, r.now(), r.paint(), r.wrapWidth()))
		if failures = append(failures, remaining(sys, last)...); err != nil {
			failures = append(failures, sys.Name+": "+explain(err).Message)
		}
	}
	return failures
}

// await shows a system's progress until it is well or given up, and returns its last status. An error means that there is no verdict.
func (r *siteRecovery) await(ctx context.Context, node *api.Client, sys api.RecoveredSystem) (last api.Status, err error) {
	looking, stop := context.WithCancel(ctx)
	if r.timeout > 0 {
		defer time.AfterFunc(r.timeout, stop).Stop()
	}
	watched := make(chan struct{})
	var replaced error // set before watched is closed
	go func() {
		defer close(watched)
		d := &client.Deployment{DeployReply: api.DeployReply{System: sys.Name, Intent: sys.Intent, Generation: 1}, Kind: restoreKind}
		if ev, err := r.watch(looking, node, d, 0); ev.Outcome == api.OutcomeSuperseded { // else it only shows the progress
			replaced = err
			stop()
		}
	}()
	defer func() { stop(); <-watched }()
	t, answered := newProbation(sys), r.now()
	for ; looking.Err() == nil; wait.For(looking, lookEvery) {
		status, err := node.Status(looking, sys.Name, true)
		switch {
		case err == nil:
			if last, answered = status, r.now(); t.over(status, answered) {
				return last, nil
			}
		case r.now().Sub(answered) > stuckPatience:
			return last, err
		}
	}
	switch <-watched; {
	case replaced != nil:
		return last, replaced
	case ctx.Err() != nil:
		return last, &api.Error{Code: api.CodeFailed, Message: "stopped watching; the recovery continues in the background"}
	case isWell(last):
		return last, nil
	}
	return last, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("the system has not come up within %s; the recovery continues in the background", r.timeout)}
}

// probation decides when the wait for a system ends. The cluster itself retries for ever.
type probation struct {
	patience            time.Duration
	wellSince, illSince time.Time // zero while it is not
	restarts            int
}

func newProbation(sys api.RecoveredSystem) *probation {
	if sys.Action == api.RecoveryCreate && slices.ContainsFunc(sys.Services, func(s api.RecoveredService) bool { return s.Unplaced || s.CannotCommit }) {
		return &probation{patience: steadyFor} // waiting installs nothing
	}
	return &probation{patience: stuckPatience}
}

// over takes each status, and reports whether it is the last one.
func (t *probation) over(s api.Status, now time.Time) bool {
	before := t.restarts
	t.restarts = 0
	for _, in := range s.Instances {
		t.restarts += in.Restarts
	}
	if isWell(s) && t.restarts == before { // illSince stays: a crash loop has good moments
		t.wellSince = cmp.Or(t.wellSince, now)
		return now.Sub(t.wellSince) >= steadyFor
	}
	t.wellSince = time.Time{}
	switch {
	case isBusy(s) && s.Outcome != api.OutcomeStuck:
		t.illSince = time.Time{}
	case len(fatalProblems(s)) > 0:
		// Another attempt does not begin the wait anew, but is seen to its end.
		t.illSince = cmp.Or(t.illSince, now)
		return now.Sub(t.illSince) >= t.patience && !isBusy(s)
	}
	return false
}

// fatalProblems returns the problems of a system with which it has not come back.
func fatalProblems(s api.Status) []api.Problem {
	return slices.DeleteFunc(slices.Clone(s.Problems), func(p api.Problem) bool {
		code := health.Code(p.Code)
		if code == health.FloatingAddressFailing { // as with DNS, a person decides when visitors come to a recovered site
			return true
		}
		return p.System != s.System || p.Severity != api.SeverityCritical && code != health.DeploymentStuck && code != health.InstanceCrashing
	})
}

// lacksReplica reports whether the commits of an instance wait. That becomes a problem only once its replicas have had their time.
func lacksReplica(in api.Instance) bool {
	return in.Strict && !in.Replicated && in.Phase == api.PhaseActive
}

func isWell(s api.Status) bool {
	return s.Settled && len(fatalProblems(s)) == 0 && !slices.ContainsFunc(s.Instances, lacksReplica)
}

// isBusy reports whether work is under way that may take any time, such as loading data, and nothing has failed.
func isBusy(s api.Status) bool {
	working := func(in api.Instance) bool {
		fills := func(x api.Replica) bool { return x.Service == in.Service && x.Condition == api.ConditionDeploying }
		return in.Condition == api.ConditionDeploying && slices.Contains([]string{api.PhasePlanned, api.PhaseRestoring, api.PhaseStarting}, in.Phase) ||
			lacksReplica(in) && slices.ContainsFunc(s.Replicas, fills)
	}
	failed := func(in api.Instance) bool { return in.Phase == api.PhaseFailed }
	return slices.ContainsFunc(s.Instances, working) && !slices.ContainsFunc(s.Instances, failed)
}

// remaining returns the failures of a system whose last status is s: those of its plan that still hold, and the causes
// of its other problems. It clears the former in sys if they are mended.
func remaining(sys api.RecoveredSystem, s api.Status) []string {
	explained := map[string]bool{}
	for i := range sys.Services {
		x := &sys.Services[i]
		if at := slices.IndexFunc(s.Instances, func(in api.Instance) bool { return in.Service == x.Name }); at >= 0 {
			x.Unplaced, x.CannotCommit = false, x.CannotCommit && !s.Instances[at].Replicated
		}
		if explained[x.Name] = x.Unplaced || x.CannotCommit; !explained[x.Name] {
			x.Obstacle = ""
		}
	}
	failures := shortfalls(sys)
	for _, g := range api.GroupByCause(fatalProblems(s)) {
		if !explained[g.Cause.Service] {
			failures = append(failures, sys.Name+": "+g.Cause.Message)
		}
	}
	return failures
}
