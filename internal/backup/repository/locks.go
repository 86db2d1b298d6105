package repository

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
)

// PutLock returns how long the remote must lock new objects for a period of Options.Lock. The extra quarter is the time
// in which no lock needs extending.
func PutLock(period time.Duration) time.Duration { return period + period/4 }

// receipt says that everything in use was locked until a time.
type receipt struct {
	Until int64 `cbor:"1,keyasint"`
}

// ExtendLocks makes sure that all backups but those in drop, and all that they use, stay locked for Options.Lock from
// now. Call it after each backup. Four times in a period it costs a request for each object, and otherwise a few.
func (r *Repository) ExtendLocks(ctx context.Context, drop []BackupRef) (extended int, err error) {
	if r.opts.Lock == 0 {
		return 0, nil
	}
	now := r.opts.Now()
	if locked, err := r.lockedUntil(ctx, now.Add(r.opts.Lock)); locked || err != nil {
		return 0, err
	}
	v, err := r.viewForWriting(ctx)
	if err != nil {
		return 0, err
	}
	until := now.Add(PutLock(r.opts.Lock))
	names := append(v.inUse(drop), versionName(r.ring.Repository))
	err = inParallel(ctx, parallelRequests, names, func(ctx context.Context, _ int, name string) error {
		if err := r.remote.ExtendLock(ctx, name, until); !errors.Is(err, remote.ErrNotFound) {
			return err
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	sealed, err := r.keys.seal(receiptEnvelope, nil, receipt{until.Unix()})
	if err != nil {
		return 0, err
	}
	if err := r.remote.Put(ctx, locksDir+digestOf(sealed).String(), sealed); err != nil {
		return 0, err
	}
	for _, name := range v.listed.receipts {
		_ = r.remote.Delete(ctx, name) // most are still locked, and go another time
	}
	return len(names), nil
}

func (r *Repository) lockedUntil(ctx context.Context, t time.Time) (bool, error) {
	l, err := list(ctx, r.remote, locksDir)
	if err != nil {
		return false, err
	}
	for _, name := range l.receipts {
		var doc receipt
		if err := r.getDocument(ctx, name, receiptEnvelope, &doc); err != nil && !isUnreadable(err) {
			return false, err
		}
		// A receipt from a wrong clock or a longer period says nothing of the objects that were written since.
		if spare := time.Unix(doc.Until, 0).Sub(t); spare >= 0 && spare <= PutLock(r.opts.Lock)-r.opts.Lock {
			return true, nil
		}
	}
	return false, nil
}

// inUse names what kept backups use or the next may reuse. Prune copies what is needed out of marked packs.
func (v *view) inUse(drop []BackupRef) []string {
	names := slices.Clone(v.listed.keys)
	for _, ref := range without(v.listed.backups, drop) {
		names = append(names, ref.name())
	}
	for _, ref := range v.listed.currentInventories() {
		names = append(names, ref.name())
	}
	for _, x := range v.indexes {
		names = append(names, x.name())
	}
	for d := range v.listed.packs {
		if len(v.listed.marks[d]) == 0 {
			names = append(names, packName(d))
		}
	}
	return names
}

// AsOf hides the objects that were written after t, by the remote's clock. Somebody who has stolen the keys cannot
// change a locked bucket's past, but can add false objects to it. Open the result with Options.ReadOnly.
func AsOf(store remote.Store, t time.Time) remote.Store { return pastStore{store, t} }

type pastStore struct {
	remote.Store
	at time.Time
}

func (s pastStore) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	objects, err := s.Store.List(ctx, prefix)
	return slices.DeleteFunc(objects, func(o remote.Object) bool { return o.Modified.After(s.at) }), err
}
