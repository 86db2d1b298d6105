package data

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// refusalLasts keeps a node from fetching, again and again, a copy that does not fit.
const refusalLasts = time.Hour

// refusal is the last copy of a state that found no room.
type refusal struct {
	why  error
	at   time.Time
	free int64 // before it began
}

func (r refusal) stands(free int64) bool {
	return time.Since(r.at) < refusalLasts && free <= r.free+budget.Small
}

// FetchCopy is Fetch for a node that is to be a holder, within the disk's budget.
func (d *Store) FetchCopy(ctx context.Context, s *state.State, snap state.Snapshot, dataDir string) error {
	if whole, _ := d.Has(ctx, snap); whole || s.IsAwaited(snap) { // Fetch meets that error too
		return d.Fetch(ctx, s, snap)
	}
	space, err := disk.SpaceAt(dataDir)
	if err != nil {
		return err
	}
	found, _ := d.refused.Load(snap.CustodyKey())
	if last, _ := found.(refusal); last.stands(space.Free) {
		return last.why
	}
	if err = d.fetchWithinBudget(ctx, s, snap, dataDir); disk.IsFull(err) {
		d.refused.Store(snap.CustodyKey(), refusal{err, time.Now(), space.Free})
	} else if err == nil {
		d.refused.Delete(snap.CustodyKey())
	}
	return err
}

func (d *Store) fetchWithinBudget(ctx context.Context, s *state.State, snap state.Snapshot, dataDir string) error {
	need, err := d.roomForCopy(ctx, s, snap)
	if err != nil {
		return err
	}
	if err := d.admit(ctx, dataDir, need); err != nil {
		return err
	}
	return withinBudget(ctx, dataDir, nil, func(ctx context.Context) error { return d.Fetch(ctx, s, snap) })
}

// roomForCopy estimates low, unless a try in vain would be a download from a remote.
func (d *Store) roomForCopy(ctx context.Context, s *state.State, snap state.Snapshot) (int64, error) {
	if snap.Remote == "" {
		return snap.Stored, nil
	}
	root, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return 0, err
	}
	if err := d.Reach(ctx, s, snap); err != nil {
		return 0, err
	}
	return d.cfg.Objects.Lacking(ctx, root)
}
