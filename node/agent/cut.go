package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/internal/data/wal"
)

// This file is one node's part in a cut. It copies its stores while they are in use, pauses all their writers once for the
// remaining changes, and stores those afterwards. A store that fails costs the others nothing.

// cutMethod is how a store gets the data of the moment.
type cutMethod int

const (
	byFreeze  cutMethod = iota
	byStop              // of its own program
	byArchive           // which records a position
	byDump              // which was consistent without a pause, at a moment of its own
	byOwnCut            // afterwards, if it is wanted
)

// captureTries allows for a process outside the cluster that writes too.
const captureTries = 3

// staysWarm is how long a warm copy keeps the pause short.
const staysWarm = 10 * time.Second

// cutStore is one store on its way through a cut.
type cutStore struct {
	cutOutcome
	part     plan.CutPart
	why      string
	instance state.Instance
	method   cutMethod
	dumped   data.Dumped
	allowed  budget.Allowance
	forecast budget.Forecast // of its share in the pause
	foreseen time.Time       // when that was made
	position *wal.Position
	finish   func(context.Context) (data.Dumped, error)
}

// nodeCut is a cut on one of its nodes.
type nodeCut struct {
	agent   *Agent
	request rpc.CutRequest
	meeting meeting
	stores  []*cutStore // sorted by key
	moment  state.Cut
	isLate  bool // the other nodes have gone on
	release []func()
	// room fails if the disk cannot spare what nobody has asked for.
	room func() error
}

func (a *Agent) cutHere(ctx context.Context, s *state.State, q rpc.CutRequest, meet meeting) cutOutcomes {
	c := &nodeCut{agent: a, request: q, meeting: meet}
	all := cutOutcomes{}
	for _, part := range q.Parts {
		switch r, exists := s.Instances.Get(part.Key); {
		case !exists:
			r.Service = q.Service
			all[part.Key] = cutOutcome{err: a.changing(r)}
		case r.Node == a.cfg.Node:
			why := whyCut(s, q, part)
			c.stores = append(c.stores, &cutStore{part: part, instance: r, why: why, allowed: allowanceIn(s, q, r, why)})
		}
	}
	slices.SortFunc(c.stores, func(x, y *cutStore) int { return cmp.Compare(x.part.Key, y.part.Key) })
	c.room = sync.OnceValue(func() error { return a.roomForSecondCopy(ctx, s, c.stores[0].instance) })
	c.run(ctx)
	for _, x := range c.stores {
		if x.method == byOwnCut && x.part.Wanted && x.err == nil {
			x.Taken, x.err = c.takeAlone(ctx, s, x)
		}
		if q.Before > 0 {
			a.noteRefusal(s, x.instance, q.Before, x.err)
		}
		c.tellFailure(ctx, x)
		all[x.part.Key] = x.cutOutcome
	}
	return all
}

func (c *nodeCut) run(ctx context.Context) {
	defer func() {
		for _, release := range slices.Backward(c.release) {
			release()
		}
	}()
	// Of several stores none is held while the others are copied, which may take hours.
	if c.isOfOneStore() {
		c.each(ctx, c.hold)
		c.each(ctx, c.warm)
	} else {
		c.each(ctx, c.warmUnheld)
	}
	if c.hasLostItsCause() {
		return
	}
	c.meet(ctx, rpc.CutWarm)
	if !c.isOfOneStore() {
		c.each(ctx, c.hold)
		c.each(ctx, c.rewarm)
	}
	c.limitPause(ctx)
	if c.hasLostItsCause() {
		return
	}
	c.flushMirror()
	c.whileStopped(ctx, c.by(byStop), c.pause)
	at := time.Now().UTC()
	for _, x := range c.stores {
		c.store(ctx, x)
	}
	c.each(ctx, func(ctx context.Context, x *cutStore) error { return c.record(ctx, x, at) })
}

func (c *nodeCut) isOfOneStore() bool { return len(c.request.Parts) == 1 }

// hasLostItsCause reports whether the stores here were only taken along, by a store that has failed or a node that has gone on.
// Otherwise each retry of that one would pause them.
func (c *nodeCut) hasLostItsCause() bool {
	hasFailed := func(x *cutStore) bool {
		isNotRetried := c.request.Before > 0 && !x.allowed.Required && isOverBudget(x.err)
		return c.isCause(x) && x.err != nil && !isNotRetried
	}
	isWanted := func(x *cutStore) bool { return x.part.Wanted }
	isLeftBehind := c.isLate && !slices.ContainsFunc(c.stores, isWanted)
	return !c.request.ForAll && (isLeftBehind || slices.ContainsFunc(c.stores, hasFailed))
}

func (c *nodeCut) isCause(x *cutStore) bool { return x.part.Key == c.request.Parts[0].Key }

// each takes a step for the stores that are still in the cut.
func (c *nodeCut) each(ctx context.Context, step func(context.Context, *cutStore) error) {
	for _, x := range c.stores {
		if x.err == nil && x.method != byOwnCut {
			x.err = step(ctx, x)
		}
	}
}

func (c *nodeCut) by(methods ...cutMethod) []*cutStore {
	return slices.DeleteFunc(slices.Clone(c.stores), func(x *cutStore) bool { return x.err != nil || !slices.Contains(methods, x.method) })
}

func (x *cutStore) failure(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("snapshot of %s: %w", x.instance.Service, err)
}

// meet waits for the other nodes. Without them this one goes on alone.
func (c *nodeCut) meet(ctx context.Context, step rpc.CutStep) {
	if c.isLate {
		return
	}
	var apart []string
	if step == rpc.CutWarm {
		for _, x := range c.stores {
			if hasNoDataYet := errors.Is(x.err, activate.ErrBusy); hasNoDataYet || x.method == byDump || x.method == byOwnCut {
				apart = append(apart, x.instance.Service)
			}
		}
	}
	if patience := patienceAt(step); patience > 0 { // the lead may die while programs wait
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, patience+time.Second)
		defer cancel()
	}
	var err error
	if c.moment, err = c.meeting(ctx, step, apart); err != nil {
		c.agent.cfg.Log.Warn("continuing a snapshot group without the other nodes that take part in it", "service", c.request.Service, "err", err)
		c.isLate = true
	}
}

// warm chooses the method, and copies what it can before the pause.
func (c *nodeCut) warm(ctx context.Context, x *cutStore) error {
	s := c.agent.cfg.Replica.State()
	r := x.instance
	hasOnlyDefaults := s.PolicyOf(r.CustodyKey()).Copies == 1 && plan.AskedInterval(s, r.System, r.Service) == 0
	isExtra := hasOnlyDefaults && x.part.Kind == state.SnapshotBystander
	if isUnasked := x.why == plan.WhySecondCopy || isExtra; isUnasked && !c.isCause(x) {
		if err := c.room(); err != nil {
			return err
		}
	}
	return c.withinAllowance(ctx, s, x, func(ctx context.Context) error { return c.copyInUse(ctx, s, x) })
}

func (c *nodeCut) copyInUse(ctx context.Context, s *state.State, x *cutStore) (err error) {
	r := x.instance
	if x.method = c.methodFor(ctx, s, x); x.method == byArchive || x.method == byOwnCut {
		return nil
	}
	if r.Phase == state.Active {
		x.dumped, x.forecast, err = c.agent.warmCopy(ctx, s, r, c.isOfOneStore())
		x.foreseen = time.Now()
	} else { // its callers wait
		x.dumped, err = c.agent.instances.dump(ctx, s, r, data.Ended)
	}
	if err != nil {
		if now := c.agent.cfg.Replica.State().Instances.At(r.Key); now.Phase != r.Phase || now.Obsolete {
			return c.agent.changing(r)
		}
		return x.failure(err)
	}
	isComplete := c.isOfOneStore() && isLargeAndUnchanged(x.dumped)
	if needsPause := r.Phase == state.Active && (x.dumped.Live || r.Spec.Type == types.Volume); !needsPause || isComplete {
		x.method = byDump
	}
	if x.method == byFreeze {
		return x.failure(forecast.Judge(x.allowed, x.forecast))
	}
	return nil
}

// warmUnheld keeps out of another cut, whose pause it would lengthen.
func (c *nodeCut) warmUnheld(ctx context.Context, x *cutStore) error {
	defer c.agent.schedule.cutting.Lock(x.part.Key)()
	return c.warm(ctx, x)
}

// rewarm renews a warm copy that has waited long for the other stores, or that another cut has used up.
func (c *nodeCut) rewarm(ctx context.Context, x *cutStore) (err error) {
	s := c.agent.cfg.Replica.State()
	warm := x.dumped.Snapshot
	newest, _ := s.NewestSnapshot(x.instance.CustodyKey(), nil)
	isFresh := time.Since(warm.At) < staysWarm && !newest.At.After(warm.At)
	if !x.dumped.Live || isFresh {
		return nil
	}
	c.agent.instances.flushDatabases(ctx, s, x.instance.InstanceSpec) // else its last save must do
	x.dumped, err = c.agent.instances.dump(ctx, s, x.instance, data.Running)
	x.dumped.Snapshot.Stored += warm.Stored
	return x.failure(err)
}

func (c *nodeCut) methodFor(ctx context.Context, s *state.State, x *cutStore) cutMethod {
	r := x.instance
	if plan.IsArchiving(r) {
		return byArchive
	}
	_, freezes := c.agent.FrozenForSnapshot(s, r)
	if flushed := c.agent.instances.flushDatabases(ctx, s, r.InstanceSpec); !flushed && r.Spec.Type != types.Volume { // then only a stop saves their data
		freezes = s.Policy(r.System, r.Service).Freeze
	}
	isForAnUpgrade := c.request.Before > 0 // of another service, which stops no program
	isImageAlong := r.Spec.Launch.Image && !x.part.Wanted
	switch {
	case freezes || isForAnUpgrade || isImageAlong || reconcile.StaysDown(r.InstanceSpec, c.agent.own.process(r.Key)): // a stop would forget its exit
		return byFreeze
	case c.isOfOneStore():
		return byStop
	case x.part.Wanted && len(s.UsersOf(r.InstanceSpec)) == 0: // a user that is stopped too might start before it
		return byStop
	}
	return byOwnCut
}

// hold keeps the agent loop and other cuts away from a store.
func (c *nodeCut) hold(ctx context.Context, x *cutStore) error {
	if x.method == byArchive {
		brief, cancel := context.WithTimeout(ctx, archivePatience)
		defer cancel()
		var isOpen bool
		if x.position, isOpen = c.agent.schedule.archives.Reserve(brief, x.instance); isOpen {
			c.release = append(c.release, x.position.Release)
		} else {
			x.method = byOwnCut
		}
		return nil
	}
	c.release = append(c.release, c.agent.schedule.cutting.Lock(x.part.Key))
	_, done, err := c.agent.hold(ctx, x.instance)
	if err == nil {
		c.release = append(c.release, done)
	}
	return err
}

// flushMirror writes what has gathered during the warm copies. A clone would wait for it in the pause.
func (c *nodeCut) flushMirror() {
	i := c.agent.instances
	onMirror := func(x *cutStore) bool { return x.instance.OnMirror() && !i.isOutOfReach(x.instance.InstanceSpec) }
	if slices.ContainsFunc(c.by(byFreeze, byStop), onMirror) {
		_ = statedir.SyncFileSystem(i.dir.mirrored(c.request.System, "")) // the capture meets that error too
	}
}

// whileStopped runs f once, while the programs of some stores are stopped.
func (c *nodeCut) whileStopped(ctx context.Context, stores []*cutStore, f func(context.Context)) {
	if len(stores) == 0 {
		f(ctx)
		return
	}
	x := stores[0]
	hasStopped := false
	pause, err := c.agent.whileStopped(ctx, x.instance, func(ctx context.Context) error {
		hasStopped = true
		c.whileStopped(ctx, stores[1:], f)
		var failed error
		x.finish, failed = c.dumpStopped(ctx, x)
		return failed
	})
	x.Pause = pause
	x.err = x.failure(err)
	if !hasStopped {
		c.whileStopped(ctx, stores[1:], f)
	}
}

func (c *nodeCut) dumpStopped(ctx context.Context, x *cutStore) (func(context.Context) (data.Dumped, error), error) {
	if r := x.instance; r.OnMirror() { // its large files are cloned, and read once it runs again
		defer c.agent.instances.oneOffs.exclude(r.System, r.Service)()
		return c.agent.instances.capture(ctx, c.agent.cfg.Replica.State(), r)
	}
	dumped, err := c.agent.instances.dump(ctx, c.agent.cfg.Replica.State(), x.instance, data.Ended)
	return func(context.Context) (data.Dumped, error) { return dumped, nil }, err
}

// pause freezes the writers for the moment.
func (c *nodeCut) pause(ctx context.Context) {
	c.meet(ctx, rpc.CutHeld)
	frozen := c.by(byFreeze)
	slices.SortStableFunc(frozen, shortestFirst) // if the time runs out, the largest go without
	archives := c.by(byArchive)
	pause, err := c.agent.whileFrozen(ctx, instancesOf(frozen), c.writersOf(frozen), func(frozenAt time.Time) {
		var meeting sync.WaitGroup
		meeting.Go(func() { c.markMoment(ctx, archives) })
		for _, x := range frozen {
			x.err = x.failure(c.capture(ctx, x, frozenAt))
		}
		meeting.Wait()
	})
	for _, x := range slices.Concat(frozen, archives) {
		x.err = cmp.Or(x.err, x.failure(err))
	}
	for _, x := range frozen {
		x.Pause = pause
	}
	c.isLate = c.isLate || err != nil
}

func instancesOf(stores []*cutStore) (all []state.Instance) {
	for _, x := range stores {
		all = append(all, x.instance)
	}
	return all
}

// writersOf returns the sorted keys of the instances to freeze for some stores.
func (c *nodeCut) writersOf(stores []*cutStore) []string {
	writers := map[string]bool{}
	for _, x := range stores {
		keys, _ := c.agent.FrozenForSnapshot(c.agent.cfg.Replica.State(), x.instance)
		for _, key := range keys {
			writers[key] = true
		}
	}
	for _, x := range c.by(byStop, byArchive) { // a server must answer for its archive
		delete(writers, x.part.Key)
	}
	return state.SortedKeys(writers)
}

// markMoment has the archives record their positions while all nodes are frozen.
func (c *nodeCut) markMoment(ctx context.Context, archives []*cutStore) {
	c.meet(ctx, rpc.CutFrozen)
	brief, cancel := context.WithTimeout(ctx, frozenPatience/2)
	defer cancel()
	for _, x := range archives {
		if err := x.position.Mark(brief); err != nil {
			c.agent.cfg.Log.Warn("cannot record the WAL archive's position for a snapshot group", "service", x.instance.Service, "err", err)
			x.method = byOwnCut
		}
	}
	c.meet(ctx, rpc.CutMarked)
}

func (c *nodeCut) capture(ctx context.Context, x *cutStore, frozenAt time.Time) error {
	began := time.Now()
	limit := x.allowed.PauseLimit(x.forecast)
	err := brokenOffAt(ctx, frozenAt.Add(limit), pauseTooLong(limit), func(ctx context.Context) (err error) {
		for try := 0; try < captureTries && x.finish == nil && ctx.Err() == nil; try++ {
			x.finish, err = c.agent.instances.capture(ctx, c.agent.cfg.Replica.State(), x.instance)
		}
		if x.finish == nil {
			return cmp.Or(err, ctx.Err())
		}
		return nil
	})
	if hasThawed := time.Since(frozenAt) >= stillFor; hasThawed {
		err = pauseTooLong(stillFor)
	}
	c.agent.forecasts.NotePause(x.instance.CustodyKey(), x.forecast, time.Since(began), errors.As(err, new(forecast.Refusal)))
	return err
}

// store completes what the pause has captured.
func (c *nodeCut) store(ctx context.Context, x *cutStore) {
	if x.finish == nil {
		return
	}
	dumped, err := x.finish(ctx)
	dumped.Snapshot.Stored += x.dumped.Snapshot.Stored // the store grew by both
	x.dumped = dumped
	x.err = cmp.Or(x.err, x.failure(err))
}

// record adds a store's snapshot to the catalogue.
func (c *nodeCut) record(ctx context.Context, x *cutStore, at time.Time) (err error) {
	s := c.agent.cfg.Replica.State()
	r := x.instance
	var cut state.Cut
	if !c.isLate && len(c.moment.Stores) > 1 && x.method != byDump {
		cut = c.moment
	}
	if x.method == byArchive {
		x.New = true
		x.Snapshot, err = x.position.Record(ctx, func(snap *state.Snapshot) {
			snap.Cut = cut
			snap.Why = x.why
			snap.Archive.Routine = !x.part.Wanted
		})
		return x.failure(err)
	}
	if now, ok := s.Instances.Get(r.Key); r.Rests() && (!ok || now.Obsolete) {
		return c.agent.changing(r) // a successor does not wait for an instance that rests, and may have written
	}
	snap := x.dumped.Snapshot
	snap.At = at
	snap.Why = x.why
	snap.Before = c.request.Before
	snap.Optional = snap.Before > 0 && !x.allowed.Required
	snap.Incidental = x.part.Kind != state.SnapshotRegular
	isForARestore := snap.Before > 0 && reconcile.IsBystander(s, r.CustodyKey())
	snap.Bystander = isForARestore || x.part.Kind == state.SnapshotBystander
	if s.Version >= state.ApplicationVersion {
		snap.Cut = cut
		snap.Cut.Pause = x.Pause
	}
	x.Left = x.dumped.Left
	x.Snapshot, x.New, err = c.agent.Catalogue.Add(ctx, snap, false)
	return err
}

func whyCut(s *state.State, q rpc.CutRequest, part plan.CutPart) string {
	switch {
	case q.Every > 0 && part.Kind == state.SnapshotRegular:
		return plan.WhyScheduled(s, s.Instances.At(part.Key), time.Now())
	case part.Wanted || q.Before > 0:
		return q.Why
	}
	return "together with " + q.Service
}

func (c *nodeCut) takeAlone(ctx context.Context, s *state.State, x *cutStore) (Taken, error) {
	if plan.IsArchiving(x.instance) {
		return c.agent.snapshotArchive(ctx, x.instance, c.request.Why)
	}
	alone := c.request
	alone.Parts = []plan.CutPart{x.part}
	return c.agent.cutOne(ctx, s, alone)
}

// tellFailure emits the failure of a store that was taken along, which no caller reports.
func (c *nodeCut) tellFailure(ctx context.Context, x *cutStore) {
	gaveWay := errors.Is(x.err, activate.ErrBusy) || errors.As(x.err, new(ChangingError))
	if x.err != nil && !gaveWay && !c.isCause(x) && ctx.Err() == nil {
		c.agent.cfg.emit("state-failed", x.instance.InstanceSpec, "this service's data is not included in the snapshot of %s: %v", c.request.Service, x.err)
	}
}
