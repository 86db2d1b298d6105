package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/internal/data/forecast"
)

// The automatic snapshot before an update is no condition of that update, unless state.RequiresSnapshot says so. It is
// begun only if its forecast fits its allowance, and is broken off if the forecast was wrong.

const (
	// optionalTries are for failures that pass, such as a server that restarts.
	optionalTries = 3
	// planPatience is how long a plan waits for a node to look at files.
	planPatience = 3 * time.Second
)

// updateSnapshot is what this node has found out about a store's snapshot before one generation.
type updateSnapshot struct {
	generation uint64
	refusal    error           // why it gets none; nil if it may
	forecast   budget.Forecast // of the dump after its program has stopped
}

func (a *Agent) updateSnapshotOf(component string, generation uint64) updateSnapshot {
	known, _ := a.updateSnapshots.Load(component)
	if found, _ := known.(updateSnapshot); found.generation == generation {
		return found
	}
	return updateSnapshot{generation: generation}
}

// isOverBudget reports whether another try of a snapshot would only cost as much again.
func isOverBudget(err error) bool {
	return errors.As(err, new(forecast.Refusal)) || disk.IsFull(err)
}

// saveBeforeUpdate calls save for a store that the new instance r endangers. Unless that snapshot is required, its failure
// becomes a warning of r.
func (a *Agent) saveBeforeUpdate(ctx context.Context, s *state.State, r, store state.InstanceSpec, save func() error) error {
	key := startWarning{r.Key, aboutPreparation}
	a.instances.warnings.Store(key, preparation{"it waits for a snapshot of " + store.Service, time.Now()})
	defer a.instances.warnings.Delete(key)
	err := save()
	if state.RequiresSnapshot(s, store) {
		return err
	}
	mayPass := func() bool { return err != nil && !isOverBudget(err) && !errors.Is(err, context.DeadlineExceeded) }
	for try := 1; try < optionalTries && mayPass() && ctx.Err() == nil; try++ {
		wait.For(ctx, stopRetry)
		err = save()
	}
	if err != nil && ctx.Err() == nil {
		a.warnOfNoSnapshot(s, r, store, err)
	}
	return ctx.Err()
}

func (a *Agent) warnOfNoSnapshot(s *state.State, r, store state.InstanceSpec, why error) {
	reason := why.Error()
	if refusal, ok := errors.AsType[forecast.Refusal](why); ok {
		reason = refusal.Reason
	} else if disk.IsFull(why) {
		reason = "the snapshot does not fit on the disk"
	}
	reason = strings.ReplaceAll(reason, "; ", ", ") // a semicolon parts the warnings of an instance
	text := plan.DescribeSkippedSnapshot(s, store, a.instances.withoutSecrets(s, store, reason))
	a.instances.warnings.Store(startWarning{r.Key, store.Service}, text)
	a.cfg.emit("state-failed", r, "%s", text)
}

// withinAllowance runs the part of a store's snapshot for which an update waits, if its forecast allows that. Several
// instances may ask for the same snapshot, so the first refusal holds for the whole generation.
func (a *Agent) withinAllowance(ctx context.Context, s *state.State, r state.Instance, generation uint64, work func(context.Context) error) error {
	if known := a.updateSnapshotOf(r.CustodyKey(), generation); known.refusal != nil {
		return known.refusal
	}
	allowed := plan.AllowanceBeforeUpdate(s, r.InstanceSpec)
	err := a.checkBeforeCopy(ctx, s, r, allowed)
	if limit := allowed.DelayLimit(); err == nil && limit > 0 {
		tooLong := forecast.Refusal{Obstacle: budget.LongDelay, Reason: fmt.Sprintf("copying the data did not finish within %v", limit)}
		err = brokenOffAt(ctx, time.Now().Add(limit), tooLong, work)
	} else if err == nil {
		err = work(ctx)
	}
	a.noteRefusal(s, r, generation, err)
	return err
}

func (a *Agent) noteRefusal(s *state.State, r state.Instance, generation uint64, err error) {
	if isOverBudget(err) && !state.RequiresSnapshot(s, r.InstanceSpec) {
		a.updateSnapshots.Store(r.CustodyKey(), updateSnapshot{generation: generation, refusal: err})
	}
}

// brokenOffAt ends work at a deadline, and then returns refusal.
func brokenOffAt(ctx context.Context, deadline time.Time, refusal forecast.Refusal, work func(context.Context) error) error {
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err := work(limited)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return refusal
	}
	return err
}

func pauseTooLong(limit time.Duration) forecast.Refusal {
	return forecast.Refusal{Obstacle: budget.LongPause,
		Reason: fmt.Sprintf("the latest changes to the data could not be copied within %v, the longest time for which the services that use it may be paused", limit)}
}

// checkBeforeCopy refuses a snapshot of data in use before they are read. A required snapshot is not refused on so
// little evidence, unless the last try has shown the same.
func (a *Agent) checkBeforeCopy(ctx context.Context, s *state.State, r state.Instance, allowed budget.Allowance) error {
	if allowed.Required && !a.forecasts.IsHopeless(r.CustodyKey()) {
		return nil
	}
	patience := allowed.DelayLimit()/2 + budget.LongestPause
	f, known := a.forecastBeforeCopy(ctx, s, r, allowed, patience)
	if !known {
		return nil
	}
	return forecast.Judge(allowed, f)
}

// forecastBeforeCopy leaves its errors to the snapshot, which meets them too.
func (a *Agent) forecastBeforeCopy(ctx context.Context, s *state.State, r state.Instance, allowed budget.Allowance, patience time.Duration) (f budget.Forecast, known bool) {
	t, err := a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, r.Claim))
	if err != nil || a.instances.isOutOfReach(r.InstanceSpec) {
		return f, false
	}
	f, err = a.forecasts.BeforeCopy(ctx, s, t, allowed, patience)
	return f, err == nil
}

// warmCopy copies data in use, and forecasts the pause that would complete the snapshot. It copies them once more if
// that would halve a long pause, as after a first copy that took hours. mayBeLast says that no pause follows if the data are unchanged.
func (a *Agent) warmCopy(ctx context.Context, s *state.State, r state.Instance, mayBeLast bool) (d data.Dumped, f budget.Forecast, err error) {
	for round := 1; ; round++ {
		stored := d.Snapshot.Stored
		if d, err = a.instances.dump(ctx, s, r, data.Running); err != nil || !d.Live || mayBeLast && isLargeAndUnchanged(d) {
			return d, f, err
		}
		d.Snapshot.Stored += stored
		var least time.Duration
		if f, least = a.forecastPause(ctx, s, r, d.Snapshot); round == warmRounds || f.Pause() < time.Second/2 || least > f.Pause()/2 {
			return d, f, nil
		}
	}
}

// isLargeAndUnchanged reports whether a warm copy may stand for the snapshot of a single store, and would spare a noticeable pause.
func isLargeAndUnchanged(d data.Dumped) bool { return d.Unchanged && !sizeOf(d.Snapshot).IsSmall() }

func sizeOf(snap state.Snapshot) budget.Forecast {
	return budget.Forecast{Entries: snap.Files, Bytes: snap.Size}
}

// forecastPause returns an empty forecast if it cannot look at the files. The pause meets that error too.
func (a *Agent) forecastPause(ctx context.Context, s *state.State, r state.Instance, warm state.Snapshot) (f budget.Forecast, least time.Duration) {
	if f = sizeOf(warm); f.IsSmall() {
		return f, 0
	}
	if t, err := a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, r.Claim)); err == nil {
		f, least, _ = a.forecasts.AfterWarmCopy(ctx, s, t)
	}
	return f, least
}

// warmBeforeStop prepares the snapshot that a running instance gets when it stops for an update.
func (a *Agent) warmBeforeStop(ctx context.Context, s *state.State, old state.Instance, generation uint64) (err error) {
	if state.RequiresSnapshot(s, old.InstanceSpec) { // that stop lasts as long as it must
		_, err = a.instances.dump(ctx, s, old, data.Running)
		return err
	}
	return a.withinAllowance(ctx, s, old, generation, func(ctx context.Context) error {
		_, f, err := a.warmCopy(ctx, s, old, false)
		if err != nil {
			return err
		}
		f.Walk *= 2 // the module of a stopped state walks its files too
		a.updateSnapshots.Store(old.CustodyKey(), updateSnapshot{generation: generation, forecast: f})
		return forecast.Judge(plan.AllowanceBeforeUpdate(s, old.InstanceSpec), f)
	})
}

// dumpBeforeUpdate takes the optional snapshot of an instance that has stopped for an update. If it returns no
// snapshot, the update goes ahead without.
func (a *Agent) dumpBeforeUpdate(ctx context.Context, s *state.State, r state.Instance) (d data.Dumped, err error) {
	known := a.updateSnapshotOf(r.CustodyKey(), s.Systems.At(r.System).Generation)
	if err = known.refusal; err == nil {
		began := time.Now()
		limit := plan.AllowanceBeforeUpdate(s, r.InstanceSpec).PauseLimit(known.forecast)
		err = brokenOffAt(ctx, began.Add(limit), pauseTooLong(limit), func(ctx context.Context) (err error) {
			d, err = a.instances.dump(ctx, s, r, data.Ended)
			return err
		})
		a.forecasts.NotePause(r.CustodyKey(), known.forecast, time.Since(began), errors.As(err, new(forecast.Refusal)))
	}
	if err == nil || ctx.Err() != nil {
		return d, ctx.Err()
	}
	for _, next := range s.ServiceInstances(r.System, r.Service) {
		if !next.Obsolete {
			a.warnOfNoSnapshot(s, next.InstanceSpec, r.InstanceSpec, err)
		}
	}
	return data.Dumped{}, nil
}

// HandleForecast answers a plan's question what snapshots of these instances would cost, by their keys. It leaves out
// those of which it can tell nothing.
func (a *Agent) HandleForecast(ctx context.Context, allowed map[string]budget.Allowance) (map[string]budget.Forecast, error) {
	s := a.cfg.Replica.State()
	deadline := time.Now().Add(planPatience)
	all := map[string]budget.Forecast{}
	for i, key := range state.SortedKeys(allowed) {
		r := s.Instances.At(key)
		if r.Node != a.cfg.Node || !r.Managed {
			continue
		}
		share := time.Until(deadline) / time.Duration(min(len(allowed)-i, 2))
		if f, known := a.forecastBeforeCopy(ctx, s, r, allowed[key], share); known {
			all[key] = f
		}
	}
	return all, nil
}
