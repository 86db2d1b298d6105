package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// chainWork is one turn of an archiver.
type chainWork struct {
	*Manager
	state     *state.State
	target    data.Target
	server    engine.ChainSource
	cut       engine.Cut
	head      state.Snapshot // of the open chain; no ID: there is none
	gap       time.Time      // where a chain ends that cannot be continued
	unreached state.Archive  // that chain, if no node that is up has it
	stranded  bool           // adding WAL has failed for long, and no base backup has just failed
}

// extent is how much a turn does.
type extent int

const (
	withinSegment extent = iota // the present segment goes on, so the replicas are not sent its rest
	wholeSegment
	withBase
)

// addToChain adds the newest WAL to the server's chain. It then begins a new one, if it must or is told to.
func (m *Manager) addToChain(ctx context.Context, ar *archiver, r state.Instance, how extent, label func(*state.Snapshot)) (state.Snapshot, error) {
	w, base := &chainWork{Manager: m, stranded: plan.ChainStranded(ar.wal.since, time.Now()) && time.Now().After(ar.base.retry)}, how == withBase
	err := w.open(ctx, r, how)
	if err == nil && base {
		err = w.extend(ctx, nil)
	} else if err == nil {
		err = w.extend(ctx, label)
	}
	if err == nil && (base || w.head.ID == "") {
		err = w.begin(ctx, label)
		if ar.base.note(err, baseRetry); w.head.ID != "" && err != nil { // the old chain goes on
			ar.wal.note(nil, 0)
			return w.head, err
		}
	}
	if ar.wal.note(err, plan.ArchiveEvery); err == nil {
		ar.cut, ar.looked, ar.members = w.cut, time.Now(), lastJoined(w.state, r.CustodyKey())
	}
	return w.head, err
}

func (w *chainWork) open(ctx context.Context, r state.Instance, how extent) error {
	if err := w.connect(ctx, r); err != nil {
		return err
	}
	return w.mark(ctx, how)
}

func (w *chainWork) connect(ctx context.Context, r state.Instance) (err error) {
	if w.state, err = w.cfg.Cluster.Read(ctx); err != nil { // without a quorum nothing could be recorded
		return err
	}
	if w.target, err = w.cfg.Target(w.state, r); err != nil {
		return err
	}
	module, archives := w.cfg.Modules[r.Spec.Type]
	if !archives {
		return fmt.Errorf("type %q: services of this type have no WAL", r.Spec.Type)
	}
	w.server, err = module.ChainSource(ctx, w.target.Instance)
	return err
}

// mark cuts the WAL, and finds the chain that it continues.
func (w *chainWork) mark(ctx context.Context, how extent) (err error) {
	cut := w.server.Cut
	if how == withinSegment {
		cut = w.server.CutWithin
	}
	w.cut, err = cut(ctx)
	w.head, _ = plan.OpenChain(w.state, w.target.Spec.CustodyKey(), w.cut.Lineage)
	return err
}

// extend brings the open chain up to the cut, or closes it with a gap.
func (w *chainWork) extend(ctx context.Context, label func(*state.Snapshot)) error {
	if w.head.ID == "" {
		return nil
	}
	next, err := w.cfg.Store.Extend(ctx, w.cfg.Cluster.State(), w.server, w.head, w.cut)
	if w.stranded && errors.As(err, new(data.RemoteError)) { // it stays open if no new one finds room
		w.head, w.gap = state.Snapshot{}, w.head.Archive.Until
		return nil
	}
	if errors.Is(err, engine.ErrGap) {
		w.cfg.Emit(api.EventArchiveGap, w.target.Spec, "the WAL archive cannot be continued after %s, so a base backup is taken: %v", w.head.Archive.Until.UTC().Format(time.RFC3339), err)
		if !state.HeldByOther(w.cfg.Cluster.State(), w.head, "") {
			w.unreached = w.head.Archive
		}
		w.head, w.gap = state.Snapshot{}, w.head.Archive.Until
		return nil
	}
	if err != nil {
		return fmt.Errorf("add WAL to snapshot %d: %w", w.head.Generation, err)
	}
	return w.record(ctx, next, label)
}

// begin takes a base backup. The chain before it gets the WAL of the meantime, so that no time is left out.
func (w *chainWork) begin(ctx context.Context, label func(*state.Snapshot)) error {
	snap, end, err := w.cfg.Store.BaseBackupAcrossGap(ctx, w.state, w.target, w.server, w.cut, w.unreached)
	if err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	w.cut = end
	if err := w.extend(ctx, nil); err != nil {
		return err
	}
	snap.Archive.GapSince = w.gap
	return w.record(ctx, snap, label)
}

func (w *chainWork) record(ctx context.Context, snap state.Snapshot, label func(*state.Snapshot)) error {
	if snap.Why, snap.Archive.Routine = WhyRoutine, label == nil; label != nil {
		label(&snap)
	}
	snap, err := w.cfg.Record(ctx, w.target.Spec, plan.WithContents(w.state, snap))
	if err == nil {
		w.head = snap
	}
	return err
}
