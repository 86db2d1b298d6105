package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

type archiveRun struct {
	*Manager
	state     *state.State
	target    data.Target
	server    engine.ChainSource
	cut       engine.Cut
	head      state.Snapshot // newest snapshot of the WAL chain being extended; its ID is empty if there is no such chain
	gap       time.Time      // end time of a WAL chain that cannot be continued because WAL is missing
	unreached state.Archive  // the WAL chain that cannot be continued, if no running node stores it
	stranded  bool           // adding WAL has been failing for a long time, and a base backup may be tried now
}

type archiveMode int

const (
	archivePartialSegment archiveMode = iota // do not switch the WAL segment, which would send its unused rest to the replicas
	archiveWholeSegment
	archiveWithBaseBackup
)

// archiveWALToChain adds the newest WAL to the server's chain. It then takes a new base backup if no chain can be continued, or if the mode asks for it.
func (m *Manager) archiveWALToChain(ctx context.Context, ar *archiver, r state.Instance, how archiveMode, label func(*state.Snapshot)) (state.Snapshot, error) {
	w, base := &archiveRun{Manager: m, stranded: snapshots.ChainStranded(ar.wal.since, time.Now()) && time.Now().After(ar.base.retry)}, how == archiveWithBaseBackup
	err := w.connectAndMarkWALEnd(ctx, r, how)
	if err == nil && base {
		err = w.extendChain(ctx, nil)
	} else if err == nil {
		err = w.extendChain(ctx, label)
	}
	if err == nil && (base || w.head.ID == "") {
		err = w.startNewChain(ctx, label)
		if ar.base.recordResult(err, maxBaseBackupBackoff); w.head.ID != "" && err != nil { // only the base backup failed; the old WAL chain is still being extended
			ar.wal.recordResult(nil, 0)
			return w.head, err
		}
	}
	if ar.wal.recordResult(err, snapshots.ArchiveEvery); err == nil {
		ar.cut, ar.lastChecked, ar.replicaSyncIndex = w.cut, time.Now(), lastReplicaSyncIndex(w.state, r.CustodyKey())
	}
	return w.head, err
}

func (w *archiveRun) connectAndMarkWALEnd(ctx context.Context, r state.Instance, how archiveMode) error {
	if err := w.connectToServer(ctx, r); err != nil {
		return err
	}
	return w.markWALEnd(ctx, how)
}

func (w *archiveRun) connectToServer(ctx context.Context, r state.Instance) (err error) {
	if w.state, err = w.cfg.Cluster.Read(ctx); err != nil { // without a quorum, the snapshot could not be recorded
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

// markWALEnd marks the current end of the server's WAL, and finds the chain to which the WAL up to there can be added.
func (w *archiveRun) markWALEnd(ctx context.Context, how archiveMode) (err error) {
	cut := w.server.Cut
	if how == archivePartialSegment {
		cut = w.server.CutWithin
	}
	w.cut, err = cut(ctx)
	w.head, _ = snapshots.OpenChain(w.state, w.target.Spec.CustodyKey(), w.cut.Lineage)
	return err
}

// extendChain adds the WAL up to the marked end to the open chain. If WAL is missing, it notes the gap and gives up that chain.
func (w *archiveRun) extendChain(ctx context.Context, label func(*state.Snapshot)) error {
	if w.head.ID == "" {
		return nil
	}
	next, err := w.cfg.Store.Extend(ctx, w.cfg.Cluster.State(), w.server, w.head, w.cut)
	if w.stranded && errors.As(err, new(data.RemoteError)) { // try a new base backup; the old WAL chain stays open if there is no room for that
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
	return w.recordSnapshot(ctx, next, label)
}

// startNewChain takes a base backup. The previous chain gets the WAL written during the backup, so that every point in time stays recoverable.
func (w *archiveRun) startNewChain(ctx context.Context, label func(*state.Snapshot)) error {
	snap, end, err := w.cfg.Store.BaseBackupAcrossGap(ctx, w.state, w.target, w.server, w.cut, w.unreached)
	if err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	w.cut = end
	if err := w.extendChain(ctx, nil); err != nil {
		return err
	}
	snap.Archive.GapSince = w.gap
	return w.recordSnapshot(ctx, snap, label)
}

func (w *archiveRun) recordSnapshot(ctx context.Context, snap state.Snapshot, label func(*state.Snapshot)) error {
	if snap.Why, snap.Archive.Routine = WhyRoutine, label == nil; label != nil {
		label(&snap)
	}
	snap, err := w.cfg.Record(ctx, w.target.Spec, snapshots.WithContents(w.state, snap))
	if err == nil {
		w.head = snap
	}
	return err
}
