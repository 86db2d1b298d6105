package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Copy puts a snapshot from another system, a former service name or a backup into this node's store, for an instance's service. The caller records
// the result in State, and holds the store against garbage collection until then. For a database inside a server, the result may be a stray snapshot
// of that server.
func (r *Recoverer) Copy(ctx context.Context, s *state.State, to state.InstanceSpec, req api.CopySnapshotRequest) (out state.Snapshot, err error) {
	key, err := r.cfg.Vault.Key(ctx, to.CustodyKey())
	if err != nil {
		return out, err
	}
	system := cmp.Or(req.FromSystem, to.System)
	var snap state.Snapshot
	switch {
	case !req.At.IsZero():
		snap, err = r.fetchWALChainForTime(ctx, s, SourceServer(s, system, to), to, key, req)
	case req.FromBackup != "":
		snap, err = r.fetchFromBackup(ctx, s, to, key, req)
	default:
		if snap, err = clusterSnapshotCatalog(s, system).chooseSnapshot(s, to, req); err == nil {
			snap.Remote, err = "", r.cfg.FetchSnapshot(ctx, s, s.WithBackup(snap))
		}
	}
	if err != nil {
		return out, err
	}
	isOfCarrier := to.Server() != "" && snap.Container != to.Container
	if isOfCarrier {
		_, to.Service, to.Container = state.SplitCustodyKey(to.Carrier)
	}
	out, err = r.reassignSnapshot(ctx, s, snap, to)
	if forOneRestore := isOfCarrier || out.AwaitsRecovery() || req.FromComponent != ""; forOneRestore {
		out.Stray, out.Archive.Target = true, snap.At
	}
	return out, err
}

// reassignSnapshot turns a stored snapshot into a snapshot of the given instance's service, re-encrypting it if needed.
func (r *Recoverer) reassignSnapshot(ctx context.Context, s *state.State, snap state.Snapshot, to state.InstanceSpec) (out state.Snapshot, err error) {
	key, err := r.cfg.Vault.Key(ctx, to.CustodyKey())
	if err != nil {
		return out, err
	}
	out = state.Snapshot{System: to.System, Service: to.Service, Container: to.Container, Type: snap.Type, ID: snap.ID, Facts: snap.Facts, Size: snap.Size,
		Files: snap.Files, Ownership: snap.Ownership, Encrypted: key != nil, Server: snap.Server, Schema: snap.Schema, Node: r.cfg.Node, At: time.Now().UTC(),
		ProjectFiles: snap.ProjectFiles, Why: fmt.Sprintf("snapshot %d of system %s, of %s%s", snap.Generation, snap.System, formatTimestamp(snap.At), snap.Why)}
	if snap.Service != to.Service {
		out.Why += ", when its data were those of " + snap.Service
	}
	if to.IsImageServer() { // a server that runs from an image loads a volume's files unchanged
		out.Type = to.Spec.Type
	}
	if out.Remote = snap.Remote; out.Remote != "" {
		return out, nil
	}
	if from := snap.CustodyKey(); from == to.CustodyKey() && checkSnapshotKeys(ctx, r.cfg.Store, snap, r.cfg.Vault.All(from)) == nil {
		return out, nil
	}
	// Without its metadata (Facts), the snapshot loads like an imported archive: its roles, passwords and file owners outside containers are ignored.
	out.Facts, out.Ownership = "", true
	out.ID, err = reencryptTree(ctx, r.cfg.Store, r.cfg.Store, snap.ID, snapshotstore.ImportOptions{Foreign: true, Owners: volumes.OwnersIn(s, to), Key: key})
	return out, err
}

// openSnapshotInBackup opens the backup that a request names, and selects the snapshot in it. The caller must close the backup.
func (r *Recoverer) openSnapshotInBackup(ctx context.Context, s *state.State, to state.InstanceSpec, req api.CopySnapshotRequest) (src *openedBackup, snap state.Snapshot, err error) {
	cfg, err := remoteNamed(s, req.Remote)
	if err != nil {
		return nil, snap, err
	}
	if src, err = r.openBackup(ctx, s, cfg, req.FromBackup); err != nil {
		return nil, snap, err
	}
	if len(src.warnings) > 0 { // fail instead of warning, because this command shows no preview
		err = &api.Error{Code: api.CodeConflict, Message: src.warnings[0],
			Hint: fmt.Sprintf("The next readable backup is from %s: --from-backup %s", formatTimestamp(src.backup.Time), src.backup.ID)}
	} else {
		snap, err = snapshotCatalog{src.state, src.backup.Snapshots, "backup " + src.backup.ID}.chooseSnapshot(s, to, req)
	}
	if err != nil {
		src.close()
	}
	return src, snap, err
}

func (r *Recoverer) fetchFromBackup(ctx context.Context, s *state.State, to state.InstanceSpec, key *[32]byte, req api.CopySnapshotRequest) (state.Snapshot, error) {
	src, snap, err := r.openSnapshotInBackup(ctx, s, to, req)
	if err != nil {
		return snap, err
	}
	defer src.close()
	component := snap.CustodyKey()
	snap.Why = ", from backup " + src.backup.ID + snap.Why
	if req.Generation == 0 {
		for _, reason := range snapshots.PassedOver(src.state, src.backup.Snapshots, snap) {
			snap.Why += fmt.Sprintf("; %.120s", reason)
		}
	}
	own := r.cfg.Vault.All(to.CustodyKey())
	needsRecoding := component != to.CustodyKey() || slices.ContainsFunc(src.reader.SnapshotKeys(src.state, component), func(k [32]byte) bool { return !slices.Contains(own, k) })
	if name := r.remoteToKeepSnapshotOn(src, snap, snap.Size); name != "" && !needsRecoding {
		snap.Remote = name
		return snap, nil
	}
	return r.downloadSnapshot(ctx, src, snap, key, nil)
}

func (r *Recoverer) openBackup(ctx context.Context, s *state.State, cfg state.RemoteConfig, selector string) (*openedBackup, error) {
	managers, err := r.cfg.ManagersKeys(s.Cluster)
	if err != nil {
		return nil, err
	}
	reader, err := backup.Open(ctx, cfg, managers)
	if err != nil {
		return nil, fmt.Errorf("open remote %s: %w", cfg.Name, err)
	}
	return selectAndReadBackup(ctx, reader, selector)
}

func remoteNamed(s *state.State, name string) (state.RemoteConfig, error) {
	var names []string
	for have, r := range s.Remotes.All() {
		if have == name || name == "" && s.Remotes.Len() == 1 {
			return r.RemoteConfig, nil
		}
		names = append(names, have)
	}
	if len(names) == 0 {
		return state.RemoteConfig{}, &api.Error{Code: api.CodeNotFound, Message: "the cluster has no backup remote", Hint: "See isonomia backup remote add --help."}
	}
	return state.RemoteConfig{}, usageError(fmt.Errorf("--remote must be one of %s", strings.Join(names, ", ")))
}

// downloadSnapshot copies a snapshot from a backup into this node's store. An unencrypted snapshot is encrypted with key, which changes its ids.
func (r *Recoverer) downloadSnapshot(ctx context.Context, src *openedBackup, snap state.Snapshot, key *[32]byte, progress func(done, total int64)) (_ state.Snapshot, err error) {
	if snap.Encrypted {
		return snap, src.fetchSnapshot(ctx, r.cfg.Store, snap, progress)
	}
	r.scratch.Lock()
	defer r.scratch.Unlock()
	store, err := src.openStore(r.cfg.Scratch)
	if err != nil {
		return snap, err
	}
	defer func() { err = errors.Join(err, store.Close(), os.RemoveAll(r.cfg.Scratch)) }()
	err = src.fetchSnapshot(ctx, store, snap, progress)
	for _, root := range []*string{&snap.ID, &snap.Facts} {
		if err == nil && *root != "" {
			*root, err = reencryptTree(ctx, store, r.cfg.Store, *root, snapshotstore.ImportOptions{Key: key})
		}
	}
	snap.Encrypted = true
	return snap, err
}

// reencryptTree copies a file tree into a store under another key, and returns its new id.
func reencryptTree(ctx context.Context, from, to *snapshotstore.Store, tree string, opts snapshotstore.ImportOptions) (string, error) {
	return importExport(ctx, to, tree, opts, func(root snapshotstore.ID, w io.Writer) error { return from.ExportTar(ctx, root, w) })
}

// importExport stores the tar archive that export writes of a tree, and returns the new tree's id.
func importExport(ctx context.Context, to *snapshotstore.Store, tree string, opts snapshotstore.ImportOptions, export func(snapshotstore.ID, io.Writer) error) (string, error) {
	root, err := snapshotstore.ParseID(tree)
	if err != nil {
		return "", err
	}
	r, w := io.Pipe()
	var exporting sync.WaitGroup
	exporting.Go(func() { w.CloseWithError(export(root, w)) })
	opts.Limits = opts.Limits.Or(snapshotstore.Limits{Entries: math.MaxUint64, Files: math.MaxUint64, Bytes: math.MaxUint64}) // no size limits, because this tree was accepted when it was first stored
	info, err := to.ImportTar(ctx, r, opts)
	r.CloseWithError(err)
	exporting.Wait()
	return info.Root.String(), err
}
