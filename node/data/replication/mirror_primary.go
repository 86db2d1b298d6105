package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// mountTimeout is how long a starting service waits for its mirror to be mounted before the start fails.
const mountTimeout = time.Minute

var errDiskGone = errors.New("the mirror's disk is missing")

// PrepareMirror waits until this node could become the primary of a system's mirror. If the mirror is new, it creates and mounts a disk with room for
// the given bytes, so that the services' data can be copied onto it while they run.
func (m *Manager) PrepareMirror(ctx context.Context, system string, bytes int64) error {
	if err := drbd.Check(ctx); err != nil {
		return err
	}
	x := m.mirrorFor(state.MirrorKey(system))
	wait.Wake(m.ended) // wakes Run, which starts the new mirror's loops
	if m.cfg.Cluster.State().Custody.Has(x.component) {
		return x.awaitSync(ctx)
	}
	defer m.Exclude(x.component)()
	return x.mountAsPrimary(ctx, bytes)
}

// AwaitMirror waits until a system's mirror is mounted on this node and services may use it.
func (m *Manager) AwaitMirror(ctx context.Context, system string) error {
	x := m.mirrorFor(state.MirrorKey(system))
	if !wait.Retry(ctx, mountTimeout, busyPollInterval/2, func() bool { return x.usable.Load() && m.diskStatus(system).Mounted }) {
		return fmt.Errorf("%s, which stores the service's data, is not mounted on this node", state.MirrorService)
	}
	return nil
}

// mountAsPrimary mounts the mirrored disk as primary. For a mirror without data, it creates a disk with room for the given bytes. The caller holds Exclude.
func (x *mirror) mountAsPrimary(ctx context.Context, bytes int64) error {
	err := x.tryMount(ctx, bytes)
	switch {
	case errors.Is(err, drbd.ErrDamaged): // a damaged copy must not overwrite the other copy, or later count as identical to it
		x.mountError.Store(new(err.Error()))
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
		defer cancel()
		return errors.Join(err, x.disk.Close(ctx), x.stopRelayProcess())
	case errors.Is(err, errDiskGone):
		x.mountError.Store(new(err.Error()))
	case ctx.Err() == nil:
		x.mountError.Store(nil)
	}
	return err
}

func (x *mirror) tryMount(ctx context.Context, bytes int64) error {
	s := x.cfg.Cluster.State()
	all, exists := s.Replication.Get(x.component)
	own, err := x.observeCopy()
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
		err = x.createDisk(ctx, s, own, budget.MirrorSizeWith(bytes, s.PolicyOf(x.component).MirrorFree))
	case own.Mounted:
		return nil
	case own.Disk != reconcile.DiskCurrent:
		err = x.checkReplicaIsNotAhead(ctx, own, all.Promoting)
	}
	if err != nil {
		return err
	}
	return x.promoteToPrimary(ctx, !exists || all.Promoting)
}

// checkReplicaIsNotAhead returns nil if a primary whose disk was down may keep using it, because the replica has no better copy.
func (x *mirror) checkReplicaIsNotAhead(ctx context.Context, own reconcile.MirrorCopy, isPromoting bool) error {
	if own.Disk == reconcile.DiskFailed {
		if err := x.detachDisk(ctx); err != nil {
			return err
		}
	}
	if err := x.checkCleanStop(ctx); err != nil {
		return err
	}
	own, err := x.observeCopy()
	if err != nil || isPromoting && own.Partner != "" {
		return err
	}
	inspect := func(context.Context) (state.ServerCopy, error) { return state.ServerCopy{Clean: isPromoting}, nil } // a promotion does not wait for the other node
	_, err = x.compareWithReplicas(ctx, x.component, inspect, func(s *state.State, copies reconcile.Copies) bool {
		return reconcile.YieldsToReplica(s, x.component, own, copies)
	})
	return err
}

func (x *mirror) createDisk(ctx context.Context, s *state.State, former reconcile.MirrorCopy, size int64) error {
	if former.Disk != reconcile.NoDisk {
		if err := x.Abandon(ctx, x.system, "the cluster no longer uses this copy of the mirror, so a new mirror is created in its place"); err != nil {
			return err
		}
		if err := x.snapshotAndRemoveCopy(ctx, former); err != nil {
			return err
		}
	}
	if err := x.checkDiskBudget(size); err != nil {
		return err
	}
	if err := x.disk.Create(ctx, size); err != nil {
		return err
	}
	return x.updateCopyRecord(func(n *mirrorCopyRecord) {
		*n = mirrorCopyRecord{Version: mirrorCopyRecordVersion}
		x.recordRuleAndLineage(n, s)
	})
}

// promoteToPrimary makes this copy DRBD's primary and mounts it. Unless isUnused is set, writes stay blocked until runWriteGuard releases them.
func (x *mirror) promoteToPrimary(ctx context.Context, isUnused bool) error {
	x.usable.Store(false)
	x.mounting.Store(true)
	defer x.cfg.Mirror.Changed()
	defer x.mounting.Store(false)
	x.cfg.Mirror.Mounting(x.system)
	if err := x.attachDisk(ctx); err != nil {
		return err
	}
	if err := x.disk.Hold(ctx, !isUnused); err != nil {
		return err
	}
	if err := x.disk.Promote(ctx); err != nil {
		return err
	}
	return x.ensureSyncerProcess(ctx)
}

func (x *mirror) attachDisk(ctx context.Context) error {
	if x.diskStatus(x.system).Up {
		return nil
	}
	if err := x.checkCleanStop(ctx); err != nil {
		return err
	}
	return x.disk.Up(ctx)
}

func (x *mirror) demote(ctx context.Context) error {
	x.roundMu.Lock() // lock, so that a concurrent runWriteGuardRound does not mark the disk as usable again
	x.unmounting.Store(true)
	x.usable.Store(false)
	x.roundMu.Unlock()
	defer x.cfg.Mirror.Changed()
	defer x.unmounting.Store(false)
	if err := syncer.Kill(x.cfg.Mirror.DataDir, x.system); err != nil {
		return err
	}
	return x.disk.Demote(ctx)
}

// maintainUnusedDisk keeps the mirror mounted while no instance uses it, and deletes it once it holds no service's data.
func (x *mirror) maintainUnusedDisk(ctx context.Context, s *state.State, own reconcile.MirrorCopy) error {
	if !reconcile.MountsUnclaimed(s, x.component, x.cfg.Node) || x.cfg.Offline() {
		return nil
	}
	if !reconcile.IsMirrorSpent(s, x.component) {
		return x.mountAsPrimary(ctx, 0)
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
	if err := x.removeLocalCopy(ctx); err != nil {
		return err
	}
	_, _ = x.ask(ctx, own.Partner, requestTimeout, Question{Kind: askDeleteCopy, Component: x.component}) // if this request fails, the replica snapshots its copy of the mirror before deleting it
	return x.propose(ctx, state.GiveUpState{System: x.system, Service: state.MirrorService, Container: state.MirrorContainer, Node: x.cfg.Node, Epoch: s.Nodes.At(x.cfg.Node).Epoch})
}

// MirrorOffer holds the parameters that a mirror's replica needs to connect to its primary.
type MirrorOffer struct {
	Secret string `json:"secret"`
	Size   int64  `json:"size"`
}

// acceptReplicaConnection makes DRBD accept a replica. It first marks the replica as Async in the Raft log, which also proves that this node is the primary.
func (x *mirror) acceptReplicaConnection(ctx context.Context, replica state.Replica) (MirrorOffer, error) {
	own, err := x.observeCopy()
	if err != nil || !own.IsSource() {
		return MirrorOffer{}, errors.Join(errPrimaryUnavailable, err)
	}
	if own.Partner != replica.Node {
		if err := x.disconnectFromPeer(ctx); err != nil {
			return MirrorOffer{}, err
		}
		own.Link = reconcile.Unlinked
		err = x.updateCopyRecord(func(n *mirrorCopyRecord) {
			n.Partner = replica.Node
			n.Secret = rand.Text()
		})
	}
	offer := MirrorOffer{Secret: x.cachedRecord.Load().Secret, Size: x.diskStatus(x.system).Size}
	if err != nil || own.Link != reconcile.Unlinked {
		return offer, err
	}
	if err := x.markReplicaOutOfSync(ctx, x.component, replica); err != nil {
		return offer, err
	}
	return offer, x.connectToPeer(ctx, offer.Secret, false)
}

// HandOverMirror unmounts a mirror whose services have stopped, and returns the node that takes it over. It fails if no replica is in sync soon,
// because a mirror cannot move by snapshot.
func (m *Manager) HandOverMirror(ctx context.Context, r state.Instance) (to string, err error) {
	x := m.mirrorFor(r.CustodyKey())
	for linked := time.Now(); ctx.Err() == nil && time.Since(linked) < switchoverSetupTimeout; wait.For(ctx, guardPollInterval) {
		s := m.cfg.Cluster.State()
		to = state.SwitchoverTo(s, s.Instances.At(r.Key))
		if to == m.cfg.Node || s.Replication.At(x.component).Primary != m.cfg.Node {
			return to, nil
		}
		done, err := x.tryHandOverToReplica(ctx, to != "")
		if done || err != nil {
			return to, err
		}
		if m.Paired(x.system) {
			linked = time.Now()
		}
	}
	return "", errors.New("the mirror's replica on the destination node is not in sync, so the mirror cannot move there yet")
}

// tryHandOverToReplica unmounts the disk if the replica is in sync and the Raft log agrees. Otherwise it keeps the disk mounted, so the replica can catch up.
func (x *mirror) tryHandOverToReplica(ctx context.Context, logAgrees bool) (done bool, _ error) {
	defer x.Exclude(x.component)()
	if !logAgrees || linkStateOf(x.diskStatus(x.system)) != reconcile.LinkInSync {
		return false, x.mountAsPrimary(ctx, 0)
	}
	err := x.demote(ctx)
	return linkStateOf(x.diskStatus(x.system)) == reconcile.LinkInSync, err
}

// watchPrimary reports the primary's health. It also shuts down a primary that was replaced while a failing disk kept its State from updating.
func (x *mirror) watchPrimary(ctx context.Context) {
	for ctx.Err() == nil {
		x.monitorPrimaryHealth(ctx, x.checkPrimaryHealth, new(atomic.Bool))
		if ctx.Err() == nil {
			_ = x.Abandon(ctx, x.system, "a replica has been promoted in place of this primary") // if Abandon fails, the expiry of this node's lease has the same effect
		}
	}
}

func (x *mirror) checkPrimaryHealth(_ context.Context, r state.Instance) state.Vitals {
	switch status, why := x.diskStatus(x.system), x.mountError.Load(); {
	case why != nil && !status.Mounted:
		return state.Vitals{Fault: *why, Cause: state.MirrorDoesNotMount}
	case r.Phase == state.Failed:
		return state.Vitals{Fault: "the mirrored disk cannot be opened: " + r.Reason}
	case status.Up && status.Disk == drbd.Diskless:
		return state.Vitals{Fault: diskFaultMessage, Cause: reconcile.MirrorDiskFails}
	case status.Traffic.AtDisk > 0 && status.Traffic.AtPeer == 0 && !status.Held: // blame the local disk only if no request is waiting for the replica, which could also cause the stall
		return state.Vitals{Stall: diskStallMessage, Progress: fmt.Sprint(status.Traffic.Completed), Cause: reconcile.MirrorDiskFails}
	case x.isDiskFailing():
		return state.Vitals{Fault: diskFaultMessage, Cause: reconcile.MirrorDiskFails}
	case !status.Mounted:
		return state.Vitals{Fault: "the mirrored disk is not mounted"}
	}
	return state.Vitals{}
}

// checkDiskBudget returns an error for which disk.IsFull is true if this node lacks the space to grow its copy of the mirror to size.
func (x *mirror) checkDiskBudget(size int64) error {
	if err := disk.WithinBudget(x.cfg.Mirror.DataDir, size-x.diskStatus(x.system).Reserved); err != nil {
		return fmt.Errorf("%s does not have enough disk space for a mirror of %s: %w", x.cfg.Cluster.State().NodeName(x.cfg.Node), units.Bytes(size), err)
	}
	return nil
}
