package snapshotstore

import (
	"cmp"
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
)

// PreviewState estimates how much of a directory PutState and CaptureState would have to read: see directory.PreviewOf.
func (s *Store) PreviewState(ctx context.Context, dir string, opts StateOptions, maxEntries uint64, deadline time.Time) (directory.Preview, error) {
	put, err := s.newStatePut(ctx, opts, nil)
	if err != nil {
		return directory.Preview{}, err
	}
	if !opts.NoCache {
		cache := s.openCacheIn(opts.CacheDir, "state", cmp.Or(opts.Name, dir), put.key)
		defer cache.Close()
		put.scan.Known = cache.Root()
	}
	return directory.PreviewOf(ctx, dir, put.objects, put.scan, maxEntries, deadline)
}

// StoredSize returns the bytes that a chunk would occupy in a pack file, after compression.
func (s *Store) StoredSize(plain []byte) int {
	return recordHeader + indexEntry + len(s.packs.codec.encode(nil, plain, KeyedNaming))
}
