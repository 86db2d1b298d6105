package backup

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

// A database server with steady writes causes 720 backups a day in which only WAL is new. Such a "minor" backup reuses the State of the previous
// backup, and reads nothing from the remote.

type lastBackup struct {
	backup Backup
	saved  backedUpClusterState
}

// backedUpClusterState is the cluster State stored in a backup, and when it was first uploaded.
type backedUpClusterState struct {
	*state.State
	at time.Time
}

func (u *backupRun) isWALOnlyBackup() bool {
	last := u.lastBackup
	follows := last.saved.State != nil && last.backup.ID == u.previous.ID
	return follows && snapshots.MayBeMinor(u.from.Remotes.At(u.remote.Name), u.next.Snapshots, last.saved.at, u.now()) &&
		sameState(snapshots.WithoutChains(u.from), snapshots.WithoutChains(last.saved.State))
}

func sameState(a, b *state.State) bool {
	sumA, errA := codec.EncodeState(io.Discard, a)
	sumB, errB := codec.EncodeState(io.Discard, b)
	return errA == nil && errB == nil && sumA == sumB
}

// cacheBackup remembers a backup that was just made, so that the next backup and retention need not read its record from the remote.
func (w *remoteWorker) cacheBackup(record repository.Backup, saved backedUpClusterState) error {
	b, err := parseBackup(record)
	if err != nil {
		return err
	}
	w.lastBackup = lastBackup{b, saved}
	w.listing.Lock()
	defer w.listing.Unlock()
	if w.contents == nil {
		w.contents = map[string]snapshots.StoredBackup{}
	}
	w.contents[b.ID] = summarizeForRetention(b, nil)
	return nil
}

// newestBackup returns the newest backup that is cached or readable, or the zero Backup if there is none.
func (w *remoteWorker) newestBackup(ctx context.Context, r *Reader) (Backup, error) {
	if w.cache.hasListing(ctx) {
		if refs, err := r.Backups(ctx); err != nil || len(refs) > 0 && refs[0].ID == w.lastBackup.backup.ID {
			return w.lastBackup.backup, err
		}
	}
	b, _, err := r.Newest(ctx)
	if errors.Is(err, repository.ErrEmpty) || isPermanentReadError(err) {
		return b, nil
	}
	return b, err
}
