package repository

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// deleteUnlockedObjects deletes the items' objects, and returns the items that were deleted, even after an error. object returns an item's name and the
// earliest time at which it can have been locked; objects whose lock must still hold are skipped without a request.
func deleteUnlockedObjects[T any](ctx context.Context, r *Repository, items []T, object func(T) (name string, locked time.Time)) (deleted []T, err error) {
	var names []string
	byName := map[string]T{}
	for _, item := range items {
		if name, locked := object(item); r.opts.Lock == 0 || r.opts.Now().Sub(locked) >= PutLock(r.opts.Lock) {
			names, byName[name] = append(names, name), item
		}
	}
	for some := range slices.Chunk(names, remote.MaxBulk) {
		inBulk, singly := remote.DeleteBulk(ctx, r.remote, some), make([]bool, len(some))
		err = inParallel(ctx, parallelRequests, some, func(ctx context.Context, i int, name string) error {
			if inBulk[name] {
				return nil
			}
			err := r.remote.Delete(ctx, name)
			if singly[i] = err == nil; errors.Is(err, remote.ErrLocked) {
				return nil
			}
			return err
		})
		for i, name := range some {
			if inBulk[name] || singly[i] {
				deleted = append(deleted, byName[name])
			}
		}
		if err != nil {
			break
		}
	}
	return deleted, err
}
