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
	keeperPatience = 30 * time.Second // for steps under way to end, and for the new keeper to answer
	keeperPoll     = 20 * time.Millisecond
)

// ReplaceOldKeeper replaces a keeper that cannot be replaced in place, and reports whether there was one. Its services
// stop, dependents first, and start under the new keeper in the reverse order. They stay active in State, so the agent
// loop repairs whatever an interruption leaves stopped.
func (a *Agent) ReplaceOldKeeper(ctx context.Context) (replaced bool, err error) {
	if !a.replacingKeeper.CompareAndSwap(false, true) {
		return false, &api.Error{Code: api.CodeConflict, Message: "the keeper of " + a.cfg.Name + " is being replaced already", Hint: "See isonomia status."}
	}
	defer a.replacingKeeper.Store(false)
	if old, err := a.cfg.Keeper.Old(ctx); !old {
		return false, err
	}
	held, err := a.holdProcesses(ctx)
	if err != nil {
		return false, err
	}
	waves := a.stopInWaves(ctx, held)
	if err := a.restartKeeper(ctx); err != nil {
		a.releaseAll(held)
		return false, err
	}
	a.cfg.Emit(api.Event{Kind: "keeper", Message: "the keeper was replaced, by request; its services start again"})
	for _, wave := range slices.Backward(waves) {
		a.releaseAll(wave)
		if err == nil {
			err = a.awaitRepair(ctx, wave)
		}
	}
	return true, err
}

// holdProcesses reserves the instances that run under the keeper, so that the agent loop leaves them alone.
func (a *Agent) holdProcesses(ctx context.Context) (held []state.Instance, err error) {
	for _, r := range a.cfg.Replica.State().Instances.Prefix(a.cfg.Node + "/") {
		if m := a.modules.of(r.Spec.Type); m == nil || !m.underKeeper || !r.Phase.Alive() {
			continue
		}
		if !wait.Retry(ctx, keeperPatience, keeperPoll, func() bool { return a.own.reserve(r.Key, reconcile.StepKill) }) {
			a.releaseAll(held)
			return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s on %s is being changed at the moment", r.Service, a.cfg.Name),
				Hint: "Nothing was stopped. Try again later; see isonomia status."}
		}
		held = append(held, r)
	}
	return held, nil
}

func (a *Agent) releaseAll(held []state.Instance) {
	for _, r := range held {
		a.release(r.Key)
	}
	a.wake()
}

// stopInWaves stops instances of the keeper, dependents first, and returns them in that order.
func (a *Agent) stopInWaves(ctx context.Context, left []state.Instance) (waves [][]state.Instance) {
	s := a.cfg.Replica.State()
	for len(left) > 0 {
		now, later := unneeded(left)
		var stops sync.WaitGroup
		for _, r := range now {
			stops.Go(func() { _ = a.stopForGood(ctx, s, r) }) // what does not stop ends with the keeper
		}
		stops.Wait()
		waves, left = append(waves, now), later
	}
	return waves
}

// restartKeeper ends the keeper, and waits until watchKeeper has started the next one.
func (a *Agent) restartKeeper(ctx context.Context) error {
	if err := a.cfg.Keeper.Retire(ctx); err != nil {
		return fmt.Errorf("stop the keeper of %s: %w", a.cfg.Name, err)
	}
	if !wait.Retry(ctx, keeperPatience, keeperPoll, func() bool { old, err := a.cfg.Keeper.Old(ctx); return !old && err == nil }) {
		return fmt.Errorf("the new keeper of %s does not answer: see keeper.log in its data directory", a.cfg.Name)
	}
	a.observe(ctx, a.cfg.Replica.State()) // or the old processes would still count as running
	return nil
}

// awaitRepair waits until those of the instances that are still active run again.
func (a *Agent) awaitRepair(ctx context.Context, instances []state.Instance) error {
	for _, r := range instances {
		repaired := func() bool { return a.own.runs(r.Key) || a.cfg.Replica.State().Instances.At(r.Key).Phase != state.Active }
		if !wait.Retry(ctx, plan.StartWithin(r.InstanceSpec)+reconcile.LeaseTTL, keeperPoll, repaired) {
			return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("the keeper of %s is replaced, but %s has not started again", a.cfg.Name, r.Service),
				Hint: "The agent keeps trying. See isonomia status --system " + r.System + "."}
		}
	}
	return nil
}
