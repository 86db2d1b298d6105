package snapgroup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	// The pauses before a failed or postponed scheduled snapshot is retried, unless the schedule's interval is shorter.
	retryPauseAfterFailure = 5 * time.Minute
	retryPauseWhenBusy     = 30 * time.Second
	retryPauseAfterRefusal = 15 * time.Minute // long, because each attempt scans all files

	// Scheduled snapshots run one after another, but none waits longer than maxScheduledStartDelay for the previous one.
	maxScheduledStartDelay = 2 * time.Second
	maxRunningScheduled    = 16
)

type snapshotSchedule struct {
	mu      sync.Mutex
	running map[*rpc.CutRequest]bool // scheduled snapshot groups with a part on this node, whichever node leads them
	failed  map[string]missedSnapshot
}

// missedSnapshot records the failure of a scheduled snapshot. It applies while the same snapshot is due, so any later snapshot clears it.
type missedSnapshot struct {
	due, retry time.Time
	why        string
}

// Run takes the scheduled snapshots of this node's services and runs the WAL archiver, until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	var taking sync.WaitGroup
	defer taking.Wait()
	defer close(m.ended)
	taking.Go(func() { m.cfg.Archives.Run(ctx) })
	m.cfg.EachManaged(ctx, func(s *state.State, r state.Instance) {
		due, scheduled := snapshots.NextSnapshot(s, r)
		every := snapshots.SnapshotInterval(s, r.System, r.Service)
		now := time.Now()
		if !scheduled || !snapshots.SnapshotIsDue(due, every, now) || !m.schedule.mayBeginSnapshot(s, r.Key, due, every) {
			return
		}
		if overdue := now.Sub(due); overdue.Abs() < snapshots.CutDelay(s, r, now) {
			return
		}
		q := rpc.CutRequest{System: r.System, Service: r.Service, Parts: snapshots.ScheduledCut(s, r, now), Every: every}
		uncover := m.schedule.markRunning(q)
		ahead, done := context.WithTimeout(ctx, maxScheduledStartDelay)
		taking.Go(func() {
			defer done()
			defer uncover()
			m.schedule.recordFailure(r.Key, m.takeDueSnapshot(ctx, s, r, due, q))
		})
		<-ahead.Done()
	})
}

// takeDueSnapshot leads one scheduled snapshot group. It returns nil unless r's snapshot has failed.
func (m *Manager) takeDueSnapshot(ctx context.Context, s *state.State, r state.Instance, due time.Time, q rpc.CutRequest) *missedSnapshot {
	isSecondCopy := snapshots.WhyScheduled(s, r, time.Now()) == snapshots.WhySecondCopy
	if isSecondCopy {
		if err := m.checkSpaceForSecondCopy(ctx, s, r); err != nil {
			return &missedSnapshot{due: due, retry: time.Now().Add(retryPauseAfterFailure), why: describeFailureWithRemedy(s, r, err, budget.NoRoom)}
		}
	}
	taken, err := m.Take(ctx, s, q)
	if err == nil || ctx.Err() != nil || m.cfg.IsChanging(err) {
		return nil
	}
	m.cfg.Log.Warn("cannot take a scheduled snapshot", "service", r.Service, "err", err)
	m.cfg.Emit("state-failed", r.InstanceSpec, "cannot take a scheduled snapshot: %v", err)
	pause := retryPauseAfterFailure
	if errors.Is(err, activate.ErrBusy) {
		pause = retryPauseWhenBusy
	}
	pause = min(q.Every, pause)
	if isSecondCopy {
		pause = max(pause, snapshots.RestAfter(taken.Pause))
	}
	why := state.BriefReason(err.Error())
	if refusal, ok := errors.AsType[forecast.Refusal](err); ok {
		why = describeFailureWithRemedy(s, r, refusal, refusal.Obstacle)
		pause = max(pause, min(q.Every, retryPauseAfterRefusal))
	}
	return &missedSnapshot{due: due, retry: time.Now().Add(pause), why: why}
}

func describeFailureWithRemedy(s *state.State, r state.Instance, err error, obstacle budget.Obstacle) string {
	return state.BriefReason(err.Error()) + ". " + timelines.RemedyForObstacle(s, r.InstanceSpec, obstacle)
}

func (sc *snapshotSchedule) recordFailure(key string, missed *missedSnapshot) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if missed != nil {
		sc.failed[key] = *missed
	}
}

// mayBeginSnapshot reports whether a due snapshot may be taken now. A long-running snapshot group of a much rarer schedule does not block it.
func (sc *snapshotSchedule) mayBeginSnapshot(s *state.State, key string, due time.Time, every time.Duration) bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	maps.DeleteFunc(sc.failed, func(key string, _ missedSnapshot) bool { return !s.Instances.Has(key) })
	for q := range sc.running {
		i := slices.IndexFunc(q.Parts, func(part snapshots.CutPart) bool { return part.Key == key })
		isOverdue := q.Every > 2*every && time.Since(due) > every/2
		if i == 0 || i > 0 && !isOverdue {
			return false
		}
	}
	missed := sc.failed[key]
	rests := missed.due.Equal(due) && time.Now().Before(missed.retry)
	return !rests && len(sc.running) < maxRunningScheduled
}

func (sc *snapshotSchedule) markRunning(q rpc.CutRequest) (done func()) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.running[&q] = true
	return func() {
		sc.mu.Lock()
		defer sc.mu.Unlock()
		delete(sc.running, &q)
	}
}

// Failures returns, by instance key, why the scheduled snapshots that are due could not be taken.
func (m *Manager) Failures(s *state.State) map[string]string {
	m.schedule.mu.Lock()
	defer m.schedule.mu.Unlock()
	reasons := map[string]string{}
	for key, missed := range m.schedule.failed {
		if due, _ := snapshots.NextSnapshot(s, s.Instances.At(key)); due.Equal(missed.due) {
			reasons[key] = missed.why
		}
	}
	return reasons
}
