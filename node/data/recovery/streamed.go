package recovery

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// remoteToKeepSnapshotOn returns the remote on which a snapshot should stay because this disk cannot fit the given bytes twice (in the store and in
// the service's files). It returns "" if the snapshot should be downloaded.
func (r *Recoverer) remoteToKeepSnapshotOn(src *openedBackup, snap state.Snapshot, bytes int64) string {
	s := r.cfg.Replica.State()
	space, err := disk.SpaceAt(filepath.Dir(r.cfg.Scratch))
	if err != nil || !snap.Encrypted || 2*bytes <= space.Free-budget.Comfort(space.Size) {
		return ""
	}
	return src.reader.NameIn(s)
}

// streamSnapshot calls use with a snapshot whose file contents are read directly from the remote. Only its directory structure is put into the store.
func (s *openedBackup) streamSnapshot(ctx context.Context, store *snapshotstore.Store, snap state.Snapshot, use func(snapshotstore.Contents, snapshotstore.ID) error) error {
	root, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	component := snap.CustodyKey()
	from, err := store.Streaming(ctx, root, []snapshotstore.Source{s.reader.Source(backup.ScopeOf(component))}, s.reader.SnapshotKeys(s.state, component)...)
	if err == nil {
		err = use(from, root)
	}
	if err != nil {
		return fmt.Errorf("snapshot %d of %s in backup %s: %w", snap.Generation, snap.Service, s.backup.ID, err)
	}
	return nil
}

// downloadOrVerify downloads a snapshot for a recovery. If it does not fit, it is only read, so that damage shows before its system is created.
func (t *clusterRecovery) downloadOrVerify(ctx context.Context, snap state.Snapshot, key *[32]byte, progress func(done, total int64)) (state.Snapshot, error) {
	var all int64
	for _, other := range t.src.backup.Snapshots {
		all += other.Size
	}
	if snap.Remote = t.remoteToKeepSnapshotOn(t.src, snap, all); snap.Remote == "" {
		return t.downloadSnapshot(ctx, t.src, snap, key, progress)
	}
	return snap, t.src.streamSnapshot(ctx, t.cfg.Store, snap, func(from snapshotstore.Contents, root snapshotstore.ID) error {
		return from.ReadThrough(ctx, root, func(done int64) { progress(done, snap.Size) })
	})
}
