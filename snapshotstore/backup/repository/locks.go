package repository

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// PutLock returns the S3 object lock duration for new objects: Options.Lock plus a quarter, so that locks need no extending for that quarter.
func PutLock(period time.Duration) time.Duration { return period + period/4 }

// objectLockRecord is a file on the remote which records that all objects in use were locked until the given time.
type objectLockRecord struct {
	Until int64 `cbor:"1,keyasint"`
}

// ExtendLocks makes sure that all backups except those in drop, and all their objects, stay locked for Options.Lock from now. Call it after each
// backup. Four times per lock period it makes one request per object; otherwise it makes only a few.
func (r *Repository) ExtendLocks(ctx context.Context, drop []BackupRef) (extended int, err error) {
	if r.opts.Lock == 0 {
		return 0, nil
	}
	now := r.opts.Now()
	if locked, err := r.areObjectsLockedUntil(ctx, now.Add(r.opts.Lock)); locked || err != nil {
		return 0, err
	}
	v, err := r.refreshViewForWriting(ctx)
	if err != nil {
		return 0, err
	}
	until := now.Add(PutLock(r.opts.Lock))
	names := append(v.objectsInUse(drop), formatVersionObjectName(r.ring.Repository))
	err = inParallel(ctx, parallelRequests, names, func(ctx context.Context, _ int, name string) error {
		if err := r.remote.ExtendLock(ctx, name, until); !errors.Is(err, remote.ErrNotFound) {
			return err
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	sealed, err := r.keys.encryptObject(lockReceiptEnvelope, nil, objectLockRecord{until.Unix()})
	if err != nil {
		return 0, err
	}
	if err := r.remote.Put(ctx, locksDir+digestOf(sealed).String(), sealed); err != nil {
		return 0, err
	}
	for _, name := range v.listed.receipts {
		_ = r.remote.Delete(ctx, name) // most old lock receipt files are still under object lock, and are deleted in a later run
	}
	return len(names), nil
}

func (r *Repository) areObjectsLockedUntil(ctx context.Context, t time.Time) (bool, error) {
	l, err := listRemote(ctx, r.remote, locksDir)
	if err != nil {
		return false, err
	}
	for _, name := range l.receipts {
		var doc objectLockRecord
		if err := r.downloadAndDecodeDocument(ctx, name, lockReceiptEnvelope, &doc); err != nil && !isPermanentObjectError(err) {
			return false, err
		}
		// Ignore a lock receipt written with a wrong clock or a longer lock period: it does not cover the objects that were written since.
		if spare := time.Unix(doc.Until, 0).Sub(t); spare >= 0 && spare <= PutLock(r.opts.Lock)-r.opts.Lock {
			return true, nil
		}
	}
	return false, nil
}

// objectsInUse returns the objects that kept backups use, or that the next backup may reuse. It omits packs marked as unused or damaged.
func (v *remoteView) objectsInUse(drop []BackupRef) []string {
	names := slices.Clone(v.listed.keys)
	for _, ref := range withoutBackups(v.listed.backups, drop) {
		names = append(names, ref.objectName())
	}
	for _, ref := range v.listed.newestInventoryPerCluster() {
		names = append(names, ref.objectName())
	}
	for _, x := range v.indexes {
		names = append(names, x.objectName())
	}
	for d := range v.listed.packs {
		if len(v.listed.marks[d]) == 0 {
			names = append(names, packName(d))
		}
	}
	return names
}

// AsOf hides the objects that were written after t, by the remote's clock. An attacker with stolen keys cannot change the old objects in a locked
// bucket, but can add forged ones. Open the result with Options.ReadOnly.
func AsOf(store remote.Store, t time.Time) remote.Store { return pointInTimeStore{store, t} }

type pointInTimeStore struct {
	remote.Store
	at time.Time
}

func (s pointInTimeStore) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	objects, err := s.Store.List(ctx, prefix)
	return slices.DeleteFunc(objects, func(o remote.Object) bool { return o.Modified.After(s.at) }), err
}
