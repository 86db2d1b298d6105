package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/internal/data/olddata"
)

// A node may have written after the last snapshot that left it. So its old copy becomes a stray snapshot before it is replaced or deleted.

const (
	beforeDeletion    = "before a stale copy was deleted"
	beforeReplacement = "before a stale copy was replaced"
)

// giveUpOldCopy saves the stopped copy whose place snapshot by is about to take. After an error, the copy must stay.
func (a *Agent) giveUpOldCopy(ctx context.Context, s *state.State, r state.Instance, by state.Snapshot) error {
	defer a.Garbage.deleting.Lock(r.CustodyKey())()
	t, err := a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, r.Claim))
	if err != nil {
		return err
	}
	if err := a.instances.stopFormer(ctx, t); err != nil {
		return a.oldCopyError(err)
	}
	if mayHaveOwnWrites(s, t) {
		d, err := a.dumpOldCopy(ctx, s, r, t, by)
		if err == nil && d.Snapshot.ID != "" {
			err = a.Garbage.addStray(ctx, s, t, d, beforeReplacement)
		}
		if err != nil {
			return a.oldCopyError(err)
		}
	}
	a.putReceipt(r, reconcile.MoveReceipt(s, r.InstanceSpec, by.ID)) // so that what a failed load or start leaves is no stray
	return nil
}

// stopFormer stops the instance that used a copy last, if a power cut has left it marked as active. Until then the copy counts as live.
func (i *instances) stopFormer(ctx context.Context, t data.Target) error {
	module, lists := t.Module.(activate.Lister)
	if !lists || t.Spec.IsReplicable() {
		return nil
	}
	active, err := module.Activated()
	if former, found := markOf(t, active); found {
		former.Spec = t.Instance.Spec // a mark has neither
		former.Managed = true
		return i.stop(ctx, former)
	}
	return err
}

// markOf finds a target's copy among a module's marks. Those of a copy in a carrier tell nothing: it changes with its server.
func markOf(t data.Target, marks []activate.Instance) (activate.Instance, bool) {
	for _, in := range marks {
		samePlace := in.StateDir == t.Instance.StateDir && in.Container == t.Instance.Container
		if samePlace && !in.Carried && !t.Instance.Carried {
			return in, true
		}
	}
	return activate.Instance{}, false
}

// mayHaveOwnWrites reports whether a copy may have acknowledged writes that nothing within reach has.
func mayHaveOwnWrites(s *state.State, t data.Target) bool {
	takingOver := s.Custody.At(t.Spec.CustodyKey()).TakingOver()
	isReplica, newest := replicaIn(s, t)
	switch {
	case isReplica:
		return newest && (takingOver || reconcile.RestoresUnsaved(s, t.Spec.CustodyKey()))
	case t.Spec.Replicates && takingOver: // a promoted server commits before it is reported active
		return true
	}
	return !t.Stage.Receipt().Covers(s, t.Spec)
}

// dumpOldCopy returns no snapshot if there is no copy, or if its server has set it aside as damaged.
func (a *Agent) dumpOldCopy(ctx context.Context, s *state.State, r state.Instance, t data.Target, by state.Snapshot) (data.Dumped, error) {
	if !r.Replicates {
		d, _, err := a.instances.dumpReplaced(ctx, s, r, by, false)
		return d, err
	}
	if there, err := a.instances.member(r.InstanceSpec).HasData(); err != nil || !there {
		return data.Dumped{}, err
	}
	return a.cfg.oldData().Save(ctx, s, t, olddata.Awaited)
}

// saveOldCopyAhead does the work of giveUpOldCopy while the service still runs on another node. It fails only for lack of room,
// and leaves all other trouble to that: the copy's server may not run yet.
func (a *Agent) saveOldCopyAhead(ctx context.Context, s *state.State, r state.Instance) error {
	t, err := a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, r.Claim))
	if err != nil || !mayHaveOwnWrites(s, t) || !isAtRest(ctx, t) {
		return nil
	}
	d, err := a.cfg.oldData().Save(ctx, s, t, olddata.InBackground)
	if err == nil {
		err = a.Garbage.addStray(ctx, s, t, d, beforeReplacement)
	}
	switch {
	case err == nil && d.Snapshot.ID == "":
	case err == nil:
		a.putReceipt(r, reconcile.StrayReceipt(r.InstanceSpec, d.Snapshot.ID))
	case disk.IsFull(err) || isStrayLimit(err):
		return stays{a.oldCopyError(err)}
	default:
		a.cfg.Log.Info("cannot save a service's old data in advance", "service", r.Service, "err", err)
	}
	return nil
}

// isAtRest reports whether a module has a copy that nothing writes to.
func isAtRest(ctx context.Context, t data.Target) bool {
	marks, err := t.Module.Garbage(ctx)
	_, found := markOf(t, marks)
	return err == nil && found
}

func isStrayLimit(err error) bool {
	refused := new(state.ResultError)
	return errors.As(err, &refused) && refused.Result.Code == state.ErrLimit
}

func (a *Agent) oldCopyError(err error) error {
	return fmt.Errorf("the old copy of the data on %s may contain writes that exist nowhere else, and cannot be saved: %w", a.cfg.Name, err)
}

// putReceipt may fail, as on a full disk. The copy is then dumped once more before it is replaced.
func (a *Agent) putReceipt(r state.Instance, x reconcile.Receipt) {
	if err := a.instances.stage(r.InstanceSpec).PutReceipt(x); err != nil {
		a.cfg.Log.Info("cannot record that a service's old data was saved", "service", r.Service, "err", err)
	}
}

// keepStray saves an old copy that is about to be deleted, unless it is a replica without commits of its own.
func (g *Garbage) keepStray(ctx context.Context, s *state.State, t data.Target, worth state.StrayWorth) error {
	if is, newest := replicaIn(s, t); is && !newest || isEmptyMember(t) {
		return nil
	}
	return g.saveStray(ctx, s, t, worth, beforeDeletion)
}

// isEmptyMember reports whether a server's directory is known to have no data, as after an unfinished clone or rewind.
func isEmptyMember(t data.Target) bool {
	module, replicates := t.Module.(activate.Replicator)
	if !replicates {
		return false
	}
	there, err := module.Member(t.Instance.StateDir).HasData()
	return err == nil && !there
}

func (g *Garbage) saveStray(ctx context.Context, s *state.State, t data.Target, worth state.StrayWorth, why string) error {
	d, err := g.cfg.oldData().Save(ctx, s, t, olddata.Awaited)
	if err != nil {
		return fmt.Errorf("cannot take a snapshot of old data that may exist only on this node: %w", err)
	}
	d.Snapshot.Worth = worth
	return g.addStray(ctx, s, t, d, why)
}

// addStray records the dump of an old copy, unless its data are safe already or nothing was left of them.
func (g *Garbage) addStray(ctx context.Context, s *state.State, t data.Target, d data.Dumped, why string) error {
	if d.Snapshot.ID == "" || !reconcile.NeedsStray(s, t.Spec, d.Snapshot.ID) {
		g.cfg.States.Settle(d.Snapshot)
		return g.settleLossBy(ctx, s, t, d.Snapshot.ID)
	}
	d.Snapshot.Why = why + d.Damage
	d.Snapshot.Stray = true
	d.Snapshot.Worth = cmp.Or(d.Snapshot.Worth, t.Stage.Receipt().Worth(s, t.Spec, d.Snapshot.ID))
	if s.Version < state.CopiesVersion {
		d.Snapshot.Worth = ""
	}
	snap, _, err := g.catalogue.Add(ctx, d.Snapshot, true)
	if err != nil {
		return fmt.Errorf("cannot record a snapshot of old data that exists only on this node: %w", err)
	}
	g.cfg.emit("stray", t.Spec, "the service's old copy on this node contained data that was in no snapshot: that data is kept as snapshot %d", snap.Generation)
	return g.settleLossBy(ctx, s, t, snap.ID)
}

// settleLossBy is settleLoss, unless the copy may be one from before the state moved onto a mirror that is still to be saved.
func (g *Garbage) settleLossBy(ctx context.Context, s *state.State, t data.Target, snapshot string) error {
	if !t.Spec.OnMirror() && t.Stage.Receipt().Continued && g.instances.replication.HidesWrites(s, t.Spec.System) {
		return nil
	}
	return g.settleLoss(ctx, s, t.Spec.CustodyKey(), snapshot)
}
