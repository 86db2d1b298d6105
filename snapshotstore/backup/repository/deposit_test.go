package repository

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

func (s *site) deposit(store *snapshotstore.Store, root tree.ID) error {
	u := must(s.r.Begin(s.t.Context(), UploadOptions{Store: store}))
	defer u.Close()
	check(s.t, u.Add(s.t.Context(), testScope, root, nil))
	return u.Deposit(s.t.Context(), day)
}

func TestDepositOutlivesItsBackups(t *testing.T) {
	t.Parallel()
	s, store := newSite(t), newStore(t)
	root := putState(t, store, map[string][]byte{"f": noise(1, 300_000)})
	old := s.saveTree(store, root)
	s.flip(s.packsOf(chunkKind)[0], 100)
	wantError(t, s.deposit(store, root), ErrDamaged, packsDir)
	check(t, s.deposit(store, root))

	deposits := []Deposit{{Name: "kept", Scope: testScope, Roots: []tree.ID{root}}}
	s.r.opts.Deposits = func(context.Context) ([]Deposit, error) { return deposits, nil }
	s.save(nil)
	s.pruneDaily(4, old)
	check(t, fetch(t, s.reader(), root))

	held := deposits
	deposits = nil
	s.pruneDaily(4)
	deposits = held
	if found := must(s.r.Check(t.Context(), CheckOptions{})); !slices.Equal(found.BrokenDeposits, []string{"kept"}) || len(found.Broken) > 0 {
		t.Errorf("after the deposit was given up: %+v", found)
	}
}

// remembering shows the objects of an earlier listing, also those that are gone.
type remembering struct {
	remote.Store
	earlier []remote.Object
}

func (r *remembering) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	now, err := r.Store.List(ctx, prefix)
	return append(now, r.earlier...), err
}

func TestOnlyCopyTrustsNoOldListing(t *testing.T) {
	t.Parallel()
	for ballast, wantListing := range map[int]bool{0: true, 3 * objectsPerListRequest: false} {
		s, store := newSite(t), newStore(t)
		for i := range ballast {
			s.objects[fmt.Sprint("ballast", i)] = bucketObject{}
		}
		rem := &remembering{Store: s}
		s.opts.Forget = func() { rem.earlier = nil }
		s.r = s.open(rem)
		root := putState(t, store, map[string][]byte{"f": noise(1, 300_000)})
		check(t, s.deposit(store, root))
		check(t, s.deposit(store, root))
		rem.earlier = must(s.List(t.Context(), packsDir))
		delete(s.objects, s.packsOf(chunkKind)[0])
		if !wantListing {
			wantError(t, s.deposit(store, root), remote.ErrNotFound, packsDir)
		}
		check(t, s.deposit(store, root))
		check(t, fetch(t, s.reader(), root))
		if listed := rem.earlier == nil; listed != wantListing {
			t.Errorf("among %d other objects, listed anew: %v", ballast, listed)
		}
	}
}

func TestFullRemoteIsPruned(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	old, kept := s.save(noise(1, 500_000)), s.save(noise(2, 1000))
	s.pass(2 * day)
	full := s.open(hooked{s, func(verb, _ string) error {
		if verb == "put" {
			return remote.ErrFull
		}
		return nil
	}})
	_, err := full.Prune(t.Context(), []BackupRef{old})
	wantError(t, err, remote.ErrFull, "")
	if pruned := must(full.PruneFull(t.Context(), []BackupRef{old})); pruned.Freed < 500_000 || s.size(packsDir) > 100_000 {
		t.Errorf("%+v, and %d bytes stay", pruned, s.size(packsDir))
	}
	s.verify(kept, s.save(noise(1, 500_000)))
}
