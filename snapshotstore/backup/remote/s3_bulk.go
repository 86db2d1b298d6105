package remote

import (
	"cmp"
	"context"
	"slices"

	"github.com/minio/minio-go/v7"
)

// MaxBulk is the most names in one DeleteBulk call. S3 accepts 1000, but the response must arrive within one attempt's timeout.
const MaxBulk = 250

// BulkDeleter is a Store that may delete many objects with one request.
type BulkDeleter interface {
	// DeleteBulk makes one attempt, and returns the names that were deleted. Call Delete for the others, which reports the reason.
	DeleteBulk(ctx context.Context, names []string) (gone map[string]bool)
}

// DeleteBulk deletes many objects with one request if s is a BulkDeleter, and otherwise deletes nothing. It returns the deleted names.
func DeleteBulk(ctx context.Context, s Store, names []string) (gone map[string]bool) {
	if bulk, ok := s.(BulkDeleter); ok {
		return bulk.DeleteBulk(ctx, names)
	}
	return nil
}

func (s *retryingStore) DeleteBulk(ctx context.Context, names []string) map[string]bool {
	b, isBucket := s.backend.(*s3Backend)
	if !isBucket || s.options.ReadOnly {
		return nil
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !isValidObjectName(name) })
	gone, _ := runAttempt(ctx, s, cmp.Or(s.options.Timeout, defaultTimeout), func(t *operationAttempt) (map[string]bool, error) { return b.deleteBulk(t, names) })
	return gone
}

// deleteBulk deletes objects with one request. It skips names that may have several versions, because those must be deleted in order.
func (b *s3Backend) deleteBulk(t *operationAttempt, names []string) (map[string]bool, error) {
	versioned, err := b.isVersioned(t)
	if err != nil {
		return nil, err
	}
	var objects []minio.ObjectInfo
	asked := map[string]string{} // object names, by S3 key
	for _, name := range names {
		if v, _ := b.cachedOldestVersion(name); v.alone || !versioned {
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
