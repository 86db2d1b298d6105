package snapgroup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// An update does not depend on its automatic snapshot, unless state.RequiresSnapshot says so. The snapshot starts only if its predicted cost
// (forecast) is within its limits (allowance), and is aborted if the prediction was wrong.

const (
	// maxWarmCopyRounds is how often data is copied at most while its service still runs.
	maxWarmCopyRounds = 3
	// planForecastTimeout is how long a plan waits for a node to measure its files.
	planForecastTimeout = 3 * time.Second
)

// preUpdateSnapshotStatus is what this node has found out about the snapshot of one volume or database before a generation is deployed.
type preUpdateSnapshotStatus struct {
	generation uint64
	refusal    error           // why the snapshot is skipped, or nil
	forecast   budget.Forecast // predicted cost of the dump after the program has stopped
}

func (m *Manager) preUpdateSnapshotStatusOf(component string, generation uint64) preUpdateSnapshotStatus {
	known, _ := m.updateSnapshots.Load(component)
	if found, _ := known.(preUpdateSnapshotStatus); found.generation == generation {
		return found
	}
	return preUpdateSnapshotStatus{generation: generation}
}

// RefusalBefore returns why an instance's data gets no snapshot before a generation, or nil if no snapshot has been refused.
func (m *Manager) RefusalBefore(r state.Instance, generation uint64) error {
	return m.preUpdateSnapshotStatusOf(r.CustodyKey(), generation).refusal
}

// IsOverBudget reports whether a snapshot failed because it needs too much time or disk space, so that a retry is pointless.
func IsOverBudget(err error) bool {
	return errors.As(err, new(forecast.Refusal)) || disk.IsFull(err)
}

// WithinAllowance runs work, the part of a snapshot for which an update waits, if its predicted cost is within the limits. Several instances may ask
// for the same snapshot, so the first refusal applies to the whole generation.
func (m *Manager) WithinAllowance(ctx context.Context, s *state.State, r state.Instance, generation uint64, work func(context.Context) error) error {
	if err := m.RefusalBefore(r, generation); err != nil {
		return err
	}
	allowed := timelines.AllowanceBeforeUpdate(s, r.InstanceSpec)
	err := m.checkCostBeforeCopy(ctx, s, r, allowed)
	if limit := allowed.DelayLimit(); err == nil && limit > 0 {
		tooLong := forecast.Refusal{Obstacle: budget.LongDelay, Reason: fmt.Sprintf("copying the data did not finish within %v", limit)}
		err = runWithDeadline(ctx, time.Now().Add(limit), tooLong, work)
	} else if err == nil {
		err = work(ctx)
	}
	m.recordSnapshotRefusal(s, r, generation, err)
	return err
}

func (m *Manager) recordSnapshotRefusal(s *state.State, r state.Instance, generation uint64, err error) {
	if IsOverBudget(err) && !state.RequiresSnapshot(s, r.InstanceSpec) {
		m.updateSnapshots.Store(r.CustodyKey(), preUpdateSnapshotStatus{generation: generation, refusal: err})
	}
}

func runWithDeadline(ctx context.Context, deadline time.Time, refusal forecast.Refusal, work func(context.Context) error) error {
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err := work(limited)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return refusal
	}
	return err
}

func pauseTooLongError(limit time.Duration) forecast.Refusal {
	return forecast.Refusal{Obstacle: budget.LongPause,
		Reason: fmt.Sprintf("the latest changes to the data could not be copied within %v, the longest time for which the services that use it may be paused", limit)}
}

// checkCostBeforeCopy refuses a snapshot of data in use, before reading that data, if its predicted cost is too high. This early prediction is rough, so
// a required snapshot is refused only if its last attempt also took too long.
func (m *Manager) checkCostBeforeCopy(ctx context.Context, s *state.State, r state.Instance, allowed budget.Allowance) error {
	if allowed.Required && !m.forecasts.IsHopeless(r.CustodyKey()) {
		return nil
	}
	patience := allowed.DelayLimit()/2 + budget.LongestPause
	f, known := m.forecastBeforeCopy(ctx, s, r, allowed, patience)
	if !known {
		return nil
	}
	return forecast.Judge(allowed, f)
}

// forecastBeforeCopy predicts the cost of a snapshot from the files' metadata. It ignores errors, because the snapshot itself reports them.
func (m *Manager) forecastBeforeCopy(ctx context.Context, s *state.State, r state.Instance, allowed budget.Allowance, patience time.Duration) (f budget.Forecast, known bool) {
	t, err := m.cfg.Target(s, r)
	if err != nil || m.cfg.IsMirrorUnavailable(r.InstanceSpec) {
		return f, false
	}
	f, err = m.forecasts.BeforeCopy(ctx, s, t, allowed, patience)
	return f, err == nil
}

// takeWarmCopy copies data that is in use, and predicts the pause needed to complete the snapshot. It copies again if that would halve a long pause, as
// after a first copy that took hours. mayBeLast says that no pause follows if the data has not changed.
func (m *Manager) takeWarmCopy(ctx context.Context, s *state.State, r state.Instance, mayBeLast bool) (d data.Dumped, f budget.Forecast, err error) {
	for round := 1; ; round++ {
		stored := d.Snapshot.Stored
		if d, err = m.cfg.Dump(ctx, s, r, data.Running); err != nil || !d.Live || mayBeLast && isLargeAndUnchanged(d) {
			return d, f, err
		}
		d.Snapshot.Stored += stored
		var least time.Duration
		if f, least = m.forecastPause(ctx, s, r, d.Snapshot); round == maxWarmCopyRounds || f.Pause() < time.Second/2 || least > f.Pause()/2 {
			return d, f, nil
		}
	}
}

// isLargeAndUnchanged reports whether an advance (warm) copy can serve as the snapshot of a volume or database, and so avoids a noticeable pause.
func isLargeAndUnchanged(d data.Dumped) bool {
	return d.Unchanged && !forecastFromSize(d.Snapshot).IsSmall()
}

func forecastFromSize(snap state.Snapshot) budget.Forecast {
	return budget.Forecast{Entries: snap.Files, Bytes: snap.Size}
}

// forecastPause predicts the service's pause after an advance (warm) copy. It ignores read errors, which the snapshot reports later.
func (m *Manager) forecastPause(ctx context.Context, s *state.State, r state.Instance, warm state.Snapshot) (f budget.Forecast, least time.Duration) {
	if f = forecastFromSize(warm); f.IsSmall() {
		return f, 0
	}
	if t, err := m.cfg.Target(s, r); err == nil {
		f, least, _ = m.forecasts.AfterWarmCopy(ctx, s, t)
	}
	return f, least
}

// WarmBeforeStop copies a running instance's data in advance, to shorten the snapshot that it gets when it stops for an update.
func (m *Manager) WarmBeforeStop(ctx context.Context, s *state.State, old state.Instance, generation uint64) (err error) {
	if state.RequiresSnapshot(s, old.InstanceSpec) { // a required snapshot has no time limit
		_, err = m.cfg.Dump(ctx, s, old, data.Running)
		return err
	}
	return m.WithinAllowance(ctx, s, old, generation, func(ctx context.Context) error {
		_, f, err := m.takeWarmCopy(ctx, s, old, false)
		if err != nil {
			return err
		}
		f.Walk *= 2 // count the file scan twice, because the module also walks the files of a stopped service
		m.updateSnapshots.Store(old.CustodyKey(), preUpdateSnapshotStatus{generation: generation, forecast: f})
		return forecast.Judge(timelines.AllowanceBeforeUpdate(s, old.InstanceSpec), f)
	})
}

// DumpAfterStop takes the optional snapshot of an instance that has stopped for an update, within the time for which it may be paused.
func (m *Manager) DumpAfterStop(ctx context.Context, s *state.State, r state.Instance) (d data.Dumped, err error) {
	known := m.preUpdateSnapshotStatusOf(r.CustodyKey(), s.Systems.At(r.System).Generation)
	if err = known.refusal; err == nil {
		began := time.Now()
		limit := timelines.AllowanceBeforeUpdate(s, r.InstanceSpec).PauseLimit(known.forecast)
		err = runWithDeadline(ctx, began.Add(limit), pauseTooLongError(limit), func(ctx context.Context) (err error) {
			d, err = m.cfg.Dump(ctx, s, r, data.Ended)
			return err
		})
		m.forecasts.NotePause(r.CustodyKey(), known.forecast, time.Since(began), errors.As(err, new(forecast.Refusal)))
	}
	return d, err
}

// Forecast predicts for a plan what snapshots of some instances would cost, by instance key. It omits instances that it cannot measure.
func (m *Manager) Forecast(ctx context.Context, allowed map[string]budget.Allowance) map[string]budget.Forecast {
	s := m.cfg.Cluster.State()
	deadline := time.Now().Add(planForecastTimeout)
	all := map[string]budget.Forecast{}
	for i, key := range state.SortedKeys(allowed) {
		r := s.Instances.At(key)
		if r.Node != m.cfg.Node || !r.Managed {
			continue
		}
		share := time.Until(deadline) / time.Duration(min(len(allowed)-i, 2))
		if f, known := m.forecastBeforeCopy(ctx, s, r, allowed[key], share); known {
			all[key] = f
		}
	}
	return all
}
