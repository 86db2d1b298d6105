package snapgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/data/wal"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file is one node's part in a snapshot group. The node copies its stores (volumes and databases) while they are in use, pauses all their
// writers once to capture the remaining changes, and saves those afterwards. A store that fails does not affect the others.

type captureMethod int

const (
	captureByFreeze      captureMethod = iota
	captureByStop                      // the program that owns the data is stopped for the snapshot
	captureByWALPosition               // the database server's WAL archive records a position
	captureByDump                      // the data's dump was consistent without a pause, but shows a different moment than the rest of the group
	captureSeparately                  // the data gets a separate snapshot afterwards, if one was requested
)

// maxCaptureAttempts is how often a capture is attempted, because a process outside the cluster may also write to the files.
const maxCaptureAttempts = 3

// walArchiveWaitTimeout limits the wait for a WAL archive, which may be busy with a base backup.
const walArchiveWaitTimeout = 10 * time.Second

// warmCopyMaxAge is the age after which the advance (warm) copy of data in use is renewed, to keep the service's pause short.
const warmCopyMaxAge = 10 * time.Second

type groupStore struct {
	storeResult
	part       snapshots.CutPart
	why        string
	instance   state.Instance
	method     captureMethod
	isFlushed  bool // the databases in the data have written what they had in memory
	dumped     data.Dumped
	allowed    budget.Allowance
	forecast   budget.Forecast // this volume's or database's predicted share of the services' pause
	forecastAt time.Time
	position   *wal.Position
	finish     func(context.Context) (data.Dumped, error)
}

// localGroup is one node's part of a snapshot group.
type localGroup struct {
	manager    *Manager
	request    rpc.CutRequest
	meetOthers barrierWaitFunc
	stores     []*groupStore // this node's volumes and databases in the snapshot group, sorted by instance key
	moment     state.Cut
	isLate     bool // the other nodes have continued the snapshot group without this node
	release    []func()
	// checkSpace returns an error if the disk has no space to spare for snapshots that nobody requested, by whether they are of a host path.
	checkSpace map[bool]func() error
}

func (m *Manager) takeLocalSnapshots(ctx context.Context, s *state.State, q rpc.CutRequest, meet barrierWaitFunc) storeResults {
	c := &localGroup{manager: m, request: q, meetOthers: meet}
	all := storeResults{}
	for _, part := range q.Parts {
		switch r, exists := s.Instances.Get(part.Key); {
		case !exists:
			r.Service = q.Service
			all[part.Key] = storeResult{err: m.cfg.Changing(r)}
		case r.Node == m.cfg.Node:
			why := snapshotReason(s, q, part)
			c.stores = append(c.stores, &groupStore{part: part, instance: r, why: why, allowed: snapshotCostLimitsFor(s, q, r, why)})
		}
	}
	slices.SortFunc(c.stores, func(x, y *groupStore) int { return cmp.Compare(x.part.Key, y.part.Key) })
	c.checkSpace = map[bool]func() error{}
	for _, x := range c.stores {
		c.checkSpace[x.instance.Spec.HostPath != ""] = sync.OnceValue(func() error { return m.checkSpaceForSecondCopy(ctx, s, x.instance) })
	}
	c.run(ctx)
	for _, x := range c.stores {
		if x.method == captureSeparately && x.part.Wanted && x.err == nil {
			x.Taken, x.err = c.takeSeparateSnapshot(ctx, s, x)
		}
		if q.Before > 0 {
			m.recordSnapshotRefusal(s, x.instance, q.Before, x.err)
		}
		c.emitUnrequestedStoreFailure(ctx, x)
		all[x.part.Key] = x.storeResult
	}
	return all
}

func (c *localGroup) run(ctx context.Context) {
	defer func() {
		for _, release := range slices.Backward(c.release) {
			release()
		}
	}()
	// With several volumes or databases, none is locked while the others are copied, because that may take hours.
	if c.hasSingleStore() {
		c.forEachStore(ctx, c.reserveInstance)
		c.forEachStore(ctx, c.chooseMethodAndPrecopy)
	} else {
		c.forEachStore(ctx, c.precopyWithoutReserving)
	}
	if c.shouldAbandon() {
		return
	}
	c.waitAtBarrier(ctx, rpc.CutWarm)
	if !c.hasSingleStore() {
		c.forEachStore(ctx, c.reserveInstance)
		c.forEachStore(ctx, c.renewWarmCopy)
	}
	c.dropStoresExceedingPause(ctx)
	if c.shouldAbandon() {
		return
	}
	c.flushMirror()
	c.runWhileStopped(ctx, c.storesWithMethod(captureByStop), c.freezeAndCapture)
	at := time.Now().UTC()
	for _, x := range c.stores {
		c.finishCapture(ctx, x)
	}
	c.forEachStore(ctx, func(ctx context.Context, x *groupStore) error { return c.addToCatalogue(ctx, x, at) })
}

func (c *localGroup) hasSingleStore() bool { return len(c.request.Parts) == 1 }

// shouldAbandon reports whether this node's volumes and databases were included only for the sake of one whose snapshot has failed, or of a node that
// has continued alone. Otherwise each retry of the failed snapshot would pause their services again.
func (c *localGroup) shouldAbandon() bool {
	hasFailed := func(x *groupStore) bool {
		isNotRetried := c.request.Before > 0 && !x.allowed.Required && IsOverBudget(x.err)
		return c.isRequestedStore(x) && x.err != nil && !isNotRetried
	}
	isWanted := func(x *groupStore) bool { return x.part.Wanted }
	isLeftBehind := c.isLate && !slices.ContainsFunc(c.stores, isWanted)
	return !c.request.ForAll && (isLeftBehind || slices.ContainsFunc(c.stores, hasFailed))
}

func (c *localGroup) isRequestedStore(x *groupStore) bool {
	return x.part.Key == c.request.Parts[0].Key
}

// forEachStore runs a step for each volume or database that is still in the snapshot group, and records its error.
func (c *localGroup) forEachStore(ctx context.Context, step func(context.Context, *groupStore) error) {
	for _, x := range c.stores {
		if x.err == nil && x.method != captureSeparately {
			x.err = step(ctx, x)
		}
	}
}

func (c *localGroup) storesWithMethod(methods ...captureMethod) []*groupStore {
	return slices.DeleteFunc(slices.Clone(c.stores), func(x *groupStore) bool { return x.err != nil || !slices.Contains(methods, x.method) })
}

func (x *groupStore) wrapError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("snapshot of %s: %w", x.instance.Service, err)
}

// waitAtBarrier waits until the other nodes have reached a step. If that fails, this node continues alone.
func (c *localGroup) waitAtBarrier(ctx context.Context, step rpc.CutStep) {
	if c.isLate {
		return
	}
	var apart []string
	if step == rpc.CutWarm {
		for _, x := range c.stores {
			if hasNoDataYet := errors.Is(x.err, activate.ErrBusy); hasNoDataYet || x.method == captureByDump || x.method == captureSeparately {
				apart = append(apart, x.instance.Service)
			}
		}
	}
	if patience := barrierTimeoutAtStep(step); patience > 0 { // limit the wait, because the leading node may die while programs are paused
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, patience+time.Second)
		defer cancel()
	}
	var err error
	if c.moment, err = c.meetOthers(ctx, step, apart); err != nil {
		c.manager.cfg.Log.Warn("continuing a snapshot group without the other nodes that take part in it", "service", c.request.Service, "err", err)
		c.isLate = true
	}
}

// chooseMethodAndPrecopy chooses how to capture a volume or database, and copies as much as possible before its services are paused.
func (c *localGroup) chooseMethodAndPrecopy(ctx context.Context, x *groupStore) error {
	s := c.manager.cfg.Cluster.State()
	r := x.instance
	if r.Spec.HostPath != "" && x.why != snapshots.WhyNewDisk { // containers keep the former disk until they restart
		if err := c.manager.cfg.CheckHostPath(ctx, s, r.InstanceSpec); err != nil {
			return x.wrapError(err)
		}
	}
	if err := checkSize(ctx, s, r); err != nil {
		return x.wrapError(err)
	}
	hasOnlyDefaults := s.PolicyOf(r.CustodyKey()).Copies == 1 && snapshots.AskedInterval(s, r.System, r.Service) == 0
	isExtra := hasOnlyDefaults && x.part.Kind == state.SnapshotBystander
	if isUnasked := x.why == snapshots.WhySecondCopy || isExtra; isUnasked && !c.isRequestedStore(x) {
		if err := c.checkSpace[r.Spec.HostPath != ""](); err != nil {
			return err
		}
	}
	return c.runWithinCostLimits(ctx, s, x, func(ctx context.Context) error { return c.copyWhileInUse(ctx, s, x) })
}

func (c *localGroup) copyWhileInUse(ctx context.Context, s *state.State, x *groupStore) (err error) {
	r := x.instance
	if x.method = c.chooseCaptureMethod(ctx, s, x); x.method == captureByWALPosition || x.method == captureSeparately {
		return nil
	}
	if r.Phase == state.Active {
		x.dumped, x.forecast, err = c.manager.takeWarmCopy(ctx, s, r, c.hasSingleStore())
		x.forecastAt = time.Now()
	} else { // the service is not running, and new clients wait
		x.dumped, err = c.manager.cfg.Dump(ctx, s, r, data.Ended)
	}
	if err != nil {
		if now := c.manager.cfg.Cluster.State().Instances.At(r.Key); now.Phase != r.Phase || now.Obsolete {
			return c.manager.cfg.Changing(r)
		}
		return x.wrapError(err)
	}
	isComplete := c.hasSingleStore() && isLargeAndUnchanged(x.dumped)
	if needsPause := r.Phase == state.Active && (x.dumped.Live || r.Spec.Type == types.Volume); !needsPause || isComplete {
		x.method = captureByDump
	}
	if x.method == captureByFreeze {
		return x.wrapError(forecast.Judge(x.allowed, x.forecast))
	}
	return nil
}

// precopyWithoutReserving is chooseMethodAndPrecopy without reserving the instance. It waits for other snapshot groups of the same volume or
// database, whose pause it would lengthen.
func (c *localGroup) precopyWithoutReserving(ctx context.Context, x *groupStore) error {
	defer c.manager.storeLocks.Lock(x.part.Key)()
	return c.chooseMethodAndPrecopy(ctx, x)
}

// renewWarmCopy repeats the advance (warm) copy of a volume or database if that copy is old, or another snapshot group has used it up.
func (c *localGroup) renewWarmCopy(ctx context.Context, x *groupStore) (err error) {
	s := c.manager.cfg.Cluster.State()
	warm := x.dumped.Snapshot
	newest, _ := s.NewestSnapshot(x.instance.CustodyKey(), nil)
	isFresh := time.Since(warm.At) < warmCopyMaxAge && !newest.At.After(warm.At)
	if !x.dumped.Live || isFresh {
		return nil
	}
	x.isFlushed = c.manager.cfg.FlushDatabases(ctx, s, x.instance.InstanceSpec) // if the flush fails, the database's last save to disk is used
	x.dumped, err = c.manager.cfg.Dump(ctx, s, x.instance, data.Running)
	x.dumped.Snapshot.Stored += warm.Stored
	return x.wrapError(err)
}

func (c *localGroup) chooseCaptureMethod(ctx context.Context, s *state.State, x *groupStore) captureMethod {
	r := x.instance
	if snapshots.IsArchiving(r) {
		if c.hasSingleStore() { // it shares its moment with nothing, and its archiver was not reserved
			return captureSeparately
		}
		return captureByWALPosition
	}
	_, freezes := c.manager.cfg.Writers(s, r)
	if x.isFlushed = c.manager.cfg.FlushDatabases(ctx, s, r.InstanceSpec); !x.isFlushed && r.Spec.Type != types.Volume { // these databases could not be flushed, and save their data only when they are stopped
		freezes = snapshots.MustNotRestart(s, r.InstanceSpec)
	}
	isForAnUpgrade := c.request.Before > 0 // updating another service must not stop this program
	isImageAlong := r.Spec.Launch.Image && !x.part.Wanted
	switch {
	case freezes || isForAnUpgrade || isImageAlong || r.Exit != nil || reconcile.StaysDown(r.InstanceSpec, c.manager.cfg.Process(r.Key)): // stopping an exited program would erase its exit status
		return captureByFreeze
	case c.hasSingleStore():
		return captureByStop
	case x.part.Wanted && len(s.UsersOf(r.InstanceSpec)) == 0: // stop only a program that nothing depends on: a dependent service that is stopped too might restart first
		return captureByStop
	}
	return captureSeparately
}

// reserveInstance locks a volume or database against the agent's reconcile loop and against other snapshot groups.
func (c *localGroup) reserveInstance(ctx context.Context, x *groupStore) error {
	if x.method == captureByWALPosition {
		brief, cancel := context.WithTimeout(ctx, walArchiveWaitTimeout)
		defer cancel()
		var isOpen bool
		if x.position, isOpen = c.manager.cfg.Archives.Reserve(brief, x.instance); isOpen {
			c.release = append(c.release, x.position.Release)
		} else {
			x.method = captureSeparately
		}
		return nil
	}
	c.release = append(c.release, c.manager.storeLocks.Lock(x.part.Key))
	_, done, err := c.manager.cfg.Hold(ctx, x.instance)
	if err == nil {
		c.release = append(c.release, done)
	}
	return err
}

// flushMirror syncs the mirrored disk's pending writes before the services are paused. Otherwise cloning a file would wait for them in the pause.
func (c *localGroup) flushMirror() {
	onMirror := func(x *groupStore) bool {
		return x.instance.OnMirror() && !c.manager.cfg.IsMirrorUnavailable(x.instance.InstanceSpec)
	}
	if slices.ContainsFunc(c.storesWithMethod(captureByFreeze, captureByStop), onMirror) {
		_ = statedir.SyncFileSystem(c.manager.cfg.MirrorDir(c.request.System, "")) // ignore the error, which recurs when the data is captured
	}
}

// runWhileStopped runs f once, while the programs that own the given volumes and databases are stopped.
func (c *localGroup) runWhileStopped(ctx context.Context, stores []*groupStore, f func(context.Context)) {
	if len(stores) == 0 {
		f(ctx)
		return
	}
	x := stores[0]
	hasStopped := false
	pause, err := c.manager.cfg.WhileStopped(ctx, x.instance, func(ctx context.Context) error {
		hasStopped = true
		c.runWhileStopped(ctx, stores[1:], f)
		var failed error
		x.finish, failed = c.dumpStopped(ctx, x)
		return failed
	})
	x.Pause = pause
	x.err = x.wrapError(err)
	if !hasStopped {
		c.runWhileStopped(ctx, stores[1:], f)
	}
}

func (c *localGroup) dumpStopped(ctx context.Context, x *groupStore) (func(context.Context) (data.Dumped, error), error) {
	if r := x.instance; r.OnMirror() { // on a mirrored disk, large files are only cloned now, and are read after the service has restarted
		defer c.manager.cfg.ExcludeOneOffs(r.System, r.Service)()
		return c.manager.capturePausedData(ctx, c.manager.cfg.Cluster.State(), r)
	}
	dumped, err := c.manager.cfg.Dump(ctx, c.manager.cfg.Cluster.State(), x.instance, data.Ended)
	return func(context.Context) (data.Dumped, error) { return dumped, nil }, err
}

// freezeAndCapture freezes the programs that write the volumes and databases, and captures the data at the moment that all nodes share.
func (c *localGroup) freezeAndCapture(ctx context.Context) {
	c.waitAtBarrier(ctx, rpc.CutHeld)
	frozen := c.storesWithMethod(captureByFreeze)
	slices.SortStableFunc(frozen, compareByPredictedPause) // if time runs out, the largest volumes and databases get no snapshot
	archives := c.storesWithMethod(captureByWALPosition)
	pause, err := c.manager.cfg.WhileFrozen(ctx, instancesOf(frozen), c.writersOf(frozen), func(frozenAt time.Time) {
		var meeting sync.WaitGroup
		meeting.Go(func() { c.markWALPositions(ctx, archives) })
		for _, x := range frozen {
			x.err = x.wrapError(c.captureStore(ctx, x, frozenAt))
		}
		meeting.Wait()
	})
	for _, x := range slices.Concat(frozen, archives) {
		x.err = cmp.Or(x.err, x.wrapError(err))
	}
	for _, x := range frozen {
		x.Pause = pause
	}
	c.isLate = c.isLate || err != nil
}

func instancesOf(stores []*groupStore) (all []state.Instance) {
	for _, x := range stores {
		all = append(all, x.instance)
	}
	return all
}

// writersOf returns the sorted keys of the instances that must be frozen to capture the given volumes and databases.
func (c *localGroup) writersOf(stores []*groupStore) []string {
	writers := map[string]bool{}
	for _, x := range stores {
		keys, _ := c.manager.cfg.Writers(c.manager.cfg.Cluster.State(), x.instance)
		for _, key := range keys {
			writers[key] = true
		}
	}
	for _, x := range c.storesWithMethod(captureByStop, captureByWALPosition) { // a database server must keep running to record its WAL position
		delete(writers, x.part.Key)
	}
	return state.SortedKeys(writers)
}

// markWALPositions makes the WAL archives record their positions while all nodes are frozen.
func (c *localGroup) markWALPositions(ctx context.Context, archives []*groupStore) {
	c.waitAtBarrier(ctx, rpc.CutFrozen)
	brief, cancel := context.WithTimeout(ctx, frozenStepTimeout/2)
	defer cancel()
	for _, x := range archives {
		if err := x.position.Mark(brief); err != nil {
			c.manager.cfg.Log.Warn("cannot record the WAL archive's position for a snapshot group", "service", x.instance.Service, "err", err)
			x.method = captureSeparately
		}
	}
	c.waitAtBarrier(ctx, rpc.CutMarked)
}

func (c *localGroup) captureStore(ctx context.Context, x *groupStore, frozenAt time.Time) error {
	began := time.Now()
	limit := x.allowed.PauseLimit(x.forecast)
	err := runWithDeadline(ctx, frozenAt.Add(limit), pauseTooLongError(limit), func(ctx context.Context) (err error) {
		for try := 0; try < maxCaptureAttempts && x.finish == nil && ctx.Err() == nil; try++ {
			x.finish, err = c.manager.capturePausedData(ctx, c.manager.cfg.Cluster.State(), x.instance)
		}
		if x.finish == nil {
			return cmp.Or(err, ctx.Err())
		}
		return nil
	})
	if hasThawed := time.Since(frozenAt) >= budget.LongestPause; hasThawed {
		err = pauseTooLongError(budget.LongestPause)
	}
	c.manager.forecasts.NotePause(x.instance.CustodyKey(), x.forecast, time.Since(began), errors.As(err, new(forecast.Refusal)))
	return err
}

func (c *localGroup) finishCapture(ctx context.Context, x *groupStore) {
	if x.finish == nil {
		return
	}
	dumped, err := x.finish(ctx)
	dumped.Snapshot.Stored += x.dumped.Snapshot.Stored // both the advance (warm) copy and the final capture took disk space
	x.dumped = dumped
	x.err = cmp.Or(x.err, x.wrapError(err))
}

func (c *localGroup) addToCatalogue(ctx context.Context, x *groupStore, at time.Time) (err error) {
	s := c.manager.cfg.Cluster.State()
	r := x.instance
	var cut state.Cut
	if !c.isLate && len(c.moment.Stores) > 1 && x.method != captureByDump {
		cut = c.moment.Compact()
	}
	if x.method == captureByWALPosition {
		x.New = true
		x.Snapshot, err = x.position.Record(ctx, func(snap *state.Snapshot) {
			snap.Cut = cut
			snap.Why = x.why
			snap.Archive.Routine = !x.part.Wanted || x.part.Kind == state.SnapshotRoutine
		})
		return x.wrapError(err)
	}
	if now, ok := s.Instances.Get(r.Key); r.Rests() && (!ok || now.Obsolete) {
		return c.manager.cfg.Changing(r) // an update does not wait for an instance that is not running, so the new instance may have written to the data
	}
	snap := x.dumped.Snapshot
	snap.At = at
	snap.Why = x.why
	snap.Before = c.request.Before
	snap.Optional = snap.Before > 0 && !x.allowed.Required
	snap.Incidental = x.part.Kind != state.SnapshotRegular
	isForARestore := snap.Before > 0 && reconcile.IsBystander(s, r.CustodyKey())
	snap.Bystander = isForARestore || x.part.Kind == state.SnapshotBystander
	snap.Cut = cut
	snap.Cut.Pause = x.Pause
	if x.Left = x.dumped.Left; !x.isFlushed && x.method != captureByStop {
		x.Left = append(x.Left, "what the database has only in memory, because it could not save its data (see isonomia events)")
	}
	x.Snapshot, x.New, err = c.manager.cfg.Record(ctx, snap, false)
	return err
}

func snapshotReason(s *state.State, q rpc.CutRequest, part snapshots.CutPart) string {
	switch {
	case q.Every > 0 && part.Kind == state.SnapshotRegular:
		return snapshots.WhyScheduled(s, s.Instances.At(part.Key), time.Now())
	case part.Wanted || q.Before > 0:
		return q.Why
	}
	return "together with " + q.Service
}

func (c *localGroup) takeSeparateSnapshot(ctx context.Context, s *state.State, x *groupStore) (Taken, error) {
	if snapshots.IsArchiving(x.instance) {
		return c.manager.takeWALSnapshot(ctx, x.instance, c.request.Why)
	}
	alone := c.request
	alone.Parts = []snapshots.CutPart{x.part}
	return c.manager.Take(ctx, s, alone)
}

// emitUnrequestedStoreFailure emits an event for a failed snapshot of a volume or database that nobody requested, because no caller reports it.
func (c *localGroup) emitUnrequestedStoreFailure(ctx context.Context, x *groupStore) {
	gaveWay := errors.Is(x.err, activate.ErrBusy) || c.manager.cfg.IsChanging(x.err)
	if x.err != nil && !gaveWay && !c.isRequestedStore(x) && ctx.Err() == nil {
		c.manager.cfg.Emit("state-failed", x.instance.InstanceSpec, "this service's data is not included in the snapshot of %s: %v", c.request.Service, x.err)
	}
}
