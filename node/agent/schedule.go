package agent

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/internal/data/wal"
)

const (
	// The pauses after a scheduled snapshot that failed or gave way, unless the schedule's interval is shorter.
	retryFailed  = 5 * time.Minute
	retryBusy    = 30 * time.Second
	retryRefused = 15 * time.Minute // each try looks at all files

	// Scheduled snapshots run one after the other, but none waits longer than headStart for the one before it.
	headStart    = 2 * time.Second
	maxScheduled = 16
)

// schedule is what this node knows of its scheduled snapshots, by instance key.
type schedule struct {
	mu      sync.Mutex
	running map[*rpc.CutRequest]bool // scheduled cuts with a store here, whoever leads them
	failed  map[string]missedSnapshot

	archives *wal.Manager
	cutting  locks.ByName  // by instance key
	meetings sync.Map      // of the cuts that this node leads: a meeting by ticket
	ended    chan struct{} // closed when the agent ends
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
	defer close(a.schedule.ended)
	taking.Go(func() { a.schedule.archives.Run(ctx) })
	a.eachManaged(ctx, func(s *state.State, r state.Instance) {
		due, scheduled := plan.NextSnapshot(s, r)
		every := plan.SnapshotInterval(s, r.System, r.Service)
		now := time.Now()
		if !scheduled || !plan.SnapshotIsDue(due, every, now) || !a.schedule.mayBegin(s, r.Key, due, every) {
			return
		}
		if overdue := now.Sub(due); overdue.Abs() < plan.CutDelay(s, r, now) {
			return
		}
		q := rpc.CutRequest{System: r.System, Service: r.Service, Parts: plan.ScheduledCut(s, r, now), Every: every}
		uncover := a.schedule.cover(q)
		ahead, done := context.WithTimeout(ctx, headStart)
		taking.Go(func() {
			defer done()
			defer uncover()
			a.schedule.note(r.Key, a.takeDue(ctx, s, r, due, q))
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

// takeDue leads one scheduled cut. The result is nil unless r has failed in it.
func (a *Agent) takeDue(ctx context.Context, s *state.State, r state.Instance, due time.Time, q rpc.CutRequest) *missedSnapshot {
	isSecondCopy := plan.WhyScheduled(s, r, time.Now()) == plan.WhySecondCopy
	if isSecondCopy {
		if err := a.roomForSecondCopy(ctx, s, r); err != nil {
			return &missedSnapshot{due: due, retry: time.Now().Add(retryFailed), why: withRemedy(s, r, err, budget.NoRoom)}
		}
	}
	taken, err := a.cutOne(ctx, s, q)
	if err == nil || ctx.Err() != nil || errors.As(err, new(ChangingError)) {
		return nil
	}
	a.cfg.Log.Warn("cannot take a scheduled snapshot", "service", r.Service, "err", err)
	a.cfg.emit("state-failed", r.InstanceSpec, "cannot take a scheduled snapshot: %v", err)
	pause := retryFailed
	if errors.Is(err, activate.ErrBusy) {
		pause = retryBusy
	}
	pause = min(q.Every, pause)
	if isSecondCopy {
		pause = max(pause, plan.RestAfter(taken.Pause))
	}
	why := briefly(err)
	if refusal, ok := errors.AsType[forecast.Refusal](err); ok {
		why = withRemedy(s, r, refusal, refusal.Obstacle)
		pause = max(pause, min(q.Every, retryRefused))
	}
	return &missedSnapshot{due: due, retry: time.Now().Add(pause), why: why}
}

func withRemedy(s *state.State, r state.Instance, err error, obstacle budget.Obstacle) string {
	return briefly(err) + ". " + plan.RemedyForObstacle(s, r.InstanceSpec, obstacle)
}

func (sc *schedule) note(key string, missed *missedSnapshot) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if missed != nil {
		sc.failed[key] = *missed
	}
}

// mayBegin reports whether a snapshot that is due may be taken now. The long cut of a much rarer schedule does not hold it up.
func (sc *schedule) mayBegin(s *state.State, key string, due time.Time, every time.Duration) bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	maps.DeleteFunc(sc.failed, func(key string, _ missedSnapshot) bool { return !s.Instances.Has(key) })
	for q := range sc.running {
		i := slices.IndexFunc(q.Parts, func(part plan.CutPart) bool { return part.Key == key })
		isOverdue := q.Every > 2*every && time.Since(due) > every/2
		if i == 0 || i > 0 && !isOverdue {
			return false
		}
	}
	missed := sc.failed[key]
	rests := missed.due.Equal(due) && time.Now().Before(missed.retry)
	return !rests && len(sc.running) < maxScheduled
}

// cover notes that a scheduled cut is under way, until done is called.
func (sc *schedule) cover(q rpc.CutRequest) (done func()) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.running[&q] = true
	return func() {
		sc.mu.Lock()
		defer sc.mu.Unlock()
		delete(sc.running, &q)
	}
}

// outlive returns a context that ends with the agent, and not with a request.
func (sc *schedule) outlive(request context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(request))
	go func() {
		wait.Until(ctx, time.Time{}, sc.ended)
		cancel()
	}()
	return ctx, cancel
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
