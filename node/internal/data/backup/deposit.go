package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// The leader's end of a Depot.

const (
	claimPatience = 10 * time.Second // for a new leader, a new remote, or the end of a backup
	claimLook     = 20 * time.Millisecond
	// streamedLasts covers the way of a deposited snapshot into State.
	streamedLasts = plan.BackupEvery
	// How long a pack that was read back counts as sound, when local data go on the strength of it.
	evictionTrusts = 7 * plan.BackupEvery
	lastCopyTrusts = 6 * time.Hour
)

// withRemote calls f with a remote's worker, until that ends.
func (m *Manager) withRemote(ctx context.Context, name string, f func(context.Context, *worker, *Reader) error) error {
	var w *worker
	if !wait.Retry(ctx, claimPatience, claimLook, func() bool {
		found, _ := m.workers.Load(name)
		w, _ = found.(*worker)
		return w != nil && !w.superseded(m.cfg.Replica.State())
	}) {
		return &api.Error{Code: api.CodeNoQuorum, Message: fmt.Sprintf("no leader is currently handling backup remote %.80q", name)}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.life, cancel)()
	r, err := w.open(ctx)
	if err != nil {
		return err
	}
	return f(ctx, w, r)
}

func mayRead(s *state.State, node, component string) bool {
	return s.Nodes.At(node).Server || s.Keys.At(component).ReadBy(node)
}

// admit returns the newest State if a node may deal with the snapshots of a component.
func (m *Manager) admit(ctx context.Context, node, component string) (*state.State, error) {
	s, err := m.cfg.Replica.Read(ctx)
	if err == nil && !mayRead(s, node, component) {
		return nil, &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("%s never had the data of %.80q", s.NodeName(node), component)}
	}
	return s, err
}

// Deposit puts a snapshot of a node on a remote, and returns the bytes that were sent.
func (m *Manager) Deposit(ctx context.Context, node string, q DepositRequest) (sent int64, _ error) {
	s, err := m.admit(ctx, node, q.Snapshot.CustodyKey())
	if err != nil {
		return 0, err
	}
	m.sweepStreamed(s) // a step of a chain is in State only until the next
	name, kept := q.Snapshot.Remote, s.Snapshots.At(q.Snapshot.Key())
	switch {
	case !slices.ContainsFunc(plan.HoldingRemotes(s, q.Snapshot.CustodyKey()), func(r state.Remote) bool { return r.Name == name }):
		return 0, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("remote %.80q does not accept this service's data", name)}
	case q.Purpose == forEviction && (kept.ID != q.Snapshot.ID || kept.Facts != q.Snapshot.Facts || !plan.MayEvict(s, node, kept)):
		return 0, &api.Error{Code: api.CodeStale, Message: "the snapshot cannot be moved to the backup remote: it must stay on its node, or has been deleted"}
	}
	err = m.withRemote(ctx, name, func(ctx context.Context, w *worker, r *Reader) (err error) {
		w.uploading.RLock()
		sent, err = w.deposit(ctx, r, s, node, q)
		if unreadable(err) { // reading back has found a damaged pack, which is now replaced
			sent, err = w.deposit(ctx, r, s, node, q)
		}
		if err != nil {
			w.recalled.forget()
		} else if q.Purpose != forWarmCopy {
			m.streamed.Store(&q.Snapshot, time.Now())
		}
		w.uploading.RUnlock()
		if err == nil && needsInventory(s, q) {
			err = r.repo.RecordDeposits(thrifty(ctx, r))
		}
		if err != nil || q.Purpose != forEviction {
			return err
		}
		if !wait.Retry(ctx, claimPatience, claimLook, w.backingUp.TryLock) { // the node has other ways to make room meanwhile
			return &api.Error{Code: api.CodeConflict, Message: "a long-running backup is in progress"}
		}
		defer w.backingUp.Unlock()
		_, err = w.propose(ctx, state.EvictSnapshot{Key: kept.Key(), ID: kept.ID, Node: node, Remote: name, Claim: w.claim})
		return err
	})
	if isLost := unreadable(err) && !remoteFails(err) && !errors.As(err, new(*snapshotstore.SourceError)); isLost {
		err = &api.Error{Code: api.CodeNotFound, Message: err.Error()}
	}
	return sent, err
}

func (w *worker) deposit(ctx context.Context, r *Reader, s *state.State, node string, q DepositRequest) (sent int64, _ error) {
	if r.url.Scheme == remote.Directory { // the next leader must find it
		if others := w.cfg.NotSharing(ctx, w.remote.Name); len(others) > 0 {
			return 0, fmt.Errorf("the remote's directory is not visible on %s: mount it on all managers", some(others, shownNames, ", "))
		}
	}
	d, err := depositOf(q.Snapshot)
	if err != nil {
		return 0, err
	}
	if err := w.cfg.Store.UseStateKeys(r.SnapshotKeys(s, q.Snapshot.CustodyKey())...); err != nil {
		return 0, err
	}
	ctx = thrifty(ctx, r)
	if err := w.presumeOwner(ctx, r); err != nil {
		return 0, err
	}
	if err := w.publishKeys(ctx, r, s); err != nil {
		return 0, err
	}
	const progressOfDeposits = "/deposit" // beside that of a backup
	defer w.uploads.Delete(w.remote.Name + progressOfDeposits)
	u, err := r.repo.Begin(ctx, repository.UploadOptions{Store: w.cfg.Store, Partial: q.Purpose == forWarmCopy, Progress: func(p repository.Progress) {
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
	if q.Purpose == forEviction {
		readBack = evictionTrusts
	} else if plan.OutlivesItsFiles(s, node, q.Snapshot.CustodyKey()) {
		readBack = lastCopyTrusts
	}
	if err := u.Deposit(ctx, readBack); err != nil {
		return 0, err
	}
	return u.Progress().Uploaded, w.fence(ctx, r)
}

// needsInventory reports whether the remote must list a deposit at once. A chain has one each minute, and backups keep its end.
func needsInventory(s *state.State, q DepositRequest) bool {
	newest, _ := s.NewestSnapshot(q.Snapshot.CustodyKey(), nil)
	return q.Purpose == forEviction || q.Purpose == forSnapshot && !newest.IsChain()
}

func depositOf(snap state.Snapshot) (repository.Deposit, error) {
	roots, err := parseRoots(snap.ID, snap.Facts)
	if err != nil {
		return repository.Deposit{}, err
	}
	meta, err := json.Marshal(showSnapshot(snap))
	return repository.Deposit{Name: snap.Key(), Scope: ScopeOf(snap.CustodyKey()), Roots: roots, Meta: meta}, err
}

func depositsOf(snaps []state.Snapshot) (all []repository.Deposit) {
	for _, snap := range snaps {
		if d, err := depositOf(snap); err == nil { // what is no id names nothing
			all = append(all, d)
		}
	}
	return all
}

// deposits returns what the remote must keep beside its backups.
func (w *worker) deposits(ctx context.Context) ([]repository.Deposit, error) {
	w.sweepStreamed(w.cfg.Replica.State())
	var snaps []state.Snapshot
	for key := range w.streamed.Range { // before State is read, so that one which is swept meanwhile is in that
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
	return depositsOf(snaps), nil
}

// sweepStreamed forgets the deposits that have arrived in State, or never will.
func (m *Manager) sweepStreamed(s *state.State) {
	for key, at := range m.streamed.Range {
		snap := key.(*state.Snapshot)
		if recorded, _ := s.SnapshotByID(snap.CustodyKey(), snap.ID); recorded.Remote == snap.Remote || time.Since(at.(time.Time)) > streamedLasts {
			m.streamed.Delete(key)
		}
	}
}

// writeOff ends a remote's part in snapshots that it does not have in full.
func (m *Manager) writeOff(ctx context.Context, name string, snaps []state.Snapshot) (index uint64, err error) {
	for part := range slices.Chunk(snaps, copiesPerEntry) {
		cmd := state.WriteOffSnapshots{Remote: name}
		for _, snap := range part {
			cmd.Keys = append(cmd.Keys, snap.Key())
		}
		if index, err = m.propose(ctx, cmd); err != nil {
			return 0, err
		}
		m.cfg.Emit(api.Event{Kind: api.EventBackup, Message: fmt.Sprintf("remote %s: the cluster no longer relies on this remote for %s", name, count(len(part), "damaged snapshot"))})
	}
	return index, nil
}
