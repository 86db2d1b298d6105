package data

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
)

// PreviewOptions are the arguments of directory.PreviewOf.
type PreviewOptions struct {
	NoCache    bool // all files count as changed
	MaxEntries uint64
	Deadline   time.Time
}

// Preview looks at the files that a module gives as its dump, as they would be captured: see directory.PreviewOf.
func (d *Store) Preview(ctx context.Context, s *state.State, t Target, files statedir.Locator, how PreviewOptions) (directory.Preview, error) {
	d.UseKey(s)
	p, _, err := files.Locate(ctx, t.Instance, false)
	if err != nil {
		return directory.Preview{}, DumpError{err}
	}
	opts := snapshotstore.StateOptions{Name: t.Spec.CustodyKey(), CacheDir: t.scanCache(), NoCache: how.NoCache}
	if d.cfg.Keys != nil {
		if keys := d.cfg.Keys.All(opts.Name); len(keys) > 0 { // Key may write to the log, which a plan must not
			opts.Key = &keys[len(keys)-1]
		}
	}
	if t.Mirror != nil {
		opts.RoomToClone = roomToClone
	}
	return d.cfg.Objects.PreviewState(ctx, p.Dir, opts, how.MaxEntries, how.Deadline)
}

// StoredSize is that of snapshotstore.Store.
func (d *Store) StoredSize(chunk []byte) int { return d.cfg.Objects.StoredSize(chunk) }

// Lack returns how many of the bytes by which a component's snapshot grows the store do not fit, even after history
// has given way. It is 0 if a remote can take the snapshot.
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
