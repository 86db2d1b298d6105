package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/olddata"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// The data that an update endangers (timelines.Endangered) are saved first, so that a rollback can restore them. Each new program waits for all of
// these snapshots. Data that stay in use are copied before anything stops, if need be while their writers are paused. Those of a replaced program
// that cannot be copied while it runs are saved when it stops; an earlier warm copy keeps that pause short. The data of a service that is stopped or
// has failed are saved at once. before_update.go has what these snapshots may cost.

// saveAhead makes the copies that the preparation of an instance waits for.
func (a *Agent) saveAhead(ctx context.Context, s *state.State, r state.Instance) error {
	g := s.UpdateUnderWay(r.System)
	if g.Kind != state.KindDeploy && g.Kind != state.KindRollback || r.ServedIn != 0 { // one that returns with its node is no upgrade
		return nil
	}
	if err := a.fetchWanted(ctx, s, r.InstanceSpec); err != nil {
		return err
	}
	onlyHoldsFiles := r.Spec.Type == types.Volume || r.Spec.Type == types.Package
	for _, component := range state.SortedKeys(timelines.SavedBy(s, g)) {
		s, own := a.cfg.Replica.State(), component == r.CustodyKey()
		store, held, saved := query.NewestInstance(s, component), s.Custody.At(component), s.UpdateUnderWay(r.System).Saved[component]
		isReplacedAnyway := held.Wanted != "" || s.Custody.At(held.Carrier).Wanted != "" // it is saved before the wanted snapshot replaces it
		snap, _ := s.SavedSnapshot(component, saved)
		isDone := snap.Before >= g.Number || saved.IsBeforeCommand || !s.IsMember(held.Node) || store.Key == "" || reconcile.IsNewData(s, store)
		if onlyHoldsFiles && !own || isReplacedAnyway || isDone || s.PolicyOf(component).NotAtUpgrade {
			continue
		}
		var err error
		switch why := timelines.WhyUnsavable(s, store); {
		case why == "":
			err = a.snapshotDataBeforeUpdate(ctx, s, r.InstanceSpec, store, func() error { return a.saveOneAhead(ctx, s, store, own, held.Node, g.Number) })
		case saved.Required:
			err = errors.New(why)
		default:
			a.warnOfSkippedSnapshot(s, r.InstanceSpec, store, errors.New(why))
		}
		if err != nil {
			return fmt.Errorf("cannot take a snapshot of %s before deploying generation %d: %w", store.Service, g.Number, withChoicesIfRequired(s, store, err))
		}
	}
	return nil
}

// askAhead has a node save a state that stays in use.
func (a *Agent) askAhead(ctx context.Context, node string, of rpc.AheadRequest) error {
	if node == a.cfg.Node {
		return a.answerAhead(ctx, of)
	}
	ctx, cancel := context.WithTimeout(ctx, warmPatience)
	defer cancel()
	_, err := rpc.AskPatiently(ctx, rpc.Ahead, a.cfg.Peers, node, of, restartPatience, a.cfg.isDown)
	return err
}

func (a *Agent) answerAhead(ctx context.Context, of rpc.AheadRequest) error {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	for _, r := range s.ServiceInstances(of.System, of.Service) {
		needsPause := r.Phase == state.Active && !r.CopiesLive() || r.Phase == state.Sleeping
		if r.Node == a.cfg.Node && r.Container == of.Container && r.Managed && !r.Obsolete && needsPause {
			return a.cutAhead(ctx, r, of.Generation)
		}
	}
	return a.takeAhead(ctx, of, "")
}

// cutAhead takes a snapshot of data that stay in use, while their writers are paused. What is itself replaced or moved is saved by that.
func (a *Agent) cutAhead(ctx context.Context, r state.Instance, generation uint64) error {
	defer a.ahead.Lock(r.System)() // another cut may take r along
	s := a.cfg.Replica.State()
	if _, taken := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return x.Before >= generation }); taken {
		return nil
	}
	if err := a.Groups.RefusalBefore(r, generation); err != nil {
		return err
	}
	q := rpc.CutRequest{System: r.System, Service: r.Service, Why: reconcile.WhyAhead(s, r.CustodyKey(), generation), Before: generation}
	q.Parts = snapshots.AheadCut(s, r, time.Now())
	_, err := a.Groups.Take(ctx, s, q)
	if errors.Is(err, activate.ErrBusy) { // it has no data yet
		return nil
	}
	return err
}

// fetchWanted fetches the snapshot that r's data are to be rolled back to, before anything stops. It fails if there is no room.
func (a *Agent) fetchWanted(ctx context.Context, s *state.State, r state.InstanceSpec) error {
	wanted := s.Custody.At(r.CustodyKey()).Wanted
	if !r.Managed || wanted == "" {
		return nil
	}
	snap, ok := s.SnapshotByID(r.CustodyKey(), wanted)
	if !ok {
		return fmt.Errorf("the snapshot to restore for %s is not in the cluster's list of snapshots", r.Service)
	}
	if err := a.cfg.States.Reach(ctx, s, snap); err != nil {
		return fmt.Errorf("fetch snapshot %d of %s: %w", snap.Generation, r.Service, err)
	}
	if err := a.prepareSnapshotLoad(ctx, s, r, snap); disk.IsFull(err) {
		return fmt.Errorf("there is not enough disk space on %s for snapshot %d of %s: %w", a.cfg.Name, snap.Generation, r.Service, err)
	} else if err != nil {
		return fmt.Errorf("snapshot %d of %s: %w", snap.Generation, r.Service, err)
	}
	if snapshots.NeedsSecondHolder(s, r.CustodyKey()) {
		a.awaitSecondHolder(ctx, r, snap.Key())
	}
	return ctx.Err()
}

// awaitSecondHolder waits for another node to have the source of a restore, if one is to get it. Without that copy, the death of
// this node would leave neither the old data nor the new ones.
func (a *Agent) awaitSecondHolder(ctx context.Context, r state.InstanceSpec, source string) {
	const silently, every = 2 * keepEvery, 50 * time.Millisecond
	isSafe := func() bool {
		s := a.cfg.Replica.State()
		snap, kept := s.Snapshots.Get(source)
		isOther := func(id string) bool { return id != a.cfg.Node }
		return !kept || state.HeldByOther(s, snap, a.cfg.Node) || !slices.ContainsFunc(plan.TrustIn(parsed.Model, s).WantedHolders(snap), isOther)
	}
	if !wait.Retry(ctx, silently, every, isSafe) && ctx.Err() == nil {
		a.cfg.emit(api.EventReplica, r, "the restore waits up to %v for another node to get a copy of the snapshot", warmPatience)
		wait.Retry(ctx, warmPatience, 10*every, isSafe)
	}
}

// saveOneAhead saves the state of r, which is on the node at. own says that r is the instance being prepared. If that instance moves,
// nothing is saved here, because the move takes a final snapshot.
func (a *Agent) saveOneAhead(ctx context.Context, s *state.State, r state.InstanceSpec, own bool, at string, generation uint64) error {
	of := rpc.AheadRequest{System: r.System, Service: r.Service, Container: r.Container, Generation: generation}
	switch {
	case !own:
		return a.askAhead(ctx, at, of)
	case at != a.cfg.Node || mustMoveOntoOrOffMirror(s, r):
		return nil
	case r.CopiesLive():
		return a.takeAhead(ctx, of, r.Key)
	}
	if old, ok := reconcile.ActiveOn(s, a.cfg.Node, r.System, r.Service, r.Container); ok {
		if err := a.Groups.WarmBeforeStop(ctx, s, old, generation); err != nil {
			a.cfg.Log.Info("cannot copy a service's data in advance of its update", "service", r.Service, "err", err) // the pause is longer, or the stop takes no snapshot
		}
		return nil
	}
	return a.takeAhead(ctx, of, r.Key)
}

// restartPatience is how long a preparation waits for a node, or a database server, that may only be restarting. Without
// it, the three attempts of a preparation would be over in three seconds, and the deployment would be rolled back.
const restartPatience = 20 * time.Second

func (c Config) isDown(node string) bool { return c.Replica.State().Nodes.At(node).Down }

// HandleAhead answers another node's request for a snapshot ahead of an upgrade.
func (a *Agent) HandleAhead(ctx context.Context, body []byte) ([]byte, error) {
	var of rpc.AheadRequest
	if err := json.Unmarshal(body, &of); err != nil {
		return nil, fmt.Errorf("decode the request: %w", err)
	}
	return nil, a.answerAhead(ctx, of)
}

// takeAhead takes the snapshot, unless another instance has asked for it already. prepared is as for reconcile.Unsaved.
func (a *Agent) takeAhead(ctx context.Context, of rpc.AheadRequest, prepared string) error {
	key := state.CustodyKey(of.System, of.Service, of.Container)
	defer a.ahead.Lock(key)()
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	if newest, ok := s.NewestSnapshot(key, nil); ok && newest.Before >= of.Generation {
		return nil
	}
	var d data.Dumped
	if r, ok := reconcile.ActiveOn(s, a.cfg.Node, of.System, of.Service, of.Container); !ok {
		d, err = a.dumpUnsaved(ctx, s, of, prepared)
	} else if types.Of(r.Spec.Type).Archives {
		return a.archiveWALBeforeDeploy(ctx, s, r, of.Generation)
	} else if r.CopiesLive() {
		err = a.Groups.WithinAllowance(ctx, s, r, of.Generation, func(ctx context.Context) (err error) {
			d, err = a.instances.dumpActive(ctx, s, r)
			return err
		})
	}
	if olddata.IsDamage(err) && reconcile.IsRestoring(s, of.System) { // else two damaged states of one program would block each other's restore
		a.cfg.emit("state-failed", state.InstanceSpec{System: of.System, Service: of.Service, Node: a.cfg.Node}, "no snapshot could be taken before deploying generation %d: %v", of.Generation, err)
		return nil
	}
	if err != nil || d.Snapshot.ID == "" {
		return err
	}
	d.Snapshot.Why, d.Snapshot.Before = reconcile.WhyAhead(s, key, of.Generation)+d.Damage, of.Generation
	d.Snapshot.Bystander = reconcile.IsBystander(s, key)
	d.Snapshot.Optional = !d.Snapshot.Stray && !state.RequiresSnapshot(s, state.InstanceSpec{System: of.System, Service: of.Service, Container: of.Container, Node: a.cfg.Node})
	_, _, err = a.Catalogue.Add(ctx, d.Snapshot, d.Snapshot.Stray)
	return err
}

// dumpActive puts a consistent copy of a running instance's state into the store.
func (i *instances) dumpActive(ctx context.Context, s *state.State, r state.Instance) (d data.Dumped, err error) {
	wait.Retry(ctx, restartPatience, 50*time.Millisecond, func() bool { return i.own.runs(r.Key) }) // its repair waits for its server
	err = i.patiently(ctx, s, r, func() (err error) { d, err = i.dump(ctx, s, r, data.Running); return err })
	if m := i.modules.of(r.Spec.Type); err != nil && m != nil { // its server may have died since the last poll
		m.changed()
		i.wake()
	}
	if err == nil && d.Live {
		err = errors.New("the service's data changed while it was being copied")
	}
	return d, err
}

// dumpUnsaved puts the state of a stopped or failed service into the store, if reconcile.Unsaved says so. It first waits for a stop to end.
func (a *Agent) dumpUnsaved(ctx context.Context, s *state.State, of rpc.AheadRequest, prepared string) (d data.Dumped, err error) {
	for ; err == nil; s, err = a.cfg.Replica.Wait(ctx, s.Index+1) {
		switch r, ok := reconcile.Unsaved(s, a.cfg.Node, of.System, of.Service, of.Container, prepared); {
		case !ok:
			return d, nil
		case r.Phase != state.Stopping:
			err = a.Groups.WithinAllowance(ctx, s, r, of.Generation, func(ctx context.Context) (err error) {
				d, err = a.instances.snapshotStoppedData(ctx, s, r)
				return err
			})
			return d, err
		}
	}
	return d, err
}
