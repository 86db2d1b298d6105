package agent

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	keeperReplaceTimeout = 30 * time.Second // timeout for running steps to end, and for the new keeper (process supervisor) to answer
	keeperPollInterval   = 20 * time.Millisecond
)

// ReplaceOldKeeper restarts a keeper (process supervisor) that is too old to be upgraded in place, and reports whether there was one. Its services
// stop, dependents first, and start under the new keeper in the reverse order. They stay active in State, so after an interruption the agent loop
// restarts them.
func (a *Agent) ReplaceOldKeeper(ctx context.Context) (replaced bool, err error) {
	if !a.replacingKeeper.CompareAndSwap(false, true) {
		return false, &api.Error{Code: api.CodeConflict, Message: "the keeper of " + a.cfg.Name + " is already being replaced", Hint: "See isonomia status."}
	}
	defer a.replacingKeeper.Store(false)
	if old, err := a.cfg.Keeper.Old(ctx); !old {
		return false, err
	}
	s := a.cfg.Replica.State()
	var alive []state.Instance
	for _, r := range s.Instances.Prefix(a.cfg.Node + "/") {
		if r.Phase.Alive() {
			alive = append(alive, r)
		}
	}
	waves := groupInstancesByStopOrder(alive, func(r state.Instance) bool { m := a.modules.of(r.Spec.Type); return m == nil || !m.underKeeper })
	held := slices.Concat(waves...)
	if err := a.reserveInstances(ctx, held); err != nil {
		return false, err
	}
	for _, wave := range waves {
		var stops sync.WaitGroup
		for _, r := range wave {
			stops.Go(func() { _ = a.stopForGood(ctx, s, r) }) // a process that does not stop ends with the old keeper (process supervisor)
		}
		stops.Wait()
	}
	if err := a.restartKeeper(ctx); err != nil {
		a.releaseInstances(held)
		return false, err
	}
	a.cfg.Emit(api.Event{Kind: "keeper", Message: "the keeper process was replaced at a user's request; the node's services are starting again"})
	for _, wave := range slices.Backward(waves) {
		a.releaseInstances(wave)
		if err == nil {
			err = a.awaitRestarts(ctx, wave)
		}
	}
	return true, err
}

// groupInstancesByStopOrder returns groups of instances that can stop together, dependents first. Instances for which stays is true are omitted, but still affect the
// order: a program depends on the server of its database.
func groupInstancesByStopOrder(left []state.Instance, stays func(state.Instance) bool) (waves [][]state.Instance) {
	for len(left) > 0 {
		now, later := unneeded(left)
		waves, left = append(waves, slices.DeleteFunc(now, stays)), later
	}
	return waves
}

// reserveInstances reserves all of the instances or none, so that the agent loop leaves them alone.
func (a *Agent) reserveInstances(ctx context.Context, instances []state.Instance) error {
	for i, r := range instances {
		if !wait.Retry(ctx, keeperReplaceTimeout, keeperPollInterval, func() bool { return a.own.reserve(r.Key, reconcile.StepKill) }) {
			a.releaseInstances(instances[:i])
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s on %s is being changed at the moment", r.Service, a.cfg.Name),
				Hint: "Nothing was stopped. Try again later; see isonomia status."}
		}
	}
	return nil
}

func (a *Agent) releaseInstances(held []state.Instance) {
	for _, r := range held {
		a.release(r.Key)
	}
	a.wake()
}

func (a *Agent) restartKeeper(ctx context.Context) error {
	if err := a.cfg.Keeper.Retire(ctx); err != nil {
		return fmt.Errorf("stop the keeper of %s: %w", a.cfg.Name, err)
	}
	if !wait.Retry(ctx, keeperReplaceTimeout, keeperPollInterval, func() bool { old, err := a.cfg.Keeper.Old(ctx); return !old && err == nil }) {
		return fmt.Errorf("the new keeper process of %s does not answer: see keeper.log in its data directory", a.cfg.Name)
	}
	a.observe(ctx, a.cfg.Replica.State()) // observe again, or the old processes would still count as running
	return nil
}

// awaitRestarts waits until each of the instances runs again, or is no longer active.
func (a *Agent) awaitRestarts(ctx context.Context, instances []state.Instance) error {
	for _, r := range instances {
		repaired := func() bool {
			return a.own.runs(r.Key) || a.cfg.Replica.State().Instances.At(r.Key).Phase != state.Active
		}
		if !wait.Retry(ctx, plan.StartWithin(r.InstanceSpec)+reconcile.LeaseTTL, keeperPollInterval, repaired) {
			return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("the keeper process of %s was replaced, but %s has not started again", a.cfg.Name, r.Service),
				Hint: "The agent keeps trying. See isonomia status --system " + r.System + "."}
		}
	}
	return nil
}
