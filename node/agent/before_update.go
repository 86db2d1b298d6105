package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/data/snapgroup"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// An update goes ahead even if its automatic snapshot fails, unless state.RequiresSnapshot says otherwise. The failure becomes a warning.

// optionalSnapshotTries is how often an optional snapshot is tried, because a failure may be temporary, as when a server restarts.
const optionalSnapshotTries = 3

// snapshotDataBeforeUpdate calls save to snapshot a volume or database (store) that the new instance r could damage. Unless that snapshot is required, a
// failure only becomes a warning of r.
func (a *Agent) snapshotDataBeforeUpdate(ctx context.Context, s *state.State, r, store state.InstanceSpec, save func() error) error {
	key := startWarning{r.Key, topicPreparation}
	a.instances.warnings.Store(key, preparationWait{"it waits for a snapshot of " + store.Service, time.Now()})
	defer a.instances.warnings.Delete(key)
	err := save()
	if state.RequiresSnapshot(s, store) {
		return err
	}
	mayPass := func() bool {
		return err != nil && !snapgroup.IsOverBudget(err) && !disk.IsFull(err) && !errors.Is(err, context.DeadlineExceeded)
	}
	for try := 1; try < optionalSnapshotTries && mayPass() && ctx.Err() == nil; try++ {
		wait.For(ctx, stopRetry)
		err = save()
	}
	if err != nil && ctx.Err() == nil {
		a.warnOfSkippedSnapshot(s, r, store, err)
	}
	return ctx.Err()
}

// withChoicesIfRequired adds to the failure of a snapshot how to go on, if only a new image or package has demanded it.
func withChoicesIfRequired(s *state.State, store state.InstanceSpec, err error) error {
	if !s.UpdateUnderWay(store.System).Saved[store.CustodyKey()].Required || state.MustMove(s, store) || s.Custody.At(store.CustodyKey()).LeavesTimeline() {
		return err
	}
	return fmt.Errorf("%w. %s", err, timelines.ChoicesWithoutSnapshot(query.RunsComposeProject(s, store.System)))
}

func (a *Agent) warnOfSkippedSnapshot(s *state.State, r, store state.InstanceSpec, why error) {
	reason := why.Error()
	if refusal, ok := errors.AsType[forecast.Refusal](why); ok {
		reason = refusal.Reason
	} else if disk.IsFull(why) {
		reason = "the snapshot does not fit on the disk"
	}
	text := timelines.DescribeSkippedSnapshot(s, store, a.instances.withoutSecrets(s, store, reason))
	a.instances.warnings.Store(startWarning{r.Key, store.Service}, skippedSnapshot(text))
	a.cfg.emit("state-failed", r, "%s", text)
}

// snapshotStoppedBeforeUpdate takes the optional snapshot of an instance that has stopped for an update. If that fails, it warns and returns no snapshot.
func (a *Agent) snapshotStoppedBeforeUpdate(ctx context.Context, s *state.State, r state.Instance) (data.Dumped, error) {
	d, err := a.Groups.DumpAfterStop(ctx, s, r)
	if err == nil || ctx.Err() != nil {
		return d, ctx.Err()
	}
	for _, next := range s.ServiceInstances(r.System, r.Service) {
		if !next.Obsolete {
			a.warnOfSkippedSnapshot(s, next.InstanceSpec, r.InstanceSpec, err)
		}
	}
	return data.Dumped{}, nil
}

// HandleForecast predicts for a plan what snapshots of some instances would cost, by instance key. It omits instances that it cannot measure.
func (a *Agent) HandleForecast(ctx context.Context, allowed map[string]budget.Allowance) (map[string]budget.Forecast, error) {
	return a.Groups.Forecast(ctx, allowed), nil
}
