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

// This file decides whether a system recovered from a backup is working again, based on the problems in its status.

const (
	// recoveryFailureTimeout is how long a recovered system may keep failing before the command gives up. A database may still be replaying its log,
	// and a node may not have noticed a fix yet.
	recoveryFailureTimeout = time.Minute
	// recoveryStableTime is how long a recovered system must stay healthy, because a program may exit just after it became ready.
	recoveryStableTime   = 3 * time.Second
	recoveryPollInterval = 500 * time.Millisecond
)

func predictedRecoveryFailures(systems []api.RecoveredSystem) (failures []string) {
	for _, sys := range systems {
		failures = append(failures, predictedSystemFailures(sys)...)
	}
	return failures
}

// predictedSystemFailures lists what a system's recovery plan cannot restore. Failures that name a cause come first, and each cause appears once.
func predictedSystemFailures(sys api.RecoveredSystem) []string {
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

// awaitRecoveredSystems waits for the recovered systems to start, and returns their failures. It clears predicted failures in systems that were fixed.
func (r *siteRecovery) awaitRecoveredSystems(ctx context.Context, node *api.Client, systems []api.RecoveredSystem) (failures []string) {
	for _, sys := range systems {
		if sys.Action == api.RecoveryRefuse {
			failures = append(failures, predictedSystemFailures(sys)...)
			continue
		}
		r.sayf("Starting system %s.", oneLine(sys.Name))
		last, err := r.awaitRecoveredSystem(ctx, node, sys)
		fmt.Fprint(r.talk(), renderProblems(problemsBlockingRecovery(last), sys.Name, r.now(), r.paint(), r.wrapWidth()))
		if failures = append(failures, remainingRecoveryFailures(sys, last)...); err != nil {
			failures = append(failures, sys.Name+": "+explain(err).Message)
		}
	}
	return failures
}

// awaitRecoveredSystem shows a system's progress until it is healthy or has failed for too long, and returns its last status. An error means the outcome is unknown.
func (r *siteRecovery) awaitRecoveredSystem(ctx context.Context, node *api.Client, sys api.RecoveredSystem) (last api.Status, err error) {
	looking, stop := context.WithCancel(ctx)
	if r.timeout > 0 {
		defer time.AfterFunc(r.timeout, stop).Stop()
	}
	watched := make(chan struct{})
	var replaced error // set if a newer deployment supersedes the recovery; read only after watched is closed
	go func() {
		defer close(watched)
		d := &client.Deployment{System: sys.Name, Intent: sys.Intent, Generation: 1, Kind: restoreKind}
		if ev, err := r.watch(looking, node, d, 0); ev.Outcome == api.OutcomeSuperseded { // any other outcome is ignored, since the watcher only shows progress
			replaced = err
			stop()
		}
	}()
	defer func() { stop(); <-watched }()
	t, answered := newRecoveryWait(sys), r.now()
	for ; looking.Err() == nil; wait.For(looking, recoveryPollInterval) {
		status, err := node.Status(looking, sys.Name, true)
		switch {
		case err == nil:
			if last, answered = status, r.now(); t.isOver(status, answered) {
				return last, nil
			}
		case r.now().Sub(answered) > recoveryFailureTimeout:
			return last, err
		}
	}
	switch <-watched; {
	case replaced != nil:
		return last, replaced
	case ctx.Err() != nil:
		return last, &api.Error{Code: api.CodeFailed, Message: "stopped watching; the recovery continues in the background"}
	case isSystemRecovered(last):
		return last, nil
	}
	return last, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("the system has not come up within %s; the recovery continues in the background", r.timeout)}
}

// recoveryWait decides when the command stops waiting for a recovered system. The cluster itself retries forever.
type recoveryWait struct {
	failureTimeout             time.Duration
	healthySince, failingSince time.Time // zero while the system is not healthy, or not failing, respectively
	restarts                   int
}

func newRecoveryWait(sys api.RecoveredSystem) *recoveryWait {
	if sys.Action == api.RecoveryCreate && slices.ContainsFunc(sys.Services, func(s api.RecoveredService) bool { return s.Unplaced || s.CannotCommit }) {
		return &recoveryWait{failureTimeout: recoveryStableTime} // a missing node or replica will not appear by waiting
	}
	return &recoveryWait{failureTimeout: recoveryFailureTimeout}
}

// isOver processes the system's next status, and reports whether the wait has ended.
func (t *recoveryWait) isOver(s api.Status, now time.Time) bool {
	before := t.restarts
	t.restarts = 0
	for _, in := range s.Instances {
		t.restarts += in.Restarts
	}
	if isSystemRecovered(s) && t.restarts == before { // keep failingSince, because a crash loop looks healthy at times
		t.healthySince = cmp.Or(t.healthySince, now)
		return now.Sub(t.healthySince) >= recoveryStableTime
	}
	t.healthySince = time.Time{}
	switch {
	case hasWorkInProgress(s) && s.Outcome != api.OutcomeStuck:
		t.failingSince = time.Time{}
	case len(problemsBlockingRecovery(s)) > 0:
		// A retry does not restart the timeout, but the wait does not end while a retry is running.
		t.failingSince = cmp.Or(t.failingSince, now)
		return now.Sub(t.failingSince) >= t.failureTimeout && !hasWorkInProgress(s)
	}
	return false
}

// problemsBlockingRecovery returns the problems that mean that a recovered system is not working yet.
func problemsBlockingRecovery(s api.Status) []api.Problem {
	return slices.DeleteFunc(slices.Clone(s.Problems), func(p api.Problem) bool {
		code := health.Code(p.Code)
		if code == health.FloatingAddressFailing { // a failing floating IP address is not fatal: as with DNS, an operator decides when clients move to the recovered cluster
			return true
		}
		return p.System != s.System || p.Severity != api.SeverityCritical && code != health.DeploymentStuck && code != health.InstanceCrashing
	})
}

// isBlockedOnReplica reports whether an instance's commits are blocked waiting for a replica. Status lists that as a problem only after a delay.
func isBlockedOnReplica(in api.Instance) bool {
	return in.Strict && !in.Replicated && in.Phase == api.PhaseActive
}

func isSystemRecovered(s api.Status) bool {
	return s.Settled && len(problemsBlockingRecovery(s)) == 0 && !slices.ContainsFunc(s.Instances, isBlockedOnReplica)
}

// hasWorkInProgress reports whether work of unbounded length, such as loading data, is in progress, and no instance has failed.
func hasWorkInProgress(s api.Status) bool {
	working := func(in api.Instance) bool {
		fills := func(x api.Replica) bool { return x.Service == in.Service && x.Condition == api.ConditionDeploying }
		return in.Condition == api.ConditionDeploying && slices.Contains([]string{api.PhasePlanned, api.PhaseRestoring, api.PhaseStarting}, in.Phase) ||
			isBlockedOnReplica(in) && slices.ContainsFunc(s.Replicas, fills)
	}
	failed := func(in api.Instance) bool { return in.Phase == api.PhaseFailed }
	return slices.ContainsFunc(s.Instances, working) && !slices.ContainsFunc(s.Instances, failed)
}

// remainingRecoveryFailures returns a system's failures, given its last status s: the predicted failures that still apply, and the causes of its other
// problems. It clears the predicted failures in sys that have been fixed.
func remainingRecoveryFailures(sys api.RecoveredSystem, s api.Status) []string {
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
	failures := predictedSystemFailures(sys)
	for _, g := range api.GroupByCause(problemsBlockingRecovery(s)) {
		if !explained[g.Cause.Service] {
			failures = append(failures, sys.Name+": "+g.Cause.Message)
		}
	}
	return failures
}
