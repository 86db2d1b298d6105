package agent

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/data/wal"
)

const (
	// The pauses after a scheduled snapshot that failed or gave way, unless the schedule's interval is shorter.
	retryFailed = 5 * time.Minute
	retryBusy   = 30 * time.Second

	// Scheduled snapshots run one after the other, but none waits longer than headStart for the one before it.
	headStart    = 2 * time.Second
	maxScheduled = 16
)

// schedule is what this node knows of its scheduled snapshots, by instance key.
type schedule struct {
	mu      sync.Mutex
	running map[string]bool
	failed  map[string]missedSnapshot

	archives *wal.Manager
}

// missedSnapshot counts as long as the same snapshot is due, so any later one ends it.
type missedSnapshot struct {
	due, retry time.Time
	why        string
}

// takeScheduled takes the snapshots that the schedules of this node's services ask for.
func (a *Agent) takeScheduled(ctx context.Context) {
	var taking sync.WaitGroup
	defer taking.Wait()
	taking.Go(func() { a.schedule.archives.Run(ctx) })
	a.eachManaged(ctx, func(s *state.State, r state.Instance) {
		due, scheduled := plan.NextSnapshot(s, r)
		every := plan.SnapshotInterval(s, r.System, r.Service)
		if !scheduled || !plan.SnapshotIsDue(due, every, time.Now()) || a.schedule.takesAny(plan.SnapshotGroup(s, r)) || !a.schedule.begin(s, r.Key, due) {
			return
		}
		ahead, done := context.WithTimeout(ctx, headStart)
		taking.Go(func() {
			defer done()
			a.schedule.end(r.Key, a.takeDue(ctx, r, due, every))
		})
		<-ahead.Done()
	})
}

// eachManaged visits this node's instances with managed state in rounds until ctx ends, each with the newest State.
func (a *Agent) eachManaged(ctx context.Context, visit func(*state.State, state.Instance)) {
	t := time.NewTicker(keepEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		for key, listed := range a.cfg.Replica.State().Instances.Refs(a.cfg.Node + "/") {
			if s := a.cfg.Replica.State(); listed.Managed && ctx.Err() == nil && s.Instances.Has(key) {
				visit(s, s.Instances.At(key))
			}
		}
	}
}

// takeDue takes one scheduled snapshot. The result is nil unless that has failed.
func (a *Agent) takeDue(ctx context.Context, r state.Instance, due time.Time, every time.Duration) *missedSnapshot {
	s := a.cfg.Replica.State()
	why := plan.WhyScheduled(s, r, time.Now())
	if why == plan.WhySecondCopy {
		if err := a.roomForSecondCopy(ctx, s, r); err != nil {
			return &missedSnapshot{due: due, retry: time.Now().Add(every), why: briefly(err)}
		}
	}
	taken, err := a.takeSnapshot(ctx, r, why)
	if err == nil || ctx.Err() != nil || errors.As(err, new(ChangingError)) {
		return nil
	}
	a.cfg.Log.Warn("snapshot by schedule", "service", r.Service, "err", err)
	a.cfg.emit("state-failed", r.InstanceSpec, "snapshot by schedule: %v", err)
	pause := retryFailed
	if errors.Is(err, activate.ErrBusy) {
		pause = retryBusy
	}
	pause = min(every, pause)
	if why == plan.WhySecondCopy {
		pause = max(pause, plan.RestAfter(taken.Pause))
	}
	return &missedSnapshot{due: due, retry: time.Now().Add(pause), why: briefly(err)}
}

// takesAny reports whether a snapshot of one of the instances is under way.
func (sc *schedule) takesAny(group []state.Instance) bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return slices.ContainsFunc(group, func(r state.Instance) bool { return sc.running[r.Key] })
}

// begin reports whether a snapshot may be taken now, and notes that it is.
func (sc *schedule) begin(s *state.State, key string, due time.Time) bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	maps.DeleteFunc(sc.failed, func(key string, _ missedSnapshot) bool { return !s.Instances.Has(key) })
	if missed := sc.failed[key]; sc.running[key] || len(sc.running) == maxScheduled || missed.due.Equal(due) && time.Now().Before(missed.retry) {
		return false
	}
	sc.running[key] = true
	return true
}

func (sc *schedule) end(key string, missed *missedSnapshot) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	delete(sc.running, key)
	if missed != nil {
		sc.failed[key] = *missed
	}
}

// tellFailures adds to observations why the snapshots that are due could not be taken.
func (sc *schedule) tellFailures(s *state.State, all map[string]Observation) {
	sc.tellArchiveFailures(s, all)
	sc.mu.Lock()
	defer sc.mu.Unlock()
	for key, missed := range sc.failed {
		due, _ := plan.NextSnapshot(s, s.Instances.At(key))
		if ob, ok := all[key]; ok && due.Equal(missed.due) {
			ob.SnapshotFailure = missed.why
			all[key] = ob
		}
	}
}
