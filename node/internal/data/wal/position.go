package wal

import (
	"context"
	"errors"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Position is a snapshot of a chain in steps, so that it can end at the moment at which other stores are paused.
type Position struct {
	work     *chainWork
	archiver *archiver
}

// Reserve waits until the archive of a running server is idle. It fails if there is no sound chain to continue.
func (m *Manager) Reserve(ctx context.Context, r state.Instance) (_ *Position, ok bool) {
	p := &Position{work: &chainWork{Manager: m}, archiver: m.archiverOf(r.CustodyKey())}
	select {
	case p.archiver.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, false
	}
	if p.work.connect(ctx, r) == nil { // the archiver reports what is wrong
		newest, _ := p.work.state.NewestSnapshot(r.CustodyKey(), nil)
		ok = newest.IsChain() && !plan.ChainVerdict(p.work.state, newest).Bad()
	}
	if !ok {
		p.Release()
	}
	return p, ok
}

// Release lets the archive go on.
func (p *Position) Release() { <-p.archiver.turn }

// Mark notes where the server's WAL ends now.
func (p *Position) Mark(ctx context.Context) error {
	if err := p.work.mark(ctx, withinSegment); err != nil {
		return err
	}
	return p.checkChain()
}

// Record adds the WAL up to the mark to the chain.
func (p *Position) Record(ctx context.Context, label func(*state.Snapshot)) (state.Snapshot, error) {
	if err := p.work.extend(ctx, label); err != nil {
		return state.Snapshot{}, err
	}
	if err := p.checkChain(); err != nil {
		return state.Snapshot{}, err
	}
	p.archiver.cut = p.work.cut
	p.archiver.looked = time.Now()
	return p.work.head, nil
}

func (p *Position) checkChain() error {
	if p.work.head.ID == "" {
		return errors.New("the WAL archive needs a new base backup first, before it can be continued")
	}
	return nil
}
