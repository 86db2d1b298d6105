package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/pgserver"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// A standby is broken after so long without progress, although its primary runs. One that takes no queries shows only its segment.
const (
	segmentTimeout  = 20 * time.Second // after that, it is taken to wait for WAL
	starvedTimeout  = time.Minute
	recoveryTimeout = 15 * time.Minute
)

// mend asks the primary about data that are not in sync, and does what they need.
func (r *replica) mend(ctx context.Context, s *state.State, standby pgserver.Standby, d local) error {
	offer, err := r.askOffer(ctx, s, d)
	if err != nil {
		r.trouble.advanced = time.Now()
		return transient{err}
	}
	if offer.Major != standby.Major {
		return fmt.Errorf("the primary runs PostgreSQL %d, but this node has %d in %s: install the same version", offer.Major, standby.Major, standby.Bin)
	}
	if err := standby.SetPassword(offer.Password); err != nil {
		return fmt.Errorf("cannot store the replica's password: %w", err)
	}
	if d.role != pgserver.Replica && standby.Runs() && time.Since(r.trouble.since) < starvedTimeout {
		return transient{errors.New("the former primary still runs")}
	}
	d = r.describe(ctx, standby, d)
	switch how, why := remedyFor(d, offer); {
	case how == follow && d.replay.Streaming:
		r.problem = ""
		return nil
	case how == follow:
		return nil
	case how == rewind && !r.trouble.checkpointed:
		// pg_rewind reads the primary's timeline from its last checkpoint. That may drop WAL, so the next offer decides.
		if _, err := r.ask(ctx, r.task.primary, checkpointTimeout, Question{Kind: askCheckpoint, Component: r.component}); err != nil {
			return transient{err}
		}
		r.trouble.checkpointed = true
		return nil
	case d.broken && r.trouble.cloned && d.lineage == offer.Lineage:
		if r.trouble.deaths >= maxFailures {
			return nil // its last words say more
		}
		return fmt.Errorf("a new clone does not stream from %s: see isonomia logs %s", s.NodeName(r.task.primary), standby.In.Service)
	case time.Now().Before(r.trouble.copyAfter):
		return nil
	default:
		return r.counted(r.rebuild(ctx, s, standby, d, offer, how, why))
	}
}

func (r *replica) askOffer(ctx context.Context, s *state.State, d local) (pgserver.Offer, error) {
	var a Answer
	err := errors.New("the primary does not run")
	if server, _ := reconcile.ReplicatedServer(s, r.component); server.Node == r.task.primary && server.Phase == state.Active {
		detached := d.role != pgserver.Replica || d.replay.Position != 0 && !d.replay.Streaming
		a, err = r.ask(ctx, r.task.primary, requestTimeout, Question{Kind: askOffer, Component: r.component, Detached: detached})
	}
	r.locked(func() {
		if r.unanswered = cmp.Or(r.unanswered, time.Now()); err == nil {
			r.unanswered = time.Time{}
		}
	})
	return a.Offer, err
}

// describe completes d. What cannot be read stays zero, and so leads to a clone.
func (r *replica) describe(ctx context.Context, standby pgserver.Standby, d local) local {
	d.lineage, _ = standby.Lineage()
	d.timeline, _ = standby.Timeline()
	if d.role != pgserver.NoData {
		d.checkpoint, _ = standby.LastCheckpoint(ctx)
	}
	t, timeout := &r.trouble, recoveryTimeout
	segment := standby.Recovering()
	if position := cmp.Or(d.replay.Position, segment, d.checkpoint.Position); position != t.position || t.advanced.IsZero() || r.cfg.Offline() {
		t.position, t.advanced = position, time.Now()
	}
	if d.replay.Starved {
		timeout = starvedTimeout
	}
	if d.replay.Position == 0 && segment != 0 && time.Since(t.advanced) > segmentTimeout {
		d.replay = pgserver.Replay{Starved: true, Position: segment}
	}
	d.broken, d.rewound = d.broken || !d.replay.Streaming && time.Since(t.advanced) > timeout, t.rewound
	return d
}

// counted delays the next copy after a failure. Only a full disk is a problem at once.
func (r *replica) counted(err error) error {
	if err == nil || errors.As(err, &transient{}) {
		return err
	}
	r.trouble.failures++
	r.trouble.copyAfter = time.Now().Add(min(reconcile.Backoff(r.trouble.failures), copyPause))
	if r.trouble.failures < maxFailures && !disk.IsFull(err) {
		r.cfg.Log.Info("making a replica", "server", r.component, "err", err)
		return transient{err}
	}
	return err
}

// rebuild applies a remedy. The data change only after the log has accepted that this node is a replica, and not in sync.
func (r *replica) rebuild(ctx context.Context, s *state.State, standby pgserver.Standby, d local, offer pgserver.Offer, how remedy, why string) error {
	if how == clone {
		if err := r.checkRoom(ctx, standby); err != nil {
			return err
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
	if how == demote {
		return standby.Demote(rule)
	}
	if mereCopy := d.role == pgserver.Replica && d.lineage == offer.Lineage; d.role != pgserver.NoData && !mereCopy && !r.trouble.saved {
		server, _ := reconcile.ReplicatedServer(s, r.component)
		if err := r.cfg.KeepStray(ctx, server.InstanceSpec, standby.In, d.lineage == offer.Lineage); err != nil {
			return err
		}
		r.trouble.saved = true
	}
	return r.copy(ctx, s, standby, offer.Lineage, how, why)
}

func (r *replica) checkRoom(ctx context.Context, standby pgserver.Standby) error {
	a, err := r.ask(ctx, r.task.primary, checkpointTimeout, Question{Kind: askSize, Component: r.component})
	if err != nil {
		return transient{err}
	}
	if err := cmp.Or(r.stop(ctx), standby.DropCopy(), disk.RoomFor(string(standby.Layout), a.Size)); err != nil {
		return fmt.Errorf("there is no room for a replica in %s: %w", standby.Layout, err)
	}
	return nil
}

func (r *replica) copy(ctx context.Context, s *state.State, standby pgserver.Standby, lineage string, how remedy, why string) error {
	progress := func(done, total int64) { r.locked(func() { r.clone = Clone{r.component, done, total} }) }
	defer progress(0, 0)
	kind, did, work := api.EventClone, "cloned", standby.Clone
	if how == rewind {
		kind, did, work = api.EventRewind, "rewound", standby.Rewind
	}
	r.cfg.AwaitRoutes(ctx, s)
	began := time.Now()
	if err := work(ctx, pgserver.Source{Upstream: r.upstream(s), Lineage: lineage, Progress: progress}); err != nil {
		return fmt.Errorf("the replica cannot be %s: %w", did, err)
	}
	r.trouble, r.problem = trouble{since: time.Now(), rewound: true, cloned: how == clone}, ""
	r.emit(kind, r.component, "the replica on %s was %s from %s in %v: %s", s.NodeName(r.cfg.Node), did, s.NodeName(r.task.primary), time.Since(began).Round(time.Millisecond), why)
	return nil
}
