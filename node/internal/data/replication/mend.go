package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// mend asks the primary about data that are not in sync, and does what they need.
func (r *replica) mend(ctx context.Context, s *state.State, standby engine.Server, seen engine.Symptoms) error {
	offer, err := r.askOffer(ctx, s, seen)
	if err != nil || r.cfg.Offline() { // a standstill is not the standby's fault then
		r.trouble.progress.Since = time.Now()
	}
	if err != nil {
		return transient{fmt.Errorf("%s does not allow the replica to stream WAL: %w", s.NodeName(r.task.primary), err)}
	}
	if err := standby.Accept(offer); err != nil {
		return err
	}
	if seen.Role != engine.Replica && standby.Runs() && time.Since(r.trouble.since) < reconcile.FormerPrimaryGrace {
		return transient{errors.New("the former primary is still running on this node, and must stop before it can become a replica")}
	}
	d := standby.Diagnose(ctx, offer, seen, &r.trouble.progress)
	if r.trouble.misreads++; d.Unreadable == nil {
		r.trouble.misreads = 0
	}
	switch {
	case d.Remedy == engine.Follow && r.trouble.misreads >= maxFailures: // it may run on what it has in memory; its next start decides
		return cmp.Or(r.stop(ctx), fmt.Errorf("the replica's data cannot be read: %w", d.Unreadable))
	case d.Remedy == engine.Follow && seen.Replay.Streaming:
		r.problem = ""
		return nil
	case d.Remedy == engine.Follow && seen.Replay.Starved:
		up := r.upstream(s)
		return transient{fmt.Errorf("the replica receives no WAL stream from %s, at %s port %d: check the firewalls, and the replica's log", s.NodeName(r.task.primary), up.Host, up.Port)}
	case d.Remedy == engine.Follow: // it replays what it has
		r.trouble.holdup = holdup{}
		return nil
	case d.Unreadable != nil && r.trouble.misreads < maxFailures: // one failed read is no proof of damage
		return transient{d.Unreadable}
	case d.Remedy == engine.Rewind && !r.trouble.checkpointed:
		// A rewind reads the primary's timeline from its last checkpoint. That may drop WAL, so the next offer decides.
		if _, err := r.ask(ctx, r.task.primary, checkpointTimeout, Question{Kind: askCheckpoint, Component: r.component}); err != nil {
			return transient{fmt.Errorf("the primary did not write the checkpoint that pg_rewind needs: %w", err)}
		}
		r.trouble.checkpointed = true
		return nil
	case d.Broken && r.trouble.cloned && d.Related:
		if r.trouble.deaths >= maxFailures {
			return nil // its last words say more
		}
		_, service, _ := state.SplitCustodyKey(r.component)
		return fmt.Errorf("the newly cloned replica does not stream from %s: see isonomia logs %s", s.NodeName(r.task.primary), service)
	case time.Now().Before(r.trouble.copyAfter):
		return nil
	default:
		return r.counted(r.rebuild(ctx, s, standby, seen.Role, offer.Lineage, d))
	}
}

func (r *replica) askOffer(ctx context.Context, s *state.State, seen engine.Symptoms) (engine.Offer, error) {
	var a Answer
	err := errors.New("the primary is not running")
	if server, _ := reconcile.ReplicatedServer(s, r.component); server.Node == r.task.primary && server.Phase == state.Active {
		idle := seen.Replay.Position != 0 && !seen.Replay.Streaming
		detached := seen.Role != engine.Replica || idle
		a, err = r.ask(ctx, r.task.primary, requestTimeout, Question{Kind: askOffer, Component: r.component, Detached: detached})
	}
	r.locked(func() {
		if r.unanswered = cmp.Or(r.unanswered, time.Now()); err == nil {
			r.unanswered = time.Time{}
		}
	})
	return a.Offer, err
}

// counted delays the next copy after a failure. Only a full disk is a problem at once.
func (r *replica) counted(err error) error {
	if err == nil || errors.As(err, &transient{}) {
		return err
	}
	r.trouble.failures++
	r.trouble.copyAfter = time.Now().Add(min(reconcile.Backoff(r.trouble.failures), copyPause))
	if r.trouble.failures < maxFailures && !disk.IsFull(err) {
		r.cfg.Log.Info("making a replica of a database server failed", "server", r.component, "err", err)
		return transient{err}
	}
	return err
}

// rebuild applies a remedy. The data change only after the log has accepted that this node is a replica, and not in sync.
func (r *replica) rebuild(ctx context.Context, s *state.State, standby engine.Server, role engine.Role, lineage string, d engine.Diagnosis) error {
	if d.Remedy == engine.Clone {
		if err := r.checkRoom(ctx, standby); err != nil {
			return err
		}
		if err := r.cfg.Entrust(ctx, r.component); err != nil {
			return transient{fmt.Errorf("the replica's node cannot get the encryption key for the snapshots: %w", err)}
		}
	}
	if err := r.withdraw(ctx, s); err != nil {
		return err
	}
	r.report(ctx)
	rule := state.CommitRuleOf(s, r.component, r.cfg.Node)
	if err := standby.Release(ctx, rule); err != nil {
		return err
	}
	defer signal(r.wake)
	if d.Remedy == engine.Demote {
		return standby.Demote(rule)
	}
	if mereCopy := role == engine.Replica && d.Related && !d.HadMore; role != engine.NoData && !mereCopy && !r.trouble.saved {
		server, _ := reconcile.ReplicatedServer(s, r.component)
		if err := r.cfg.KeepStray(ctx, server.InstanceSpec, worthOf(d)); err != nil {
			return err
		}
		r.trouble.saved = true
	}
	return r.copy(ctx, s, standby, lineage, d)
}

func worthOf(d engine.Diagnosis) Worth {
	switch {
	case d.HadMore:
		return LostCommits
	case d.Related:
		return Unacknowledged
	}
	return OtherHistory
}

func (r *replica) checkRoom(ctx context.Context, standby engine.Server) error {
	a, err := r.ask(ctx, r.task.primary, checkpointTimeout, Question{Kind: askSize, Component: r.component})
	if err != nil {
		return transient{fmt.Errorf("the primary did not report the size of its data: %w", err)}
	}
	if err := r.stop(ctx); err != nil { // an earlier agent's copy may still be written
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

func (r *replica) copy(ctx context.Context, s *state.State, standby engine.Server, lineage string, d engine.Diagnosis) error {
	progress := func(done, total int64) {
		r.locked(func() { r.clone = Clone{r.component, done, total} })
		if done > 0 && r.trouble.holdup != (holdup{}) { // else a long copy would count as failing
			r.trouble.holdup = holdup{}
			r.report(ctx)
		}
	}
	defer progress(0, 0)
	kind, did, work := api.EventClone, "cloned", standby.Clone
	if d.Remedy == engine.Rewind {
		kind, did, work = api.EventRewind, "rewound", standby.Rewind
	}
	r.cfg.AwaitRoutes(ctx, s)
	began := time.Now()
	if err := work(ctx, engine.Source{Upstream: r.upstream(s), Lineage: lineage, Progress: progress}); err != nil {
		return fmt.Errorf("the replica cannot be %s: %w", did, err)
	}
	r.trouble, r.problem = trouble{since: time.Now(), rewound: true, cloned: d.Remedy == engine.Clone}, ""
	r.emit(kind, r.component, "the replica on %s was %s from %s in %v: %s", s.NodeName(r.cfg.Node), did, s.NodeName(r.task.primary), time.Since(began).Round(time.Millisecond), d.Why)
	return nil
}
