package data

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
)

// PreviewOptions are the arguments of directory.PreviewOf.
type PreviewOptions struct {
	NoCache    bool // if true, all files count as changed
	MaxEntries uint64
	Deadline   time.Time
}

// Preview measures the files that a snapshot of the target would capture, without storing them; see directory.PreviewOf.
func (d *Store) Preview(ctx context.Context, s *state.State, t Target, files statedir.Locator, how PreviewOptions) (directory.Preview, error) {
	d.UseKey(s)
	p, _, err := files.Locate(ctx, t.Instance, false)
	if err != nil {
		return directory.Preview{}, DumpError{err}
	}
	opts := snapshotstore.StateOptions{Name: t.Spec.CustodyKey(), HostPath: p.HostPath, CacheDir: t.scanCacheDir(), NoCache: how.NoCache}
	if d.cfg.Keys != nil {
		if keys := d.cfg.Keys.All(opts.Name); len(keys) > 0 { // d.Key is avoided because it may write to the log, which a plan must not do
			opts.Key = &keys[len(keys)-1]
		}
	}
	if t.Mirror != nil {
		opts.RoomToClone = freeSpaceToClone
	}
	return d.cfg.Objects.PreviewState(ctx, p.Dir, opts, how.MaxEntries, how.Deadline)
}

// StoredSize returns how many bytes a chunk would take in the snapshot store.
func (d *Store) StoredSize(chunk []byte) int { return d.cfg.Objects.StoredSize(chunk) }

// Lack returns how many bytes are missing on the disk if a snapshot grows the store by growth, even after old snapshots are evicted. It returns 0 if
// a backup remote can take the snapshot.
func (d *Store) Lack(s *state.State, component string, growth int64) int64 {
	space, err := disk.SpaceAt(d.cfg.Objects.Dir())
	if err != nil || d.remoteFor(component) != "" || space.Disk().Admits(growth) {
		return 0
	}
	held := map[string]int64{}
	for _, snap := range s.Snapshots.Refs("") {
		if slices.Contains(snap.Holders, d.cfg.Node) {
			held[snap.CustodyKey()] = snap.Size
		}
	}
	history := d.cfg.Objects.Stats().Disk
	for _, size := range held {
		history -= size
	}
	return max(growth-space.Budget()-max(history, 0), 0)
}
