package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/snapgroup"
)

// Requested snapshots and restores run on the node that has custody of the state. Meanwhile the agent loop leaves the instance alone. If
// the agent dies, the instance is active but not running, and the loop repairs it. A restore also leaves a marker in the stage, and is
// finished before the next start.

// holdPatience is how long an operator's request waits for a running step. Other nodes may already see the step's report, so it may be
// about to end.
const holdPatience = 2 * time.Second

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
	got, err := a.Groups.TakeOne(ctx, r, why)
	return Taken(got), err
}

// TakeTogether is TakeSnapshot for a snapshot group, whose parts may be on several nodes. It returns the snapshots of the
// wanted parts, in order. If one part fails, the others still get their snapshots.
func (a *Agent) TakeTogether(ctx context.Context, s *state.State, parts []snapshots.CutPart, why string) (taken []Taken, err error) {
	all, err := a.Groups.TakeTogether(ctx, s, parts, why)
	for _, got := range all {
		taken = append(taken, Taken(got))
	}
	return taken, err
}

func (a *Agent) newSnapshotGroups() *snapgroup.Manager {
	c, i := a.cfg, a.instances
	return snapgroup.New(snapgroup.Config{
		Node: c.Node, Name: c.Name, Dir: c.Dir, Cluster: c.Replica, Peers: c.Peers, States: c.States, Archives: a.archives, Log: c.Log,
		Emit: c.emit, Record: a.Catalogue.Add, EvictPackages: c.EvictPackages,
		Instances: snapgroup.Instances{
			EachManaged: a.eachManaged, Hold: a.hold, Changing: a.changing, IsChanging: func(err error) bool { return errors.As(err, new(ChangingError)) },
			Writers: a.FrozenForSnapshot, WhileStopped: a.whileStopped, WhileFrozen: a.whileFrozen, ExcludeOneOffs: i.oneOffs.stopAndBlockDataWriters,
			CheckHostPath: i.checkHostPath, FlushDatabases: i.flushDatabases, Dump: i.dump, Target: i.targetOf, Process: a.own.process, IsMirrorUnavailable: i.isMirrorUnavailable, MirrorDir: i.dir.mirroredDataDir,
		},
	})
}

// FrozenForSnapshot returns the sorted keys of the instances that write the state of r. freezes says that they are only
// paused for the end of a snapshot; otherwise r is stopped.
func (a *Agent) FrozenForSnapshot(s *state.State, r state.Instance) (writers []string, freezes bool) {
	if a.instances.othersWrite(r.InstanceSpec) {
		return s.UsersOf(r.InstanceSpec), true
	}
	_, isDatabase := a.instances.databaseOf(s, r.InstanceSpec)
	return []string{r.Key}, snapshots.MustNotRestart(s, r.InstanceSpec) || isDatabase || r.IsJob() // a run cannot be begun again
}

// whileStopped stops an instance, runs f, and starts the instance again even if f fails, unless it sleeps or has finished.
// The caller's cancellation is ignored, because the instance must be started again.
func (a *Agent) whileStopped(ctx context.Context, r state.Instance, f func(context.Context) error) (pause time.Duration, err error) {
	ctx = context.WithoutCancel(ctx)
	defer a.paused.Lock(r.Key)() // a frozen program cannot stop in order
	began := time.Now()
	defer a.drainConnections(ctx, r)()
	s := a.cfg.Replica.State()
	if err := a.instances.stopForDumpOrRestore(ctx, s, r); err != nil {
		return 0, fmt.Errorf("stop %s: %w", r.Service, err)
	}
	err = f(ctx)
	if r.Phase == state.Sleeping {
		return 0, err
	}
	a.observe(ctx, s) // so that the next start has a number of its own
	if !a.mayRun(r) {
		return time.Since(began), err // it is started when there is a lease again
	}
	if failed := a.instances.start(ctx, s, r); failed != nil && !isOver(r, failed) {
		err = errors.Join(err, fmt.Errorf("start %s again: %w", r.Service, failed)) // the agent loop repairs it
	}
	return time.Since(began), err
}

// stillFor bounds how long programs are paused, because their clients wait.
const stillFor = budget.LongestPause

// whileFrozen runs f while the local programs that write some stores are paused. writers are the sorted keys of their instances.
// They go on stillFor after frozenAt, even if f has not returned.
func (a *Agent) whileFrozen(ctx context.Context, stores []state.Instance, writers []string, f func(frozenAt time.Time)) (pause time.Duration, err error) {
	for _, key := range writers { // the snapshot of another state must not thaw them
		defer a.paused.Lock(key)()
	}
	if slices.ContainsFunc(stores, func(r state.Instance) bool { return a.instances.isMirrorUnavailable(r.InstanceSpec) }) {
		return 0, errMirrorUnavailable // a program does not freeze while it waits for the disk
	}
	var held []string
	let := context.WithoutCancel(ctx)
	began := time.Now()
	defer func() {
		for _, start := range held {
			if failed := a.host.keeper.Pause(let, start, 0); failed != nil && !errors.Is(failed, keeper.ErrUnknownID) {
				a.cfg.Log.Warn("cannot resume a process that was paused for a snapshot", "start", start, "err", failed) // the keeper does that soon
			}
		}
	}()
	for _, start := range a.writerProcessIDs(stores, writers) {
		held = append(held, start)
		switch err := a.host.keeper.Pause(ctx, start, stillFor); {
		case errors.Is(err, keeper.ErrUnknownID): // it has ended
		case err != nil:
			return time.Since(began), fmt.Errorf("pause the services that use the data: %w", err)
		}
	}
	f(began)
	return time.Since(began), nil
}
