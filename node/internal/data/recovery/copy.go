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

	"github.com/isonomia-mesh/isonomia/internal/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Copy puts a snapshot of another system, of a former name or of a backup into this node's store, for the service of an instance. The caller
// adds the result to the catalogue, and holds the store meanwhile. For a carried database it may be a stray snapshot of its server.
func (r *Recoverer) Copy(ctx context.Context, s *state.State, to state.InstanceSpec, req api.CopySnapshotRequest) (out state.Snapshot, err error) {
	key, err := r.cfg.Vault.Key(ctx, to.CustodyKey())
	if err != nil {
		return out, err
	}
	system := cmp.Or(req.FromSystem, to.System)
	var snap state.Snapshot
	switch {
	case !req.At.IsZero():
		snap, err = r.chainAt(ctx, s, SourceServer(s, system, to), to, key, req)
	case req.FromBackup != "":
		snap, err = r.fromBackup(ctx, s, to, key, req)
	default:
		if snap, err = clusterOffer(s, system).choose(s, to, req); err == nil {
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
	out, err = r.adopt(ctx, snap, to)
	if forOneRestore := isOfCarrier || out.AwaitsRecovery() || req.FromComponent != ""; forOneRestore {
		out.Stray, out.Archive.Target = true, snap.At
	}
	return out, err
}

// adopt makes a stored snapshot one of the service of an instance.
func (r *Recoverer) adopt(ctx context.Context, snap state.Snapshot, to state.InstanceSpec) (out state.Snapshot, err error) {
	key, err := r.cfg.Vault.Key(ctx, to.CustodyKey())
	if err != nil {
		return out, err
	}
	out = state.Snapshot{System: to.System, Service: to.Service, Container: to.Container, Type: snap.Type, ID: snap.ID, Facts: snap.Facts, Size: snap.Size,
		Files: snap.Files, Ownership: snap.Ownership, Encrypted: key != nil, Server: snap.Server, Schema: snap.Schema, Node: r.cfg.Node, At: time.Now().UTC(),
		Why: fmt.Sprintf("snapshot %d of system %s, of %s%s", snap.Generation, snap.System, stamp(snap.At), snap.Why)}
	if snap.Service != to.Service {
		out.Why += ", when its data were those of " + snap.Service
	}
	if to.IsImageServer() { // it loads the files of a volume as they are
		out.Type = to.Spec.Type
	}
	if out.Remote = snap.Remote; out.Remote != "" {
		return out, nil
	}
	if from := snap.CustodyKey(); from == to.CustodyKey() && checkKeys(ctx, r.cfg.Store, snap, r.cfg.Vault.All(from)) == nil {
		return out, nil
	}
	// Without facts, modules load it like an archive: its roles, its passwords and its owners outside of containers do not count.
	out.Facts, out.Ownership = "", true
	out.ID, err = recode(ctx, r.cfg.Store, r.cfg.Store, snap.ID, snapshotstore.ImportOptions{Foreign: true, Owners: volumes.OwnersFor(to), Key: key})
	return out, err
}

func (r *Recoverer) fromBackup(ctx context.Context, s *state.State, to state.InstanceSpec, key *[32]byte, req api.CopySnapshotRequest) (snap state.Snapshot, err error) {
	cfg, err := remoteNamed(s, req.Remote)
	if err != nil {
		return snap, err
	}
	src, err := r.openBackup(ctx, s, cfg, req.FromBackup)
	if err != nil {
		return snap, err
	}
	defer src.close()
	if len(src.warnings) > 0 { // nobody sees a preview here
		return snap, &api.Error{Code: api.CodeConflict, Message: src.warnings[0],
			Hint: fmt.Sprintf("The next readable backup is from %s: --from-backup %s", stamp(src.backup.Time), src.backup.ID)}
	}
	if snap, err = (offer{src.state, src.backup.Snapshots, "backup " + src.backup.ID}).choose(s, to, req); err != nil {
		return snap, err
	}
	component := snap.CustodyKey()
	snap.Why = ", from backup " + src.backup.ID + snap.Why
	if req.Generation == 0 {
		for _, reason := range plan.PassedOver(src.state, src.backup.Snapshots, snap) {
			snap.Why += fmt.Sprintf("; %.120s", reason)
		}
	}
	own := r.cfg.Vault.All(to.CustodyKey())
	needsRecoding := component != to.CustodyKey() || slices.ContainsFunc(src.reader.SnapshotKeys(src.state, component), func(k [32]byte) bool { return !slices.Contains(own, k) })
	if name := r.leavesOn(src, snap, snap.Size); name != "" && !needsRecoding {
		snap.Remote = name
		return snap, nil
	}
	return r.download(ctx, src, snap, key, nil)
}

func (r *Recoverer) openBackup(ctx context.Context, s *state.State, cfg state.RemoteConfig, selector string) (*source, error) {
	managers, err := r.cfg.ManagersKeys(s.Cluster)
	if err != nil {
		return nil, err
	}
	reader, err := backup.Open(ctx, cfg, managers)
	if err != nil {
		return nil, fmt.Errorf("open remote %s: %w", cfg.Name, err)
	}
	return read(ctx, reader, selector)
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
	return state.RemoteConfig{}, usage(fmt.Errorf("--remote must be one of %s", strings.Join(names, ", ")))
}

// download brings a snapshot into this node's store. One that is not encrypted is stored with key, and so gets other ids.
func (r *Recoverer) download(ctx context.Context, src *source, snap state.Snapshot, key *[32]byte, progress func(done, total int64)) (_ state.Snapshot, err error) {
	if snap.Encrypted {
		return snap, src.fetch(ctx, r.cfg.Store, snap, progress)
	}
	r.scratch.Lock()
	defer r.scratch.Unlock()
	store, err := src.openStore(r.cfg.Scratch)
	if err != nil {
		return snap, err
	}
	defer func() { err = errors.Join(err, store.Close(), os.RemoveAll(r.cfg.Scratch)) }()
	err = src.fetch(ctx, store, snap, progress)
	for _, root := range []*string{&snap.ID, &snap.Facts} {
		if err == nil && *root != "" {
			*root, err = recode(ctx, store, r.cfg.Store, *root, snapshotstore.ImportOptions{Key: key})
		}
	}
	snap.Encrypted = true
	return snap, err
}

// recode stores a tree anew under another key.
func recode(ctx context.Context, from, to *snapshotstore.Store, tree string, opts snapshotstore.ImportOptions) (string, error) {
	root, err := snapshotstore.ParseID(tree)
	if err != nil {
		return "", err
	}
	r, w := io.Pipe()
	var exporting sync.WaitGroup
	exporting.Go(func() { w.CloseWithError(from.ExportTar(ctx, root, w)) })
	opts.Limits = opts.Limits.Or(snapshotstore.Limits{Entries: math.MaxUint64, Files: math.MaxUint64, Bytes: math.MaxUint64}) // the store has accepted it before
	info, err := to.ImportTar(ctx, r, opts)
	r.CloseWithError(err)
	exporting.Wait()
	return info.Root.String(), err
}
