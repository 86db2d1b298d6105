package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/internal/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	guardPoll     = 250 * time.Millisecond
	abandonWithin = time.Minute
	// hangRounds is how many rounds a connected replica may answer no write. DRBD by itself would wait for 42 s.
	hangRounds = int(8 * time.Second / guardPoll)
	// shutdownHold is how long held writes may delay the end of the machine.
	shutdownHold = 3 * reconcile.ReplicaTimeout
)

// guard makes a mirror's disk obey the log. It never waits for the mirrored file system.
type guard struct {
	obeying    sync.Mutex   // held for a round; guards what follows
	ruled      string       // the rule that was stored last, with its revision
	apart      time.Time    // since when the pair is not in sync
	calm       *state.State // by which the last round found the pair in sync, and nothing to do
	traffic    drbd.Traffic // at the last round
	unanswered int          // rounds in a row in which the replica has answered no write; a pause of this machine does not count

	closing  atomic.Bool // the disk is being unmounted
	opening  atomic.Bool // it is being mounted, which must not be held
	serves   atomic.Bool // it is mounted, and obeys a rule for programs
	marking  sync.Mutex  // held while marks are proposed
	ensuring sync.Mutex  // held while relay or syncer are looked after
}

func (x *mirror) keepGuard(ctx context.Context) {
	var aside sync.WaitGroup // a process that hangs must not delay a round
	defer aside.Wait()
	aside.Go(func() { x.repeat(ctx, streamingPoll, x.ensureProcesses) })
	x.repeat(ctx, guardPoll, x.round)
}

func (x *mirror) repeat(ctx context.Context, every time.Duration, step func(context.Context) error) {
	for complaint := ""; ctx.Err() == nil; wait.For(ctx, every) {
		if err := step(ctx); err != nil && err.Error() != complaint && ctx.Err() == nil {
			complaint = err.Error()
			x.cfg.Log.Warn("a periodic check or repair of a mirrored disk failed", "system", x.system, "err", err)
		}
	}
}

func (x *mirror) round(ctx context.Context) error {
	x.obeying.Lock()
	defer x.obeying.Unlock()
	own, traffic, err := x.lookWithTraffic()
	if err != nil || own.Disk <= reconcile.DiskDown {
		return err
	}
	s := x.cfg.Cluster.State() // after the look: an older one could lack the promotion that was seen
	x.countUnanswered(own, traffic)
	if s == x.calm && own.Link == reconcile.LinkInSync && x.serves.Load() && !x.replicaHangs() {
		return nil
	}
	x.calm = nil
	switch reconcile.NextForMirror(s, x.component, x.cfg.Node, own) {
	case reconcile.MirrorAbandon:
		return x.abandonLocked(ctx, "this node is no longer the mirror's primary")
	case reconcile.MirrorLead, reconcile.MirrorUnlink:
		return x.lead(ctx, s, own)
	default:
		return x.noteAhead(own)
	}
}

func (x *mirror) countUnanswered(own reconcile.MirrorCopy, traffic drbd.Traffic) {
	earlier := x.traffic
	x.traffic = traffic
	x.unanswered++
	if !own.Primary || own.Link < reconcile.LinkUp || x.traffic.PeerAdvanced(earlier) {
		x.unanswered = 0
	}
}

func (x *mirror) replicaHangs() bool { return x.unanswered >= hangRounds }

func (x *mirror) lead(ctx context.Context, s *state.State, own reconcile.MirrorCopy) error {
	alone := reconcile.WritesAlone(s, x.component, x.cfg.Node)
	if !own.Primary || x.opening.Load() && !alone {
		return nil
	}
	if err := x.disk.Hold(ctx, !alone); err != nil {
		return err
	}
	if alone && x.replicaHangs() { // DRBD waits for a connected peer, whatever the rule
		if err := x.unlink(ctx); err != nil {
			return err
		}
		x.emit(api.EventReplica, x.component, "the mirror continues without %s, whose disk does not answer", s.NodeName(own.Partner))
	}
	unstored := x.storeRule(s)
	own, err := x.look()
	if err != nil {
		return err
	}
	all := s.Replication.At(x.component)
	x.serves.Store(!x.opening.Load() && !x.closing.Load() && !all.Promoting && own.Lineage == all.Lineage())

	var stream reconcile.Stream
	if own.Link == reconcile.LinkInSync {
		x.apart = time.Time{}
	} else {
		x.apart = cmp.Or(x.apart, time.Now())
		stream.Stalled = time.Since(x.apart)
	}
	if x.replicaHangs() {
		stream.Stalled = reconcile.ReplicaTimeout
	}
	marks := reconcile.MirrorMarks(s, x.component, x.cfg.Node, own, stream, x.cfg.SoleVoter())
	if len(marks) == 0 && unstored == nil && x.apart.IsZero() && !x.Held(x.system) {
		x.calm = s
	}
	for _, mark := range marks {
		if survivesBoot := unstored == nil || mark.Status == state.Async; survivesBoot && x.marking.TryLock() {
			go func() {
				defer x.marking.Unlock()
				if mark.Status != state.Sync || x.flushReplica(ctx, mark.Replica) == nil {
					_ = x.propose(ctx, mark) // each round tries
				}
			}()
		}
	}
	return unstored
}

// storeRule stores the rule at each revision, even an equal one. Else a State from in between could replace it after a boot.
func (x *mirror) storeRule(s *state.State) error {
	all := s.Replication.At(x.component)
	now := fmt.Sprint(s.Cluster.Epoch, all.Revision, reconcile.WritesAlone(s, x.component, x.cfg.Node), all.Promoting)
	if now == x.ruled {
		return nil
	}
	err := x.note(func(n *notes) {
		x.adopt(n, s)
		n.Ahead = false
	})
	if err == nil {
		x.ruled = now
	}
	return err
}

// noteAhead remembers that the primary has lost its disk. After a boot, that disk may not know.
func (x *mirror) noteAhead(own reconcile.MirrorCopy) error {
	if own.Ahead || own.Link != reconcile.LinkUp {
		return nil
	}
	status, err := x.disk.Status()
	standsIn := !status.Primary && status.Disk == drbd.UpToDate && status.Link == drbd.Connected && status.PeerDisk == drbd.Diskless
	if err != nil || !standsIn {
		return err
	}
	return x.note(func(n *notes) { n.Ahead = true })
}

func (x *mirror) ensureProcesses(ctx context.Context) (err error) {
	if linkOf(x.statusOf(x.system)) != reconcile.Unlinked {
		err = x.ensureRelay(ctx)
	}
	staysMounted := func() bool { return !x.closing.Load() && x.statusOf(x.system).Mounted }
	if !staysMounted() {
		return err
	}
	err = errors.Join(err, x.ensureSyncer(ctx))
	if !staysMounted() {
		return syncer.Kill(x.cfg.Mirror.DataDir, x.system)
	}
	return err
}

func (x *mirror) ensureSyncer(ctx context.Context) error {
	x.ensuring.Lock()
	defer x.ensuring.Unlock()
	return syncer.Ensure(ctx, x.cfg.Mirror.DataDir, x.system, x.disk.MountPoint())
}

// Abandon ends the programs on a system's mirror, and then takes it down. No write that is held succeeds.
func (m *Manager) Abandon(ctx context.Context, system, why string) error {
	x := m.mirror(state.MirrorKey(system))
	x.obeying.Lock()
	defer x.obeying.Unlock()
	if !x.statusOf(system).Primary {
		return nil
	}
	return x.abandonLocked(ctx, why)
}

// abandonLocked outlasts ctx: half of it would leave a file system mounted that fails every call.
func (x *mirror) abandonLocked(ctx context.Context, why string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonWithin)
	defer cancel()
	x.serves.Store(false)
	x.closing.Store(true)
	defer x.closing.Store(false)
	defer x.cfg.Mirror.Changed()
	defer signal(x.wake)
	if err := syncer.Kill(x.cfg.Mirror.DataDir, x.system); err != nil {
		return err
	}
	x.cfg.Mirror.Kill(ctx, x.system)
	if err := errors.Join(x.disk.Abandon(ctx), x.stopRelay()); err != nil {
		return err
	}
	x.emit(api.EventReplica, x.component, "the services that use the mirror on this node were killed, and the mirrored disk was closed: %s", why)
	return nil
}

// GuardShutdown follows Run when the machine shuts down. Until ctx ends, writes are held only briefly: they would keep it from ending.
func (m *Manager) GuardShutdown(ctx context.Context) {
	for _, x := range m.mirrorsOnDisk() {
		go x.keepGuard(ctx)
		go func() {
			for flowed := time.Now(); ctx.Err() == nil; wait.For(ctx, guardPoll) {
				if !m.Held(x.system) {
					flowed = time.Now()
				} else if time.Since(flowed) > shutdownHold {
					_ = m.Abandon(ctx, x.system, "the machine is shutting down while writes to the mirror are blocked") // each look tries
				}
			}
		}()
	}
}

// shutDown takes the copy down once the programs have stopped. A replica leaves the record first, so that no write waits for it.
func (x *mirror) shutDown(ctx context.Context) error {
	own, err := x.look()
	if err != nil || own.Disk == reconcile.NoDisk {
		return err
	}
	s := x.cfg.Cluster.State()
	me, named := s.Replication.At(x.component).Replica(x.cfg.Node)
	if named && own.Link == reconcile.LinkInSync && !s.PolicyOf(x.component).Strict {
		_ = x.markAsync(ctx, x.component, me) // else the primary does
	}
	if own.Primary {
		if err := x.demote(ctx); err != nil {
			return x.Abandon(ctx, x.system, "the machine is shutting down: "+err.Error())
		}
	}
	if err := x.down(ctx); err != nil {
		return err
	}
	return x.recordCleanStop(ctx)
}
