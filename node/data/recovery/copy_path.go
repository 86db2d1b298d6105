package recovery

import (
	"cmp"
	"context"
	"io"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// CopyPath is Copy for one path, and reads nothing else of the source. State never lists the result, a snapshot with only that path, which has the
// number and the time of its source. backupID is "" for a source in the cluster, whose objects come from sourcesOf.
func (r *Recoverer) CopyPath(ctx context.Context, s *state.State, to state.InstanceSpec, req api.CopySnapshotRequest, path string,
	sourcesOf func(state.Snapshot) []snapshotstore.Source) (part state.Snapshot, backupID string, err error) {
	key, err := r.cfg.Vault.Key(ctx, to.CustodyKey())
	if err != nil {
		return part, "", err
	}
	var sources []snapshotstore.Source
	var keys [][32]byte
	if req.FromBackup == "" {
		if part, err = clusterSnapshotCatalog(s, cmp.Or(req.FromSystem, to.System)).chooseSnapshot(s, to, req); err != nil {
			return part, "", err
		}
		sources, keys = sourcesOf(part), r.cfg.Vault.All(part.CustodyKey())
	} else {
		src, snap, err := r.openSnapshotInBackup(ctx, s, to, req)
		if err != nil {
			return part, "", err
		}
		defer src.close()
		part, backupID = snap, src.backup.ID
		sources, keys = []snapshotstore.Source{src.reader.Source(backup.ScopeOf(snap.CustodyKey()))}, src.reader.SnapshotKeys(src.state, snap.CustodyKey())
	}
	copyTree := func(tree, path string, opts snapshotstore.ImportOptions) (string, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		from, err := r.cfg.Store.Partial(ctx, sources, keys...)
		if err != nil {
			return "", err
		}
		return importExport(ctx, r.cfg.Store, tree, opts, func(root snapshotstore.ID, w io.Writer) error { return from.Export(ctx, root, path, w) })
	}
	opts := snapshotstore.ImportOptions{Key: key}
	if part.CustodyKey() != to.CustodyKey() { // as in reassignSnapshot
		opts.Foreign, opts.Owners, part.Facts = true, volumes.OwnersIn(s, to), ""
	}
	part.System, part.Service, part.Container = to.System, to.Service, to.Container
	part.Encrypted, part.Remote, part.Holders = key != nil, "", []string{r.cfg.Node}
	if part.ID, err = copyTree(part.ID, path, opts); err == nil && part.Facts != "" {
		part.Facts, err = copyTree(part.Facts, "", opts)
	}
	return part, backupID, err
}
