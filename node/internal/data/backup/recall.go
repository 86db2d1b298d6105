package backup

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/model/plan"
)

const (
	// A listing lasts longer the more it has cost, so that the bill for listings does not grow with the remote.
	listingPerObject = time.Second
	leastListingLife = 10 * time.Minute

	maxRecalled      = 64       // objects
	maxRecalledBytes = 64 << 10 // of one
)

// recallingStore spares the only writer of a remote the requests whose answers it knows: the last listing with its own changes
// since, and small objects that it has read. It does so for calls with a context from recalling. Any failure makes it forget all.
type recallingStore struct {
	remote.Store

	listing sync.Mutex // held during a listing of all

	mu      sync.Mutex // guards what follows
	objects map[string]remote.Object
	listed  time.Time                 // zero: objects does not count
	changed map[string]*remote.Object // during a listing, which may or may not show them; nil = deleted
	read    map[string][]byte
}

type recallKey struct{}

func recalling(ctx context.Context) context.Context { return context.WithValue(ctx, recallKey{}, true) }

// knows reports whether a call may be answered from memory. s.mu is held.
func (s *recallingStore) knows(ctx context.Context) bool {
	life := min(max(time.Duration(len(s.objects))*listingPerObject, leastListingLife), plan.BackupEvery)
	return ctx.Value(recallKey{}) != nil && time.Since(s.listed).Abs() < life
}

func (s *recallingStore) hasListing(ctx context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.knows(ctx)
}

func (s *recallingStore) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	s.mu.Lock()
	if s.knows(ctx) {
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

func (s *recallingStore) listAll(ctx context.Context) ([]remote.Object, error) {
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
	// The wall clock, because the monotonic one misses a pause of the machine.
	s.objects, s.read, s.listed = make(map[string]remote.Object, len(all)), map[string][]byte{}, time.Now().Round(0)
	for _, o := range all {
		s.objects[o.Name] = o
	}
	for name, o := range changed {
		s.apply(name, o)
	}
	return all, nil
}

func (s *recallingStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	whole := offset == 0 && length > maxRecalledBytes
	s.mu.Lock()
	data, known := s.read[name]
	known = known && whole && s.knows(ctx)
	s.mu.Unlock()
	if known {
		return bytes.Clone(data), nil
	}
	data, err := s.Store.Get(ctx, name, offset, length)
	if err != nil {
		s.forget()
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if whole && len(data) <= maxRecalledBytes && s.knows(ctx) && repository.Matches(name, data) {
		if len(s.read) == maxRecalled {
			clear(s.read)
		}
		s.read[name] = bytes.Clone(data)
	}
	return data, nil
}

func (s *recallingStore) Put(ctx context.Context, name string, data []byte) error {
	return s.note(name, &remote.Object{Name: name, Size: int64(len(data)), Modified: time.Now()}, s.Store.Put(ctx, name, data))
}

func (s *recallingStore) Delete(ctx context.Context, name string) error {
	return s.note(name, nil, s.Store.Delete(ctx, name))
}

func (s *recallingStore) DeleteBulk(ctx context.Context, names []string) map[string]bool {
	gone := remote.DeleteBulk(ctx, s.Store, names)
	for name := range gone {
		_ = s.note(name, nil, nil)
	}
	return gone
}

// note records a change, and passes its error on.
func (s *recallingStore) note(name string, now *remote.Object, err error) error {
	if err != nil { // it may have happened all the same
		s.forget()
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed != nil {
		s.changed[name] = now
	}
	if s.objects != nil {
		s.apply(name, now)
	}
	return nil
}

func (s *recallingStore) apply(name string, now *remote.Object) {
	delete(s.read, name)
	if delete(s.objects, name); now != nil {
		s.objects[name] = *now
	}
}

// forget also voids a listing that is under way.
func (s *recallingStore) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed, s.changed = time.Time{}, nil
}
