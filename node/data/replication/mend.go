package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// repairReplica asks the primary for its history, diagnoses why the replica's data is not in sync, and applies the remedy.
func (r *replicaLoop) repairReplica(ctx context.Context, s *state.State, standby engine.Server, seen engine.Symptoms) error {
	offer, err := r.requestPrimaryHistory(ctx, s, seen)
	if err != nil || r.cfg.Offline() { // a lack of progress is not the standby's fault while the primary is unreachable
		r.history.progress.Since = time.Now()
	}
	if err != nil {
		return transientError{fmt.Errorf("%s does not allow the replica to stream WAL: %w", s.NodeName(r.task.primary), err)}
	}
	if err := standby.Accept(offer); err != nil {
		return err
	}
	if seen.Role != engine.Replica && standby.Runs() && time.Since(r.history.since) < reconcile.FormerPrimaryGrace {
		return transientError{errors.New("the former primary is still running on this node, and must stop before it can become a replica")}
	}
	d := standby.Diagnose(ctx, offer, seen, &r.history.progress)
	if r.history.misreads++; d.Unreadable == nil {
		r.history.misreads = 0
	}
	switch {
	case d.Remedy == engine.Follow && r.history.misreads >= maxStandbyFailuresUnreported: // the standby may be running from its cache; a restart shows whether the data is damaged
		return cmp.Or(r.stopStandby(ctx), fmt.Errorf("the replica's data cannot be read: %w", d.Unreadable))
	case d.Remedy == engine.Follow && seen.Replay.Streaming:
		r.problem = ""
		return nil
	case d.Remedy == engine.Follow && seen.Replay.Starved:
		up := r.primaryAddress(s)
		return transientError{fmt.Errorf("the replica receives no WAL stream from %s, at %s port %d: check the firewalls, and the replica's log", s.NodeName(r.task.primary), up.Host, up.Port)}
	case d.Remedy == engine.Follow: // the standby is replaying WAL that it has already received
		r.history.errorStreak = transientErrorStreak{}
		return nil
	case d.Unreadable != nil && r.history.misreads < maxStandbyFailuresUnreported: // one failed read is no proof of damage
		return transientError{d.Unreadable}
	case d.Remedy == engine.Rewind && !r.history.checkpointed:
		// pg_rewind reads the primary's timeline from its last checkpoint. A checkpoint may delete WAL, so diagnose again afterwards.
		if _, err := r.ask(ctx, r.task.primary, checkpointTimeout, Question{Kind: askCheckpoint, Component: r.component}); err != nil {
			return transientError{fmt.Errorf("the primary did not write the checkpoint that pg_rewind needs: %w", err)}
		}
		r.history.checkpointed = true
		return nil
	case d.Broken && r.history.cloned && d.Related:
		if r.history.crashes >= maxStandbyFailuresUnreported {
			return nil // the error from the standby's crash is more informative
		}
		_, service, _ := state.SplitCustodyKey(r.component)
		return fmt.Errorf("the newly cloned replica does not stream from %s: see isonomia logs %s", s.NodeName(r.task.primary), service)
	case time.Now().Before(r.history.copyAfter):
		return nil
	default:
		return r.backOffAfterFailure(r.rebuildReplicaData(ctx, s, standby, seen.Role, offer.Lineage, d))
	}
}

func (r *replicaLoop) requestPrimaryHistory(ctx context.Context, s *state.State, seen engine.Symptoms) (engine.Offer, error) {
	var a Answer
	err := errors.New("the primary is not running")
	if server, _ := reconcile.ReplicatedServer(s, r.component); server.Node == r.task.primary && server.Phase == state.Active {
		idle := seen.Replay.Position != 0 && !seen.Replay.Streaming
		detached := seen.Role != engine.Replica || idle
		a, err = r.ask(ctx, r.task.primary, requestTimeout, Question{Kind: askConnectionOffer, Component: r.component, Detached: detached})
	}
	r.withLock(func() {
		if r.unansweredSince = cmp.Or(r.unansweredSince, time.Now()); err == nil {
			r.unansweredSince = time.Time{}
		}
	})
	return a.Offer, err
}

// backOffAfterFailure delays the next clone or rewind. The first few failures count as transient, except for a full disk.
func (r *replicaLoop) backOffAfterFailure(err error) error {
	if err == nil || errors.As(err, &transientError{}) {
		return err
	}
	r.history.failures++
	r.history.copyAfter = time.Now().Add(min(reconcile.Backoff(r.history.failures), maxCloneOrRewindBackoff))
	if r.history.failures < maxStandbyFailuresUnreported && !disk.IsFull(err) {
		r.cfg.Log.Info("making a replica of a database server failed", "server", r.component, "err", err)
		return transientError{err}
	}
	return err
}

// rebuildReplicaData demotes, rewinds or clones the data. It changes the data only after the Raft log has confirmed that this node is a replica and not in sync.
func (r *replicaLoop) rebuildReplicaData(ctx context.Context, s *state.State, standby engine.Server, role engine.Role, lineage string, d engine.Diagnosis) error {
	if d.Remedy == engine.Clone {
		if err := r.checkDiskSpaceForClone(ctx, standby); err != nil {
			return err
		}
		if err := r.cfg.Entrust(ctx, r.component); err != nil {
			return transientError{fmt.Errorf("the replica's node cannot get the encryption key for the snapshots: %w", err)}
		}
	}
	if err := r.stopAndMarkOutOfSync(ctx, s); err != nil {
		return err
	}
	r.reportPortAndProblem(ctx)
	rule := state.CommitRuleOf(s, r.component, r.cfg.Node)
	if err := standby.Release(ctx, rule); err != nil {
		return err
	}
	defer wait.Wake(r.wake)
	if d.Remedy == engine.Demote {
		return standby.Demote(rule)
	}
	if mereCopy := role == engine.Replica && d.Related && !d.HadMore; role != engine.NoData && !mereCopy && !r.history.saved {
		server, _ := reconcile.ReplicatedServer(s, r.component)
		if err := r.cfg.KeepStray(ctx, server.InstanceSpec, valueOfOldData(d)); err != nil {
			return err
		}
		r.history.saved = true
	}
	return r.cloneOrRewind(ctx, s, standby, lineage, d)
}

func valueOfOldData(d engine.Diagnosis) Worth {
	switch {
	case d.HadMore:
		return LostCommits
	case d.Related:
		return Unacknowledged
	}
	return OtherHistory
}

func (r *replicaLoop) checkDiskSpaceForClone(ctx context.Context, standby engine.Server) error {
	a, err := r.ask(ctx, r.task.primary, checkpointTimeout, Question{Kind: askDataSize, Component: r.component})
	if err != nil {
		return transientError{fmt.Errorf("the primary did not report the size of its data: %w", err)}
	}
	if err := r.stopStandby(ctx); err != nil { // a clone started before the agent restarted may still be writing
		return err
	}
	if err := standby.DropCopy(); err != nil {
		return fmt.Errorf("the files of an interrupted clone cannot be removed: %w", err)
	}
	dir := r.cfg.StateDir(r.component)
	if err := disk.RoomFor(dir, a.Size); err != nil {
		return fmt.Errorf("there is not enough disk space for a replica in %s: %w", dir, err)
	}
	return nil
}

func (r *replicaLoop) cloneOrRewind(ctx context.Context, s *state.State, standby engine.Server, lineage string, d engine.Diagnosis) error {
	progress := func(done, total int64) {
		r.withLock(func() { r.clone = Clone{r.component, done, total} })
		if done > 0 && r.history.errorStreak != (transientErrorStreak{}) { // the clone makes progress, so reset the error streak; otherwise a long clone would be reported as stalled
			r.history.errorStreak = transientErrorStreak{}
			r.reportPortAndProblem(ctx)
		}
	}
	defer progress(0, 0)
	kind, did, work := api.EventClone, "cloned", standby.Clone
	if d.Remedy == engine.Rewind {
		kind, did, work = api.EventRewind, "rewound", standby.Rewind
	}
	r.cfg.AwaitRoutes(ctx, s)
	began := time.Now()
	if err := work(ctx, engine.Source{Upstream: r.primaryAddress(s), Lineage: lineage, Progress: progress}); err != nil {
		return fmt.Errorf("the replica cannot be %s: %w", did, err)
	}
	r.history, r.problem = repairHistory{since: time.Now(), rewound: true, cloned: d.Remedy == engine.Clone}, ""
	r.emitEvent(kind, r.component, "the replica on %s was %s from %s in %v: %s", s.NodeName(r.cfg.Node), did, s.NodeName(r.task.primary), time.Since(began).Round(time.Millisecond), d.Why)
	return nil
}
