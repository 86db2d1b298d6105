package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	guardPollInterval = 250 * time.Millisecond
	abandonTimeout    = time.Minute
	// maxGuardRoundsWithoutAck is the number of polls for which a mirror's connected replica may acknowledge no write. DRBD alone would wait 42 s.
	maxGuardRoundsWithoutAck = int(8 * time.Second / guardPollInterval)
	// maxShutdownDelay is how long blocked writes to a mirror may delay the machine's shutdown.
	maxShutdownDelay = 3 * reconcile.ReplicaTimeout
)

// writeGuard is the state of the loop that blocks or releases a mirror's writes as the Raft log demands. It never waits for the mirrored file system.
type writeGuard struct {
	roundMu          sync.Mutex   // held during each call of runWriteGuardRound; protects the next five fields
	storedRule       string       // the last stored commit rule (which replicas a write waits for), with its revision
	outOfSyncSince   time.Time    // since when the mirror's two copies have been out of sync
	idleState        *state.State // the cluster State for which the last poll found the mirror in sync and nothing to do
	traffic          drbd.Traffic // DRBD's traffic counters at the last poll
	unansweredRounds int          // consecutive polls without a write acknowledged by the replica; not a time, so that a pause of this machine does not count

	unmounting      atomic.Bool
	mounting        atomic.Bool // the disk is being mounted, so its writes must not be blocked
	usable          atomic.Bool // the disk is mounted, its commit rule is in force, and services may use it
	proposalMu      sync.Mutex  // held while changes of the replica's status are proposed
	helperProcessMu sync.Mutex  // held while the relay or syncer process is checked or started
}

func (x *mirror) runWriteGuard(ctx context.Context) {
	var aside sync.WaitGroup // check the helper processes in a separate goroutine, so that a hung helper cannot delay releasing blocked writes
	defer aside.Wait()
	aside.Go(func() { x.runPeriodically(ctx, streamingPollInterval, x.ensureRelayAndSyncer) })
	x.runPeriodically(ctx, guardPollInterval, x.runWriteGuardRound)
}

func (x *mirror) runPeriodically(ctx context.Context, every time.Duration, step func(context.Context) error) {
	for complaint := ""; ctx.Err() == nil; wait.For(ctx, every) {
		if err := step(ctx); err != nil && err.Error() != complaint && ctx.Err() == nil {
			complaint = err.Error()
			x.cfg.Log.Warn("a periodic check or repair of a mirrored disk failed", "system", x.system, "err", err)
		}
	}
}

func (x *mirror) runWriteGuardRound(ctx context.Context) error {
	x.roundMu.Lock()
	defer x.roundMu.Unlock()
	own, traffic, err := x.observeCopyAndTraffic()
	if err != nil || own.Disk <= reconcile.DiskDown {
		return err
	}
	s := x.cfg.Cluster.State() // read the cluster State after the disk's status: an older State could lack a promotion that the disk already shows
	x.countRoundsWithoutAck(own, traffic)
	if s == x.idleState && own.Link == reconcile.LinkInSync && x.usable.Load() && !x.isReplicaUnresponsive() {
		return nil
	}
	x.idleState = nil
	switch reconcile.NextForMirror(s, x.component, x.cfg.Node, own) {
	case reconcile.MirrorAbandon:
		return x.abandonLocked(ctx, "this node is no longer the mirror's primary")
	case reconcile.MirrorLead, reconcile.MirrorUnlink:
		return x.enforceCommitRule(ctx, s, own)
	default:
		return x.recordIfAheadOfPrimary(own)
	}
}

func (x *mirror) countRoundsWithoutAck(own reconcile.MirrorCopy, traffic drbd.Traffic) {
	earlier := x.traffic
	x.traffic = traffic
	x.unansweredRounds++
	if !own.Primary || own.Link < reconcile.LinkUp || x.traffic.PeerAdvanced(earlier) {
		x.unansweredRounds = 0
	}
}

func (x *mirror) isReplicaUnresponsive() bool { return x.unansweredRounds >= maxGuardRoundsWithoutAck }

func (x *mirror) enforceCommitRule(ctx context.Context, s *state.State, own reconcile.MirrorCopy) error {
	alone := reconcile.WritesAlone(s, x.component, x.cfg.Node)
	if !own.Primary || x.mounting.Load() && !alone {
		return nil
	}
	if err := x.disk.Hold(ctx, !alone); err != nil {
		return err
	}
	if alone && x.isReplicaUnresponsive() { // DRBD waits for a connected peer even if the commit rule allows writing alone
		if err := x.disconnectFromPeer(ctx); err != nil {
			return err
		}
		x.emitEvent(api.EventReplica, x.component, "the mirror continues without %s, whose disk does not answer", s.NodeName(own.Partner))
	}
	unstored := x.storeCommitRule(s)
	own, err := x.observeCopy()
	if err != nil {
		return err
	}
	all := s.Replication.At(x.component)
	x.usable.Store(!x.mounting.Load() && !x.unmounting.Load() && !all.Promoting && own.Lineage == all.Lineage())

	var stream reconcile.Stream
	if own.Link == reconcile.LinkInSync {
		x.outOfSyncSince = time.Time{}
	} else {
		x.outOfSyncSince = cmp.Or(x.outOfSyncSince, time.Now())
		stream.Stalled = time.Since(x.outOfSyncSince)
	}
	if x.isReplicaUnresponsive() {
		stream.Stalled = reconcile.ReplicaTimeout
	}
	marks := reconcile.MirrorMarks(s, x.component, x.cfg.Node, own, stream, x.cfg.SoleVoter())
	if len(marks) == 0 && unstored == nil && x.outOfSyncSince.IsZero() && !x.Held(x.system) {
		x.idleState = s
	}
	for _, mark := range marks {
		if survivesBoot := unstored == nil || mark.Status == state.Async; survivesBoot && x.proposalMu.TryLock() {
			go func() {
				defer x.proposalMu.Unlock()
				if mark.Status != state.Sync || x.flushReplica(ctx, mark.Replica) == nil {
					_ = x.propose(ctx, mark) // a failed proposal is retried at the next poll
				}
			}()
		}
	}
	return unstored
}

// storeCommitRule saves the commit rule at every revision, even if it is unchanged. Otherwise an outdated State could replace the rule after a reboot.
func (x *mirror) storeCommitRule(s *state.State) error {
	all := s.Replication.At(x.component)
	now := fmt.Sprint(s.Cluster.Epoch, all.Revision, reconcile.WritesAlone(s, x.component, x.cfg.Node), all.Promoting)
	if now == x.storedRule {
		return nil
	}
	err := x.updateCopyRecord(func(n *mirrorCopyRecord) {
		x.recordRuleAndLineage(n, s)
		n.Ahead = false
	})
	if err == nil {
		x.storedRule = now
	}
	return err
}

// recordIfAheadOfPrimary records on the replica that the primary's disk has failed and misses writes. After a reboot, that disk may look intact.
func (x *mirror) recordIfAheadOfPrimary(own reconcile.MirrorCopy) error {
	if own.Ahead || own.Link != reconcile.LinkUp {
		return nil
	}
	status, err := x.disk.Status()
	standsIn := !status.Primary && status.Disk == drbd.UpToDate && status.Link == drbd.Connected && status.PeerDisk == drbd.Diskless
	if err != nil || !standsIn {
		return err
	}
	return x.updateCopyRecord(func(n *mirrorCopyRecord) { n.Ahead = true })
}

func (x *mirror) ensureRelayAndSyncer(ctx context.Context) (err error) {
	if linkStateOf(x.diskStatus(x.system)) != reconcile.Unlinked {
		err = x.ensureRelayProcess(ctx)
	}
	staysMounted := func() bool { return !x.unmounting.Load() && x.diskStatus(x.system).Mounted }
	if !staysMounted() {
		return err
	}
	err = errors.Join(err, x.ensureSyncerProcess(ctx))
	if !staysMounted() {
		return syncer.Kill(x.cfg.Mirror.DataDir, x.system)
	}
	return err
}

func (x *mirror) ensureSyncerProcess(ctx context.Context) error {
	x.helperProcessMu.Lock()
	defer x.helperProcessMu.Unlock()
	return syncer.Ensure(ctx, x.cfg.Mirror.DataDir, x.system, x.disk.MountPoint())
}

// Abandon kills the processes that use a system's mirror, and then takes the disk down. All blocked writes fail.
func (m *Manager) Abandon(ctx context.Context, system, why string) error {
	x := m.mirrorFor(state.MirrorKey(system))
	x.roundMu.Lock()
	defer x.roundMu.Unlock()
	if !x.diskStatus(system).Primary {
		return nil
	}
	return x.abandonLocked(ctx, why)
}

// abandonLocked implements Abandon. It ignores the cancellation of ctx, because stopping halfway would leave a broken file system mounted.
func (x *mirror) abandonLocked(ctx context.Context, why string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
	defer cancel()
	x.usable.Store(false)
	x.unmounting.Store(true)
	defer x.unmounting.Store(false)
	defer x.cfg.Mirror.Changed()
	defer wait.Wake(x.wake)
	if err := syncer.Kill(x.cfg.Mirror.DataDir, x.system); err != nil {
		return err
	}
	x.cfg.Mirror.Kill(ctx, x.system)
	if err := errors.Join(x.disk.Abandon(ctx), x.stopRelayProcess()); err != nil {
		return err
	}
	x.emitEvent(api.EventReplica, x.component, "the services that use the mirror on this node were killed, and the mirrored disk was closed: %s", why)
	return nil
}

// GuardShutdown takes over from Run while the machine shuts down. It abandons any mirror whose writes stay blocked, which would hang the shutdown.
func (m *Manager) GuardShutdown(ctx context.Context) {
	for _, x := range m.mirrorsOnDisk() {
		go x.runWriteGuard(ctx)
		go func() {
			for flowed := time.Now(); ctx.Err() == nil; wait.For(ctx, guardPollInterval) {
				if !m.Held(x.system) {
					flowed = time.Now()
				} else if time.Since(flowed) > maxShutdownDelay {
					_ = m.Abandon(ctx, x.system, "the machine is shutting down while writes to the mirror are blocked") // a failed Abandon is retried at the next poll
				}
			}
		}()
	}
}

// shutDown takes this node's copy down after the services have stopped. A replica first marks itself as out of sync, so that no write waits for it.
func (x *mirror) shutDown(ctx context.Context) error {
	own, err := x.observeCopy()
	if err != nil || own.Disk == reconcile.NoDisk {
		return err
	}
	s := x.cfg.Cluster.State()
	me, named := s.Replication.At(x.component).Replica(x.cfg.Node)
	if named && own.Link == reconcile.LinkInSync && !s.PolicyOf(x.component).Strict {
		_ = x.markReplicaOutOfSync(ctx, x.component, me) // if this fails, the primary marks the replica as out of sync itself
	}
	if own.Primary {
		if err := x.demote(ctx); err != nil {
			return x.Abandon(ctx, x.system, "the machine is shutting down: "+err.Error())
		}
	}
	if err := x.detachDisk(ctx); err != nil {
		return err
	}
	return x.recordCleanStop(ctx)
}
