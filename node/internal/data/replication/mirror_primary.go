package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/internal/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// mountPatience is how long a start waits for the mirror before it counts as failed.
const mountPatience = time.Minute

var errDiskGone = errors.New("the mirror's disk is missing")

// PrepareMirror returns when this node could have the primary of a system's mirror. A new disk is made and mounted, with room for
// so many bytes, so that data can be copied to it while their programs run.
func (m *Manager) PrepareMirror(ctx context.Context, system string, bytes int64) error {
	if err := drbd.Check(ctx); err != nil {
		return err
	}
	x := m.mirror(state.MirrorKey(system))
	signal(m.ended) // so that its loops run
	if m.cfg.Cluster.State().Custody.Has(x.component) {
		return x.awaitSync(ctx)
	}
	defer m.Exclude(x.component)()
	return x.open(ctx, bytes)
}

// AwaitMirror returns when programs may work on a system's mirror.
func (m *Manager) AwaitMirror(ctx context.Context, system string) error {
	x := m.mirror(state.MirrorKey(system))
	if !wait.Retry(ctx, mountPatience, busyPoll/2, func() bool { return x.serves.Load() && m.statusOf(system).Mounted }) {
		return fmt.Errorf("%s, which stores the service's data, is not mounted on this node", state.MirrorService)
	}
	return nil
}

// open mounts the disk. If it carries nothing yet, it makes one with room for so many bytes. The caller holds Exclude.
func (x *mirror) open(ctx context.Context, bytes int64) error {
	err := x.tryOpen(ctx, bytes)
	switch {
	case errors.Is(err, drbd.ErrDamaged): // it must not overwrite the other copy, nor count as equal to it later
		x.unmountable.Store(new(err.Error()))
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonWithin)
		defer cancel()
		return errors.Join(err, x.disk.Close(ctx), x.stopRelay())
	case errors.Is(err, errDiskGone):
		x.unmountable.Store(new(err.Error()))
	case ctx.Err() == nil:
		x.unmountable.Store(nil)
	}
	return err
}

func (x *mirror) tryOpen(ctx context.Context, bytes int64) error {
	s := x.cfg.Cluster.State()
	all, exists := s.Replication.Get(x.component)
	own, err := x.look()
	switch {
	case err != nil:
		return err
	case exists && all.Primary != x.cfg.Node, state.CommitRuleOf(s, x.component, x.cfg.Node).OlderThan(own.Rule):
		return errors.New("this node is not known to be the mirror's primary")
	case all.Behind:
		return errors.New(all.Failure)
	case own.Disk == reconcile.NoDisk && len(s.Carried(x.component)) > 0:
		return fmt.Errorf("%w from %s", errDiskGone, x.disk.Dir)
	case own.Disk == reconcile.NoDisk, !exists && own.Lineage != "":
		err = x.create(ctx, s, own, budget.MirrorSizeWith(bytes, s.PolicyOf(x.component).MirrorFree))
	case own.Mounted:
		return nil
	case own.Disk != reconcile.DiskCurrent:
		err = x.checkReplica(ctx, own, all.Promoting)
	}
	if err != nil {
		return err
	}
	return x.promote(ctx, !exists || all.Promoting)
}

// checkReplica returns nil when a primary whose disk has been down may go on with it, because its replica has no better copy.
func (x *mirror) checkReplica(ctx context.Context, own reconcile.MirrorCopy, isPromoting bool) error {
	if own.Disk == reconcile.DiskFailed {
		if err := x.down(ctx); err != nil {
			return err
		}
	}
	if err := x.settleTrust(ctx); err != nil {
		return err
	}
	own, err := x.look()
	if err != nil || isPromoting && own.Partner != "" {
		return err
	}
	inspect := func(context.Context) (state.ServerCopy, error) { return state.ServerCopy{Clean: isPromoting}, nil } // a promotion waits for nobody
	_, err = x.compare(ctx, x.component, inspect, func(s *state.State, copies reconcile.Copies) bool {
		return reconcile.YieldsToReplica(s, x.component, own, copies)
	})
	return err
}

func (x *mirror) create(ctx context.Context, s *state.State, former reconcile.MirrorCopy, size int64) error {
	if former.Disk != reconcile.NoDisk {
		if err := x.Abandon(ctx, x.system, "the cluster no longer uses this copy of the mirror, so a new mirror is created in its place"); err != nil {
			return err
		}
		if err := x.salvage(ctx, former); err != nil {
			return err
		}
	}
	if err := x.admit(size); err != nil {
		return err
	}
	if err := x.disk.Create(ctx, size); err != nil {
		return err
	}
	return x.note(func(n *notes) {
		*n = notes{Version: notesVersion}
		x.adopt(n, s)
	})
}

// promote leaves the rule to the guard, unless no program can run yet.
func (x *mirror) promote(ctx context.Context, isUnused bool) error {
	x.serves.Store(false)
	x.opening.Store(true)
	defer x.cfg.Mirror.Changed()
	defer x.opening.Store(false)
	x.cfg.Mirror.Mounting(x.system)
	if err := x.up(ctx); err != nil {
		return err
	}
	if err := x.disk.Hold(ctx, !isUnused); err != nil {
		return err
	}
	if err := x.disk.Promote(ctx); err != nil {
		return err
	}
	return x.ensureSyncer(ctx)
}

func (x *mirror) up(ctx context.Context) error {
	if x.statusOf(x.system).Up {
		return nil
	}
	if err := x.settleTrust(ctx); err != nil {
		return err
	}
	return x.disk.Up(ctx)
}

func (x *mirror) demote(ctx context.Context) error {
	x.obeying.Lock() // so that no round says that it serves
	x.closing.Store(true)
	x.serves.Store(false)
	x.obeying.Unlock()
	defer x.cfg.Mirror.Changed()
	defer x.closing.Store(false)
	if err := syncer.Kill(x.cfg.Mirror.DataDir, x.system); err != nil {
		return err
	}
	return x.disk.Demote(ctx)
}

// keepUnclaimed mounts a disk that no instance does, and deletes it when the last state has left.
func (x *mirror) keepUnclaimed(ctx context.Context, s *state.State, own reconcile.MirrorCopy) error {
	if !reconcile.MountsUnclaimed(s, x.component, x.cfg.Node) || x.cfg.Offline() {
		return nil
	}
	if !reconcile.IsMirrorSpent(s, x.component) {
		return x.open(ctx, 0)
	}
	if !x.inUse.TryLock() {
		return nil
	}
	defer x.inUse.Unlock()
	if own.Primary {
		if err := x.demote(ctx); err != nil {
			return err
		}
	}
	if err := x.remove(ctx); err != nil {
		return err
	}
	_, _ = x.ask(ctx, own.Partner, requestTimeout, Question{Kind: askRetire, Component: x.component}) // else it saves its copy first
	return x.propose(ctx, state.GiveUpState{System: x.system, Service: state.MirrorService, Container: state.MirrorContainer, Node: x.cfg.Node, Epoch: s.Nodes.At(x.cfg.Node).Epoch})
}

// MirrorOffer is what a replica needs to connect.
type MirrorOffer struct {
	Secret string `json:"secret"`
	Size   int64  `json:"size"`
}

// offer waits for a replica from now on. The log has it as Async first, which also proves that this node has the primary.
func (x *mirror) offer(ctx context.Context, replica state.Replica) (MirrorOffer, error) {
	own, err := x.look()
	if err != nil || !own.IsSource() {
		return MirrorOffer{}, errors.Join(errNoSource, err)
	}
	if own.Partner != replica.Node {
		if err := x.unlink(ctx); err != nil {
			return MirrorOffer{}, err
		}
		own.Link = reconcile.Unlinked
		err = x.note(func(n *notes) {
			n.Partner = replica.Node
			n.Secret = rand.Text()
		})
	}
	offer := MirrorOffer{Secret: x.notes.Load().Secret, Size: x.statusOf(x.system).Size}
	if err != nil || own.Link != reconcile.Unlinked {
		return offer, err
	}
	if err := x.markAsync(ctx, x.component, replica); err != nil {
		return offer, err
	}
	return offer, x.link(ctx, offer.Secret, false)
}

// HandOverMirror unmounts a mirror whose programs have stopped, and returns the node that can go on with it. It fails if none
// will soon: a mirror has no snapshot by which it could move.
func (m *Manager) HandOverMirror(ctx context.Context, r state.Instance) (to string, err error) {
	x := m.mirror(r.CustodyKey())
	for linked := time.Now(); ctx.Err() == nil && time.Since(linked) < primaryPatience; wait.For(ctx, guardPoll) {
		s := m.cfg.Cluster.State()
		to = state.SwitchoverTo(s, s.Instances.At(r.Key))
		if to == m.cfg.Node || s.Replication.At(x.component).Primary != m.cfg.Node {
			return to, nil
		}
		done, err := x.tryHandOver(ctx, to != "")
		if done || err != nil {
			return to, err
		}
		if m.Paired(x.system) {
			linked = time.Now()
		}
	}
	return "", errors.New("the mirror's replica on the destination node is not in sync, so the mirror cannot move there yet")
}

// tryHandOver keeps the primary for as long as the replica has to catch up.
func (x *mirror) tryHandOver(ctx context.Context, logAgrees bool) (done bool, _ error) {
	defer x.Exclude(x.component)()
	if !logAgrees || linkOf(x.statusOf(x.system)) != reconcile.LinkInSync {
		return false, x.open(ctx, 0)
	}
	err := x.demote(ctx)
	return linkOf(x.statusOf(x.system)) == reconcile.LinkInSync, err
}

// watchPrimary also ends a primary that is replaced while its failing disk keeps that from its State.
func (x *mirror) watchPrimary(ctx context.Context) {
	for ctx.Err() == nil {
		x.watch(ctx, x.vitals, new(atomic.Bool))
		if ctx.Err() == nil {
			_ = x.Abandon(ctx, x.system, "a replica has been promoted in place of this primary") // so does the end of its lease
		}
	}
}

func (x *mirror) vitals(_ context.Context, r state.Instance) state.Vitals {
	switch status, why := x.statusOf(x.system), x.unmountable.Load(); {
	case why != nil && !status.Mounted:
		return state.Vitals{Fault: *why, Cause: state.MirrorDoesNotMount}
	case r.Phase == state.Failed:
		return state.Vitals{Fault: "the mirrored disk cannot be opened: " + r.Reason}
	case status.Up && status.Disk == drbd.Diskless:
		return state.Vitals{Fault: faultOfDisk, Cause: reconcile.MirrorDiskFails}
	case status.Traffic.AtDisk > 0 && status.Traffic.AtPeer == 0 && !status.Held: // otherwise the requests may be waiting for the replica
		return state.Vitals{Stall: stallOfDisk, Progress: fmt.Sprint(status.Traffic.Completed), Cause: reconcile.MirrorDiskFails}
	case x.diskFails():
		return state.Vitals{Fault: faultOfDisk, Cause: reconcile.MirrorDiskFails}
	case !status.Mounted:
		return state.Vitals{Fault: "the mirrored disk is not mounted"}
	}
	return state.Vitals{}
}

// admit returns an error that is disk.IsFull unless the copy may grow to a size.
func (x *mirror) admit(size int64) error {
	if err := disk.WithinBudget(x.cfg.Mirror.DataDir, size-x.statusOf(x.system).Reserved); err != nil {
		return fmt.Errorf("%s does not have enough disk space for a mirror of %s: %w", x.cfg.Cluster.State().NodeName(x.cfg.Node), units.Bytes(size), err)
	}
	return nil
}
