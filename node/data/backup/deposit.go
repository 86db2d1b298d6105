package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

// This file has the leader's code for deposits: snapshots that nodes keep on a backup remote instead of their own disks.

const (
	remoteWorkerWaitTimeout = 10 * time.Second // covers a leader election, the setup of a new remote, or the end of a running backup
	workerPollInterval      = 20 * time.Millisecond
	// unrecordedUploadLifetime is how long an uploaded snapshot is protected from pruning while it is not yet recorded in State.
	unrecordedUploadLifetime = snapshots.BackupEvery
	// Before local data is deleted, its pack files on the backup remote must have been read back successfully within these periods.
	evictionReadBackMaxAge = 7 * snapshots.BackupEvery
	lastCopyReadBackMaxAge = 6 * time.Hour
)

// withRemoteWorker waits for the worker of a backup remote and calls f with it. The context of f is cancelled when the worker stops.
func (m *Manager) withRemoteWorker(ctx context.Context, name string, f func(context.Context, *remoteWorker, *Reader) error) error {
	var w *remoteWorker
	if !wait.Retry(ctx, remoteWorkerWaitTimeout, workerPollInterval, func() bool {
		found, _ := m.workers.Load(name)
		w, _ = found.(*remoteWorker)
		return w != nil && !w.isOutdated(m.cfg.Replica.State())
	}) {
		return &api.Error{Code: api.CodeNoQuorum, Message: fmt.Sprintf("no leader is currently handling backup remote %.80q", name)}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.life, cancel)()
	r, err := w.openReader(ctx)
	if err != nil {
		return err
	}
	return f(ctx, w, r)
}

func mayReadSnapshots(s *state.State, node, component string) bool {
	return s.Nodes.At(node).Server || s.Keys.At(component).ReadBy(node)
}

// authorizeSnapshotAccess returns the newest State, or an error if the node may not access a service's snapshots.
func (m *Manager) authorizeSnapshotAccess(ctx context.Context, node, component string) (*state.State, error) {
	s, err := m.cfg.Replica.Read(ctx)
	if err == nil && !mayReadSnapshots(s, node, component) {
		return nil, &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("%s never had the data of %.80q", s.NodeName(node), component)}
	}
	return s, err
}

// Deposit uploads a node's snapshot to a backup remote, and returns the number of bytes uploaded.
func (m *Manager) Deposit(ctx context.Context, node string, q DepositRequest) (sent int64, _ error) {
	s, err := m.authorizeSnapshotAccess(ctx, node, q.Snapshot.CustodyKey())
	if err != nil {
		return 0, err
	}
	m.expireUnrecordedUploads(s) // expire on every upload, because a WAL snapshot stays in the cluster State only until the next one replaces it
	if err := snapshots.CheckSize(s, q.Snapshot.CustodyKey(), q.Snapshot.Size); err != nil {
		return 0, &api.Error{Code: api.CodeConflict, Message: err.Error()}
	}
	name, kept := q.Snapshot.Remote, s.Snapshots.At(q.Snapshot.Key())
	switch {
	case !slices.ContainsFunc(snapshots.HoldingRemotes(s, q.Snapshot.CustodyKey()), func(r state.Remote) bool { return r.Name == name }):
		return 0, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("remote %.80q does not accept this service's data", name)}
	case q.Purpose == depositForEviction && (kept.ID != q.Snapshot.ID || kept.Facts != q.Snapshot.Facts || !snapshots.MayEvict(s, node, kept)):
		return 0, &api.Error{Code: api.CodeStale, Message: "the snapshot cannot be moved to the backup remote: it must stay on its node, or has been deleted"}
	}
	err = m.withRemoteWorker(ctx, name, func(ctx context.Context, w *remoteWorker, r *Reader) (err error) {
		w.uploading.RLock()
		sent, err = w.uploadSnapshot(ctx, r, s, node, q)
		if isPermanentReadError(err) { // reading the upload back found a damaged pack file; the second attempt replaces it
			sent, err = w.uploadSnapshot(ctx, r, s, node, q)
		}
		if err != nil {
			w.cache.invalidate()
		} else if q.Purpose != depositForWarmCopy {
			m.pendingDeposits.Store(&q.Snapshot, time.Now())
		}
		w.uploading.RUnlock()
		if err == nil && needsRemoteInventoryEntry(s, q) {
			err = r.repo.RecordDeposits(withListingCache(ctx, r))
		}
		if err != nil || q.Purpose != depositForEviction {
			return err
		}
		if !wait.Retry(ctx, remoteWorkerWaitTimeout, workerPollInterval, w.backingUp.TryLock) { // do not wait longer for the running backup: the node has other ways to free disk space
			return &api.Error{Code: api.CodeConflict, Message: "a long-running backup is in progress"}
		}
		defer w.backingUp.Unlock()
		_, err = w.propose(ctx, state.EvictSnapshot{Key: kept.Key(), ID: kept.ID, Node: node, Remote: name, Claim: w.claim})
		return err
	})
	if isLost := isPermanentReadError(err) && !isRemoteWideFailure(err) && !errors.As(err, new(*snapshotstore.SourceError)); isLost {
		err = &api.Error{Code: api.CodeNotFound, Message: err.Error()}
	}
	return sent, err
}

func (w *remoteWorker) uploadSnapshot(ctx context.Context, r *Reader, s *state.State, node string, q DepositRequest) (sent int64, _ error) {
	if r.url.Scheme == remote.Directory { // any manager may become the leader, and must then find the data in the remote's directory
		if others := w.cfg.NotSharing(ctx, w.remote.Name); len(others) > 0 {
			return 0, fmt.Errorf("the remote's directory is not visible on %s: mount it on all managers", joinTruncated(others, maxNamesShown, ", "))
		}
	}
	d, err := toRepositoryDeposit(q.Snapshot)
	if err != nil {
		return 0, err
	}
	if err := w.cfg.Store.UseStateKeys(r.SnapshotKeys(s, q.Snapshot.CustodyKey())...); err != nil {
		return 0, err
	}
	ctx = withListingCache(ctx, r)
	if err := w.checkClusterIsWriterCached(ctx, r); err != nil {
		return 0, err
	}
	if err := w.uploadKeysForRecovery(ctx, r, s); err != nil {
		return 0, err
	}
	const progressOfDeposits = "/deposit" // key suffix that keeps this upload's progress apart from that of a regular backup
	defer w.uploads.Delete(w.remote.Name + progressOfDeposits)
	u, err := r.repo.Begin(ctx, repository.UploadOptions{Store: w.cfg.Store, Partial: q.Purpose == depositForWarmCopy, Progress: func(p repository.Progress) {
		w.uploads.Store(w.remote.Name+progressOfDeposits, api.BackupProgress{Remote: w.remote.Name, Done: p.Done, Total: p.Total, Uploaded: p.Uploaded})
	}})
	if err != nil {
		return 0, err
	}
	defer u.Close()
	for _, root := range d.Roots {
		if err := u.Add(ctx, d.Scope, root, w.cfg.Sources(append([]string{node}, q.Snapshot.Holders...))); err != nil {
			return 0, err
		}
	}
	var readBack time.Duration
	if q.Purpose == depositForEviction {
		readBack = evictionReadBackMaxAge
	} else if snapshots.OutlivesItsFiles(s, node, q.Snapshot.CustodyKey()) {
		readBack = lastCopyReadBackMaxAge
	}
	if err := u.Deposit(ctx, readBack); err != nil {
		return 0, err
	}
	return u.Progress().Uploaded, w.confirmWriteAccess(ctx, r)
}

// needsRemoteInventoryEntry reports whether an uploaded snapshot must be added to the remote's inventory immediately. WAL snapshots can wait: they
// arrive every minute, and backups keep the newest.
func needsRemoteInventoryEntry(s *state.State, q DepositRequest) bool {
	newest, _ := s.NewestSnapshot(q.Snapshot.CustodyKey(), nil)
	return q.Purpose == depositForEviction || q.Purpose == depositForSnapshot && !newest.IsChain()
}

func toRepositoryDeposit(snap state.Snapshot) (repository.Deposit, error) {
	roots, err := parseTreeIDs(snap.ID, snap.Facts)
	if err != nil {
		return repository.Deposit{}, err
	}
	meta, err := json.Marshal(toAPISnapshot(snap))
	return repository.Deposit{Name: snap.Key(), Scope: ScopeOf(snap.CustodyKey()), Roots: roots, Meta: meta}, err
}

func toRepositoryDeposits(snaps []state.Snapshot) (all []repository.Deposit) {
	for _, snap := range snaps {
		if d, err := toRepositoryDeposit(snap); err == nil { // a snapshot with an invalid id refers to no data
			all = append(all, d)
		}
	}
	return all
}

// offloadedSnapshotsToKeep returns the snapshots that nodes have moved to the remote, which it must keep in addition to its backups.
func (w *remoteWorker) offloadedSnapshotsToKeep(ctx context.Context) ([]repository.Deposit, error) {
	w.expireUnrecordedUploads(w.cfg.Replica.State())
	var snaps []state.Snapshot
	for key := range w.pendingDeposits.Range { // collect pending uploads before reading State, so that an upload that is recorded meanwhile is found there
		if snap := key.(*state.Snapshot); snap.Remote == w.remote.Name {
			snaps = append(snaps, *snap)
		}
	}
	s, err := w.cfg.Replica.Read(ctx)
	if err != nil {
		return nil, err
	}
	snaps = append(snaps, s.OnRemote(w.remote.Name)...)
	slices.SortStableFunc(snaps, func(a, b state.Snapshot) int { return strings.Compare(a.Key()+a.ID, b.Key()+b.ID) })
	return toRepositoryDeposits(snaps), nil
}

// expireUnrecordedUploads forgets the uploaded snapshots that are now recorded in State, or are too old ever to be recorded.
func (m *Manager) expireUnrecordedUploads(s *state.State) {
	for key, at := range m.pendingDeposits.Range {
		snap := key.(*state.Snapshot)
		if recorded, _ := s.SnapshotByID(snap.CustodyKey(), snap.ID); recorded.Remote == snap.Remote || time.Since(at.(time.Time)) > unrecordedUploadLifetime {
			m.pendingDeposits.Delete(key)
		}
	}
}

// recordSnapshotsLostOnRemote records in State that the remote no longer holds the given snapshots, because its copies are damaged or incomplete.
func (m *Manager) recordSnapshotsLostOnRemote(ctx context.Context, name string, snaps []state.Snapshot) (index uint64, err error) {
	for part := range slices.Chunk(snaps, maxCopiesPerLogEntry) {
		cmd := state.WriteOffSnapshots{Remote: name}
		for _, snap := range part {
			cmd.Keys = append(cmd.Keys, snap.Key())
		}
		if index, err = m.propose(ctx, cmd); err != nil {
			return 0, err
		}
		m.cfg.Emit(api.Event{Kind: api.EventBackup, Message: fmt.Sprintf("remote %s: the cluster no longer relies on this remote for %s", name, countWithNoun(len(part), "damaged snapshot"))})
	}
	return index, nil
}
