package wal

import (
	"context"
	"errors"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Position takes a WAL snapshot in separate steps, so that it can end exactly when the other services of a snapshot group are paused.
type Position struct {
	work     *archiveRun
	archiver *archiver
}

// Reserve waits until a running server's archiver is idle, and locks it. It fails if there is no undamaged chain to continue.
func (m *Manager) Reserve(ctx context.Context, r state.Instance) (_ *Position, ok bool) {
	p := &Position{work: &archiveRun{Manager: m}, archiver: m.archiverOf(r.CustodyKey())}
	select {
	case p.archiver.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, false
	}
	if p.work.connectToServer(ctx, r) == nil { // if connecting fails, the regular archiving run reports the cause
		newest, _ := p.work.state.NewestSnapshot(r.CustodyKey(), nil)
		ok = newest.IsChain() && !snapshots.ChainVerdict(p.work.state, newest).Bad()
	}
	if !ok {
		p.Release()
	}
	return p, ok
}

// Release unlocks the archiver, so that regular archiving continues.
func (p *Position) Release() { <-p.archiver.busy }

// Mark notes where the server's WAL ends now.
func (p *Position) Mark(ctx context.Context) error {
	if err := p.work.markWALEnd(ctx, archivePartialSegment); err != nil {
		return err
	}
	return p.checkChainContinuable()
}

// Record adds the WAL up to the position noted by Mark to the server's chain (base backup plus WAL), and returns the resulting snapshot.
func (p *Position) Record(ctx context.Context, label func(*state.Snapshot)) (state.Snapshot, error) {
	if err := p.work.extendChain(ctx, label); err != nil {
		return state.Snapshot{}, err
	}
	if err := p.checkChainContinuable(); err != nil {
		return state.Snapshot{}, err
	}
	p.archiver.cut = p.work.cut
	p.archiver.lastChecked = time.Now()
	return p.work.head, nil
}

func (p *Position) checkChainContinuable() error {
	if p.work.head.ID == "" {
		return errors.New("the WAL archive needs a new base backup first, before it can be continued")
	}
	return nil
}
