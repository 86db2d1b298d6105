package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Requested snapshots and restores run on the node that has custody of the state. Meanwhile the agent loop leaves the instance alone. If
// the agent dies, the instance is active but not running, and the loop repairs it. A restore also leaves a marker in the stage, and is
// finished before the next start.

// holdPatience is how long an operator's request waits for a running step. Other nodes may already see the step's report, so it may be
// about to end.
const holdPatience = 2 * time.Second

// schedulePatience is how long a requested snapshot waits for a scheduled one.
const schedulePatience = 10 * time.Minute

// ChangingError refuses a request because its instance is between two phases. Nothing was done, so the request may be repeated.
type ChangingError struct{ Refusal *api.Error }

func (e ChangingError) Error() string { return e.Refusal.Error() }
func (e ChangingError) Unwrap() error { return e.Refusal }

func (a *Agent) changing(r state.Instance) error {
	return ChangingError{&api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s on %s is being changed at the moment", r.Service, a.cfg.Name),
		Hint: "Try again in a moment; see isonomia status."}}
}

// hold reserves an instance for an operator's request, so that the agent loop leaves it alone. The instance must still be active,
// sleeping or halted under the same claim, with its state here. hold returns a fresh State, which the caller must use.
func (a *Agent) hold(ctx context.Context, r state.Instance) (s *state.State, done func(), err error) {
	changed := a.changing(r)
	if !wait.Retry(ctx, holdPatience, 10*time.Millisecond, func() bool { return a.own.reserve(r.Key, reconcile.StepSave) }) {
		return nil, nil, changed
	}
	done = func() { a.release(r.Key); a.wake() }
	if s, err = a.cfg.Replica.Read(ctx); err != nil {
		done()
		return nil, nil, err
	}
	now, ok := s.Instances.Get(r.Key)
	steady := now.Phase == state.Active || now.Phase == state.Sleeping || state.RestsWithData(s, now)
	if !ok || now.Obsolete || now.Phase != r.Phase || !steady || now.Claim != r.Claim || s.Custody.At(r.CustodyKey()).Node != a.cfg.Node {
		done()
		return nil, nil, changed
	}
	return s, done, nil
}

// Taken is a snapshot in the catalogue.
type Taken struct {
	Snapshot state.Snapshot
	New      bool          // it is a generation of its own: the state was not in the catalogue yet
	Pause    time.Duration // for which the service was stopped
	Left     []string      // what of the state is not in it, for people
}

// TakeSnapshot saves the state of an active, sleeping or halted instance to the store and the catalogue. If the state cannot be copied consistently
// while it is in use, a warm copy comes first. Then the program is stopped, or the programs that write the files are paused, to copy the
// remaining changes. It waits for a scheduled snapshot that is under way, since the caller cannot know of that.
func (a *Agent) TakeSnapshot(ctx context.Context, r state.Instance, why string) (taken Taken, err error) {
	return a.afterScheduled(ctx, r, func() (Taken, error) { return a.takeSnapshot(ctx, r, why) })
}

// afterScheduled repeats take while a scheduled snapshot of r is in its way.
func (a *Agent) afterScheduled(ctx context.Context, r state.Instance, take func() (Taken, error)) (taken Taken, err error) {
	wait.Retry(ctx, schedulePatience, 50*time.Millisecond, func() bool {
		taken, err = take()
		return !errors.As(err, new(ChangingError)) || !a.schedule.takesAny([]state.Instance{r})
	})
	return taken, err
}

func (a *Agent) takeSnapshot(ctx context.Context, r state.Instance, why string) (Taken, error) {
	if r.Spec.Type == types.Volume && r.Phase == state.Active {
		group, unlock := a.lockGroup(r)
		defer unlock()
		return a.snapshotVolumes(ctx, r, group, why, 0)
	}
	if types.Of(r.Spec.Type).Archives && r.Phase == state.Active {
		snap, err := a.schedule.archives.Snapshot(ctx, r, func(x *state.Snapshot) { x.Why, x.Archive.Routine = why, why == WhyArchive })
		return Taken{Snapshot: snap, New: true}, err
	}
	return a.snapshotAlone(ctx, r, why, 0)
}

// snapshotAlone copies a state that is in no group. before is as in state.Snapshot: another service's upgrade stops no program.
func (a *Agent) snapshotAlone(ctx context.Context, r state.Instance, why string, before uint64) (Taken, error) {
	s, done, err := a.hold(ctx, r)
	if err != nil {
		return Taken{}, err
	}
	defer done()
	users := data.Running
	if r.Phase != state.Active { // its callers wait
		users = data.Ended
	}
	_, freezes := a.FrozenForSnapshot(s, r)
	if !a.instances.flushDatabases(ctx, s, r.InstanceSpec) { // then only a stop saves their data
		freezes = s.Policy(r.System, r.Service).Freeze
	}
	d, err := a.instances.dump(ctx, s, r, users)
	var t Taken
	if warm := d.Snapshot.Stored; err == nil && d.Live && r.Phase == state.Active {
		users, without := data.Ended, a.whileStopped
		if freezes || before > 0 || reconcile.StaysDown(r.InstanceSpec, a.own.process(r.Key)) { // a stop would forget its exit
			users, without = data.Still, a.whileStill
		}
		t.Pause, err = without(ctx, r, func(ctx context.Context) (err error) {
			for range 3 { // a process outside the cluster may write too, so retry
				if d, err = a.instances.dump(ctx, s, r, users); err == nil || users == data.Ended {
					break
				}
			}
			return err
		})
		d.Snapshot.Stored += warm // the store grew by both
	}
	if err != nil {
		return Taken{}, fmt.Errorf("snapshot of %s: %w", r.Service, err)
	}
	if now, ok := a.cfg.Replica.State().Instances.Get(r.Key); r.Rests() && (!ok || now.Obsolete) {
		return Taken{}, a.changing(r) // a successor does not wait for an instance that rests, and may have written
	}
	d.Snapshot.Why, d.Snapshot.Before, t.Left = why, before, d.Left
	t.Snapshot, t.New, err = a.Catalogue.Add(ctx, d.Snapshot, false)
	return t, err
}

// FrozenForSnapshot returns the sorted keys of the instances that write the state of r. freezes says that they are only
// paused for the end of a snapshot; otherwise r is stopped.
func (a *Agent) FrozenForSnapshot(s *state.State, r state.Instance) (writers []string, freezes bool) {
	if a.instances.othersWrite(r.InstanceSpec) {
		return s.UsersOf(r.InstanceSpec), true
	}
	_, isDatabase := a.instances.databaseOf(s, r.InstanceSpec)
	return []string{r.Key}, s.Policy(r.System, r.Service).Freeze || isDatabase || r.IsJob() // a run cannot be begun again
}

// restartError says that an instance does not start after the work on its data.
type restartError struct{ error }

func (e restartError) Unwrap() error { return e.error }

// whileStopped stops an instance, runs f, and starts the instance again even if f fails, unless it sleeps. If a restore can be neither
// finished nor undone, the agent loop retries it. The caller's cancellation is ignored, because the instance must be started again.
func (a *Agent) whileStopped(ctx context.Context, r state.Instance, f func(context.Context) error) (pause time.Duration, err error) {
	ctx = context.WithoutCancel(ctx)
	defer a.paused.Lock(r.Key)() // a frozen program cannot stop in order
	began := time.Now()
	defer a.drain(ctx, r)()
	s := a.cfg.Replica.State()
	if err := a.instances.stopForData(ctx, s, r); err != nil {
		return 0, fmt.Errorf("stop %s: %w", r.Service, err)
	}
	err = f(ctx)
	if unfinished := a.instances.finishRestore(ctx, s, r); unfinished != nil {
		return time.Since(began), errors.Join(err, unfinished)
	}
	if r.Phase == state.Sleeping {
		return 0, err
	}
	a.observe(ctx, s) // so that the next start has a number of its own
	if !a.mayRun(r) {
		return time.Since(began), err // it is started when there is a lease again
	}
	if failed := a.instances.start(ctx, s, r); failed != nil && !isOver(r, failed) {
		err = errors.Join(err, restartError{fmt.Errorf("start %s again: %w", r.Service, failed)}) // the agent loop repairs it
	}
	return time.Since(began), err
}

// stillFor bounds how long programs are paused, because their clients wait.
const stillFor = 20 * time.Second

// whileStill runs f while the local programs that write an instance's state are paused.
func (a *Agent) whileStill(ctx context.Context, r state.Instance, f func(context.Context) error) (pause time.Duration, err error) {
	writers, _ := a.FrozenForSnapshot(a.cfg.Replica.State(), r)
	return a.whileFrozen(ctx, r, writers, f)
}

// whileFrozen is whileStill for the instances with these keys, which are sorted.
func (a *Agent) whileFrozen(ctx context.Context, r state.Instance, writers []string, f func(context.Context) error) (pause time.Duration, err error) {
	for _, key := range writers { // the snapshot of another state must not thaw them
		defer a.paused.Lock(key)()
	}
	var held []string
	let := context.WithoutCancel(ctx)
	began := time.Now()
	defer func() {
		for _, start := range held {
			if failed := a.host.keeper.Pause(let, start, 0); failed != nil && !errors.Is(failed, keeper.ErrUnknownID) {
				a.cfg.Log.Warn("letting a program go on", "start", start, "err", failed) // the keeper does that soon
			}
		}
	}()
	for _, start := range a.startsOfWriters(r, writers) {
		held = append(held, start)
		switch err := a.host.keeper.Pause(ctx, start, stillFor); {
		case errors.Is(err, keeper.ErrUnknownID), errors.Is(err, keeper.ErrUnknownOp): // it has ended; an older keeper: then it must not write just now
		case err != nil:
			return time.Since(began), fmt.Errorf("pause the programs that use %s: %w", r.Service, err)
		}
	}
	if err = f(ctx); err == nil && time.Since(began) > stillFor {
		err = fmt.Errorf("the latest changes of %s could not be copied within %v, the longest time for which its programs may be paused", r.Service, stillFor)
	}
	return time.Since(began), err
}
