package data

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const copyRefusalDuration = time.Hour

// snapshotCopyRefusal records the last attempt to fetch a copy of a service's snapshot that failed for lack of disk space.
type snapshotCopyRefusal struct {
	why  error
	at   time.Time
	free int64 // free disk space before the attempt
}

func (r snapshotCopyRefusal) stillApplies(free int64) bool {
	return time.Since(r.at) < copyRefusalDuration && free <= r.free+budget.Small
}

// FetchCopy is like Fetch, for a node that is to store an additional copy of the snapshot. It stays within the disk's budget.
func (d *Store) FetchCopy(ctx context.Context, s *state.State, snap state.Snapshot, dataDir string) error {
	if whole, _ := d.Has(ctx, snap); whole || s.IsAwaited(snap) { // an error of Has is ignored here, because Fetch reports it
		return d.Fetch(ctx, s, snap)
	}
	space, err := disk.SpaceAt(dataDir)
	if err != nil {
		return err
	}
	found, _ := d.refused.Load(snap.CustodyKey())
	if last, _ := found.(snapshotCopyRefusal); last.stillApplies(space.Free) {
		return last.why
	}
	if err = d.fetchWithinBudget(ctx, s, snap, dataDir); disk.IsFull(err) {
		d.refused.Store(snap.CustodyKey(), snapshotCopyRefusal{err, time.Now(), space.Free})
	} else if err == nil {
		d.refused.Delete(snap.CustodyKey())
	}
	return err
}

func (d *Store) fetchWithinBudget(ctx context.Context, s *state.State, snap state.Snapshot, dataDir string) error {
	need, err := d.estimateSpaceForCopy(ctx, s, snap)
	if err != nil {
		return err
	}
	if err := d.reserveSpace(ctx, dataDir, need); err != nil {
		return err
	}
	return runWithinDiskBudget(ctx, dataDir, nil, func(ctx context.Context) error { return d.Fetch(ctx, s, snap) })
}

// estimateSpaceForCopy estimates the disk space for a snapshot's copy. The estimate is low, except where a failed attempt would waste a download from a
// remote.
func (d *Store) estimateSpaceForCopy(ctx context.Context, s *state.State, snap state.Snapshot) (int64, error) {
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
