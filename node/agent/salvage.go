package agent

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/data/olddata"
)

// retrySalvage is the longest pause after an old copy could not be saved.
const retrySalvage = time.Hour

// saveOldCopies saves the files that take-overs have left here, as soon as this node is back.
func (a *Agent) saveOldCopies(ctx context.Context) {
	saved := map[string]uint64{} // by component, the epoch of its custody then: nothing in State ends the turn of lost data
	for pause := keepEvery; ctx.Err() == nil; {
		wait.For(ctx, pause)
		s := a.cfg.Replica.State()
		failed := false
		for _, component := range withLosses(s) {
			epoch := s.Custody.At(component).Epoch
			isDone := s.IsLost(component) && saved[component] == epoch
			system, service, _ := state.SplitCustodyKey(component)
			if isDone || !reconcile.SavesAtOnce(s, component, a.cfg.Node) || a.Replication.HidesWrites(s, system) {
				continue
			}
			err := a.saveOldCopy(ctx, component)
			if err == nil {
				saved[component] = epoch
			} else if ctx.Err() == nil {
				failed = true
				a.cfg.emit("state-failed", state.InstanceSpec{System: system, Service: service}, "%v", a.oldCopyError(err))
			}
		}
		pause = min(2*pause, retrySalvage)
		if !failed {
			pause = keepEvery
		}
	}
}

func withLosses(s *state.State) []string {
	components := map[string]bool{}
	for _, loss := range s.Losses.Refs("") {
		components[loss.Component] = true
	}
	for component, held := range s.Custody.Refs("") {
		if held.LostWith != "" {
			components[component] = true
		}
	}
	return state.SortedKeys(components)
}

func (a *Agent) saveOldCopy(ctx context.Context, component string) error {
	g := a.Garbage
	defer g.deleting.Lock(component)()
	defer a.instances.replication.Exclude(component)()
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil || !reconcile.SavesAtOnce(s, component, a.cfg.Node) {
		return err
	}
	system, _, _ := state.SplitCustodyKey(component)
	if err := a.instances.markMirrored(s, system); err != nil {
		return err
	}
	copies, err := g.marked(ctx)
	if err != nil {
		return err
	}
	copies = slices.DeleteFunc(copies, func(t data.Target) bool { return t.Spec.CustodyKey() != component })
	if len(copies) == 0 {
		return g.settleLoss(ctx, s, component, "")
	}
	wasInUse := func(t data.Target) bool { return !t.Stage.Receipt().Continued } // of two, the other has moved onto the mirror or off it
	t := copies[max(slices.IndexFunc(copies, wasInUse), 0)]
	t.Instance.Managed = true                              // a mark lacks it
	if err := t.Module.Stop(ctx, t.Instance); err != nil { // after a power cut it is not stopped
		return err
	}
	d, err := a.cfg.oldData().Save(ctx, s, t, olddata.InBackground)
	if err == nil && d.Snapshot.ID == "" {
		return g.settleLoss(ctx, s, component, "")
	}
	if err != nil {
		return err
	}
	if err := g.addStray(ctx, s, t, d, "the copy that was left on "+a.cfg.Name); err != nil {
		return err
	}
	a.putReceipt(state.Instance{InstanceSpec: t.Spec}, reconcile.StrayReceipt(t.Spec, d.Snapshot.ID))
	return nil
}

// marked returns the states that this node's modules know, whether they are in use or not. Those in a carrier go with that.
func (g *Garbage) marked(ctx context.Context) (all []data.Target, err error) {
	for _, m := range g.instances.modules {
		module, isStateful := m.Module.(activate.Stateful)
		if !isStateful {
			continue
		}
		marks, err := module.Garbage(ctx)
		if err != nil {
			return nil, err
		}
		if lister, lists := m.Module.(activate.Lister); lists {
			active, err := lister.Activated()
			if err != nil {
				return nil, err
			}
			marks = append(marks, active...)
		}
		for _, in := range marks {
			if r, ok := g.ownerOf(in); ok && !in.Carried && !g.instances.isOutOfReach(r) {
				all = append(all, g.instances.targetIn(module, r, in))
			}
		}
	}
	return all, nil
}

// Components returns those of a system of which this node has files. The value says that they have no write of their own.
func (g *Garbage) Components(ctx context.Context, system string) (map[string]bool, error) {
	s := g.cfg.Replica.State()
	copies, err := g.marked(ctx)
	covered := map[string]bool{}
	for _, t := range copies {
		if t.Spec.System == system {
			isReplica, newest := replicaIn(s, t)
			covered[t.Spec.CustodyKey()] = isReplica && !newest || t.Stage.Receipt().Covers(s, t.Spec)
		}
	}
	return covered, err
}

// settleLoss tells State which snapshot has this node's files, if a take-over has left them here.
func (g *Garbage) settleLoss(ctx context.Context, s *state.State, component, snapshot string) error {
	loss, awaited := s.AwaitedLoss(component, g.cfg.Node)
	if !awaited {
		return nil
	}
	res, err := g.cfg.Replica.Propose(ctx, state.SettleLoss{Key: loss.Key(), Node: g.cfg.Node, Snapshot: snapshot})
	if err != nil {
		return err
	}
	awaitIndex(ctx, g.cfg.Replica, res[0].Index)
	return res[0].Err()
}

// Salvage compares a stray snapshot with its base and with the files of r, and brings back the missing ones below paths.
func (a *Agent) Salvage(ctx context.Context, r state.Instance, base, stray state.Snapshot, paths []string) (api.Salvage, error) {
	s, done, err := a.hold(ctx, r)
	if err != nil {
		return api.Salvage{}, err
	}
	defer done()
	hasPlainFiles := slices.Contains([]string{types.Volume, types.Fileset, types.Process}, r.Spec.Type)
	if !hasPlainFiles || len(a.instances.databasesIn(s, r.InstanceSpec)) > 0 {
		return api.Salvage{Whole: true}, nil
	}
	t, err := a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, r.Claim))
	if err != nil {
		return api.Salvage{}, err
	}
	if base.ID == "" || base.Kind().IsStray() { // a mirror goes on without any snapshot
		defer a.cfg.States.Hold()()
		present, err := a.cfg.States.Dump(ctx, s, t, data.Running)
		if err != nil {
			return api.Salvage{}, err
		}
		base = present.Snapshot
	}
	files, err := a.cfg.States.Salvage(ctx, s, t, base, stray, paths)
	return api.Salvage{Files: files}, err
}
