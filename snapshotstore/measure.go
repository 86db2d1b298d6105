package snapshotstore

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

var errMeasureLimitReached = errors.New("enough is known")

// Measure returns how many bytes PutState would add to the store, without writing anything. It stops once that exceeds limit. StateOptions.Name must
// be set for it to skip unchanged files.
func (s *Store) Measure(ctx context.Context, dir string, opts StateOptions, limit int64) (int64, error) {
	d, err := s.NewDraft(opts.Key)
	if err != nil {
		return 0, err
	}
	defer d.Close()
	cache := s.openCacheIn(opts.CacheDir, "state", opts.Name, d.key)
	defer cache.Close()
	var growth atomic.Int64
	seen := paged.NewMap(s.dir)
	d.objects.Emit = func(plain []byte) (ID, error) {
		id := d.key.Name(plain)
		if s.packs.touch(id) || !seen.Add(id, paged.Value{}) {
			return id, nil
		}
		if growth.Add(recordHeader+int64(len(s.packs.codec.encode(nil, plain, KeyedNaming)))) > limit {
			return id, errMeasureLimitReached
		}
		return id, nil
	}
	_, err = directory.Scan(ctx, dir, d.objects, directory.ScanOptions{Limits: s.opts.StateLimits, Now: s.opts.Now(), Log: s.log, HostPath: opts.HostPath,
		Known: cache.Root(), AnyDevice: opts.CacheDir != "", Has: func(e *tree.Entry) bool { return s.hasContent(ctx, e) }})
	if errors.Is(err, errMeasureLimitReached) {
		err = nil
	}
	return growth.Load(), err
}

// Lacking returns the uncompressed size of a snapshot's chunks that are missing from the store. The snapshot's directories and lists must be present.
func (s *Store) Lacking(ctx context.Context, root ID) (bytes int64, err error) {
	err = s.eachChunk(ctx, root, func(_ string, l tree.Leaf) error {
		if !s.packs.touch(l.ID) {
			bytes += int64(l.Bytes)
		}
		return nil
	})
	return bytes, err
}

// BytesBeyond returns how much space each group of trees takes in this store beyond that of the trees in keep. An object that several groups share
// counts for the first.
func (s *Store) BytesBeyond(ctx context.Context, keep []ID, groups [][]ID) ([]int64, error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	live, err := s.markReachable(ctx, keep)
	if err != nil {
		return nil, err
	}
	sizes := make([]int64, len(groups))
	for i, roots := range groups {
		before := live.bytes
		if err := s.addReachable(ctx, live, roots, true); err != nil {
			return nil, err
		}
		sizes[i] = live.bytes - before
	}
	return sizes, nil
}
