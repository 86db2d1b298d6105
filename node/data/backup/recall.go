package backup

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const (
	// Larger listings are cached for longer, so that the cost of listing does not grow with the size of the remote.
	listingCacheTimePerObject = time.Second
	minListingCacheTime       = 10 * time.Minute

	maxCachedObjects     = 64
	maxCachedObjectBytes = 64 << 10
)

// cachingStore saves requests to a remote for its only writer. It caches the last listing, updated with the writer's own changes, and small objects
// that were read. Only calls with a context from withRemoteCaching use the cache. Any failure clears it.
type cachingStore struct {
	remote.Store

	listing sync.Mutex // held while the whole remote is listed

	mu      sync.Mutex // guards the fields below
	objects map[string]remote.Object
	listed  time.Time                 // zero if the cached listing in objects is invalid
	changed map[string]*remote.Object // writes made while a listing runs, which the listing may have missed; nil means deleted
	read    map[string][]byte
}

type cachingContextKey struct{}

func withRemoteCaching(ctx context.Context) context.Context {
	return context.WithValue(ctx, cachingContextKey{}, true)
}

// canUseCache reports whether a call may be answered from the cache. The caller holds s.mu.
func (s *cachingStore) canUseCache(ctx context.Context) bool {
	life := min(max(time.Duration(len(s.objects))*listingCacheTimePerObject, minListingCacheTime), snapshots.BackupEvery)
	return ctx.Value(cachingContextKey{}) != nil && time.Since(s.listed).Abs() < life
}

func (s *cachingStore) hasListing(ctx context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.canUseCache(ctx)
}

func (s *cachingStore) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	s.mu.Lock()
	if s.canUseCache(ctx) {
		defer s.mu.Unlock()
		var all []remote.Object
		for name, o := range s.objects {
			if strings.HasPrefix(name, prefix) {
				all = append(all, o)
			}
		}
		slices.SortFunc(all, func(a, b remote.Object) int { return cmp.Compare(a.Name, b.Name) })
		return all, nil
	}
	s.mu.Unlock()
	if prefix != "" {
		return s.Store.List(ctx, prefix)
	}
	return s.listAll(ctx)
}

func (s *cachingStore) listAll(ctx context.Context) ([]remote.Object, error) {
	s.listing.Lock()
	defer s.listing.Unlock()
	s.mu.Lock()
	s.changed = map[string]*remote.Object{}
	s.mu.Unlock()
	all, err := s.Store.List(ctx, "")
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.changed
	if s.listed, s.changed = (time.Time{}), nil; err != nil || changed == nil {
		return all, err
	}
	// Use the wall clock, because the monotonic clock misses a pause of the machine.
	s.objects, s.read, s.listed = make(map[string]remote.Object, len(all)), map[string][]byte{}, time.Now().Round(0)
	for _, o := range all {
		s.objects[o.Name] = o
	}
	for name, o := range changed {
		s.updateCachedObject(name, o)
	}
	return all, nil
}

func (s *cachingStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	whole := offset == 0 && length > maxCachedObjectBytes
	s.mu.Lock()
	data, known := s.read[name]
	known = known && whole && s.canUseCache(ctx)
	s.mu.Unlock()
	if known {
		return bytes.Clone(data), nil
	}
	data, err := s.Store.Get(ctx, name, offset, length)
	if err != nil {
		s.invalidate()
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if whole && len(data) <= maxCachedObjectBytes && s.canUseCache(ctx) && repository.Matches(name, data) {
		if len(s.read) == maxCachedObjects {
			clear(s.read)
		}
		s.read[name] = bytes.Clone(data)
	}
	return data, nil
}

func (s *cachingStore) Put(ctx context.Context, name string, data []byte) error {
	return s.recordChange(name, &remote.Object{Name: name, Size: int64(len(data)), Modified: time.Now()}, s.Store.Put(ctx, name, data))
}

func (s *cachingStore) Delete(ctx context.Context, name string) error {
	return s.recordChange(name, nil, s.Store.Delete(ctx, name))
}

func (s *cachingStore) DeleteBulk(ctx context.Context, names []string) map[string]bool {
	gone := remote.DeleteBulk(ctx, s.Store, names)
	for name := range gone {
		_ = s.recordChange(name, nil, nil)
	}
	return gone
}

func (s *cachingStore) recordChange(name string, now *remote.Object, err error) error {
	if err != nil { // the change may have taken effect despite the error
		s.invalidate()
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed != nil {
		s.changed[name] = now
	}
	if s.objects != nil {
		s.updateCachedObject(name, now)
	}
	return nil
}

func (s *cachingStore) updateCachedObject(name string, now *remote.Object) {
	delete(s.read, name)
	if delete(s.objects, name); now != nil {
		s.objects[name] = *now
	}
}

func (s *cachingStore) invalidate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed, s.changed = time.Time{}, nil
}
