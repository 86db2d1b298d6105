package remote

import (
	"cmp"
	"context"
	"slices"

	"github.com/minio/minio-go/v7"
)

// MaxBulk is the most names for one DeleteBulk. S3 takes a thousand, but the answer must come within a try's timeout.
const MaxBulk = 250

// BulkDeleter is a Store that may delete many objects with one request.
type BulkDeleter interface {
	// DeleteBulk makes one try, and returns the names that are gone. The others need Delete, which tells what is wrong.
	DeleteBulk(ctx context.Context, names []string) (gone map[string]bool)
}

// DeleteBulk deletes nothing unless s is a BulkDeleter.
func DeleteBulk(ctx context.Context, s Store, names []string) (gone map[string]bool) {
	if bulk, ok := s.(BulkDeleter); ok {
		return bulk.DeleteBulk(ctx, names)
	}
	return nil
}

func (s *store) DeleteBulk(ctx context.Context, names []string) map[string]bool {
	b, isBucket := s.backend.(*bucket)
	if !isBucket || s.options.ReadOnly {
		return nil
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !validName(name) })
	gone, _ := runTry(ctx, s, cmp.Or(s.options.Timeout, defaultTimeout), func(t *try) (map[string]bool, error) { return b.deleteBulk(t, names) })
	return gone
}

// deleteBulk passes over a name that may have several versions, because those must go in order.
func (b *bucket) deleteBulk(t *try, names []string) (map[string]bool, error) {
	versioned, err := b.versioned(t)
	if err != nil {
		return nil, err
	}
	var objects []minio.ObjectInfo
	asked := map[string]string{} // names by key
	for _, name := range names {
		if v, _ := b.knownOldest(name); v.alone || !versioned {
			objects, asked[b.prefix+name] = append(objects, minio.ObjectInfo{Key: b.prefix + name, VersionID: v.id}), name
		}
	}
	results, err := b.client.RemoveObjectsWithIter(t.ctx, b.url.Bucket, slices.Values(objects), minio.RemoveObjectsOptions{})
	if err != nil {
		return nil, err
	}
	gone := map[string]bool{}
	for r := range results {
		onlyHidden := versioned && r.DeleteMarker
		if name, ok := asked[r.ObjectName]; ok && r.Err == nil && !onlyHidden {
			gone[name] = true
			b.oldest.Delete(name)
		}
	}
	return gone, nil
}
