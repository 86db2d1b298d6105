package backup

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// A server with steady writes causes 720 backups a day, in which only WAL is new. Such a minor backup shares the State of the
// one before it, and reads nothing from the remote.

// made is a worker's last backup.
type made struct {
	backup Backup
	saved  savedState
}

// savedState is the State in a backup, and when it was first written.
type savedState struct {
	*state.State
	at time.Time
}

func (u *upload) isMinor() bool {
	last := u.made
	follows := last.saved.State != nil && last.backup.ID == u.previous.ID
	return follows && plan.MayBeMinor(u.from.Remotes.At(u.remote.Name), u.next.Snapshots, last.saved.at, u.now()) &&
		sameState(plan.WithoutChains(u.from), plan.WithoutChains(last.saved.State))
}

func sameState(a, b *state.State) bool {
	sumA, errA := codec.EncodeState(io.Discard, a)
	sumB, errB := codec.EncodeState(io.Discard, b)
	return errA == nil && errB == nil && sumA == sumB
}

// remember spares the next backup and retention the reading of a record.
func (w *worker) remember(record repository.Backup, saved savedState) error {
	b, err := parseBackup(record)
	if err != nil {
		return err
	}
	w.made = made{b, saved}
	w.listing.Lock()
	defer w.listing.Unlock()
	if w.contents == nil {
		w.contents = map[string]plan.StoredBackup{}
	}
	w.contents[b.ID] = stored(b, nil)
	return nil
}

// newest returns the newest backup whose contents are known or readable, if there is one.
func (w *worker) newest(ctx context.Context, r *Reader) (Backup, error) {
	if w.recalled.hasListing(ctx) {
		if refs, err := r.Backups(ctx); err != nil || len(refs) > 0 && refs[0].ID == w.made.backup.ID {
			return w.made.backup, err
		}
	}
	b, _, err := r.Newest(ctx)
	if errors.Is(err, repository.ErrEmpty) || unreadable(err) {
		return b, nil
	}
	return b, err
}
