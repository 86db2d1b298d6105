package agent

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file lets a service's dependents start before it is ready, because they may have to set it up: see model/state/unready.go.

const unreadyPollInterval = time.Second

// earlyStartError is the failure of an instance that began to run before one of its dependencies was ready.
type earlyStartError struct{ error }

func (e earlyStartError) Unwrap() error { return e.error }

// wrapIfDependencyUnready wraps the error of a start that began in State s, if a dependency was not ready then.
func wrapIfDependencyUnready(s *state.State, r state.Instance, err error) error {
	if reconcile.MayStartEarly(s, r) {
		return earlyStartError{err}
	}
	return err
}

// watchUnready reports a starting instance as Unready (running, but not yet ready) when that report is due, until stop is called.
func (a *Agent) watchUnready(ctx context.Context, r state.Instance) (stop func()) {
	if r.Phase == state.Active { // this start only restarts the process of an instance that is already active, so nothing is reported
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		hasKeptVolumes := false
		for wait.For(ctx, unreadyPollInterval); ctx.Err() == nil; wait.For(ctx, unreadyPollInterval) {
			a.reportIfUnready(ctx, r.Key, &hasKeptVolumes)
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}

func (a *Agent) reportIfUnready(ctx context.Context, key string, hasKeptVolumes *bool) {
	s := a.cfg.Replica.State()
	r := s.Instances.Ref(key)
	if r == nil {
		return
	}
	isNeeded, hasNoDeadline := plan.NeedsUnreadyReport(s, r), plan.RunsWhileUnready(s, r)
	if !isNeeded && (!hasNoDeadline || *hasKeptVolumes) {
		return
	}
	if _, age, err := a.instances.mainProcess(ctx, *r); err != nil || age < plan.UnreadyAfter {
		return
	}
	if hasNoDeadline {
		// The program may serve for weeks without becoming ready, and its next start must not get an empty volume.
		*hasKeptVolumes = process.KeepNewVolumes(a.instances.instanceWithWritableLayer(s, *r)) == nil
		if !*hasKeptVolumes || !isNeeded {
			return
		}
	}
	index, verdict, err := a.batch.Send(ctx, state.Report{Instance: key, Phase: state.Unready, Claim: r.Claim}, false)
	if err != nil || verdict.Code != state.OK {
		return // the next poll tries again
	}
	awaitIndex(ctx, a.cfg.Replica, index)
	if !hasNoDeadline {
		a.cfg.emit("warning", r.InstanceSpec, "not ready after %v, so the services that depend on it start now. They may have to set it up, so its time limit is extended", plan.UnreadyAfter)
	}
}

// extraStartTimeForSetUp returns how much longer a start may take because others may still have to set the program up.
func (a *Agent) extraStartTimeForSetUp(key string, age, deadline time.Duration) time.Duration {
	s := a.cfg.Replica.State()
	switch r := s.Instances.Ref(key); {
	case r == nil:
		return 0
	case plan.RunsWhileUnready(s, r):
		return unreadyPollInterval // the next deployment ends this wait
	default:
		return max(plan.DeadlineWithSetUp(s, r, deadline)-age, 0)
	}
}
