package repository

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// sparseSite has a backup that uses a tenth of an older one's pack.
func sparseSite(t *testing.T) (s *site, old, kept BackupRef) {
	s = newSite(t)
	old = s.save(noise(1, 10_000), noise(2, 90_000))
	s.pass(time.Hour)
	return s, old, s.save(noise(1, 10_000), noise(3, 100))
}

func TestPruneMarksThenDeletes(t *testing.T) {
	t.Parallel()
	s, old, kept := sparseSite(t)
	reader := s.reader()
	root := must(reader.Backup(t.Context(), old)).Items[1].Roots[0]
	if got := s.pruneDaily(1, old); got.Dropped != 1 || got.Marked != 2 || got.Deleted != 0 || got.Copied == 0 {
		t.Fatalf("%+v", got)
	}
	s.pass(-time.Minute)
	s.pruneDaily(1)
	must(reader.Bytes(t.Context(), testScope, root)) // a restore that has begun has a day
	if got := s.pruneDaily(1); got.Deleted != 2 || got.Freed < 100_000 || got.Stored > 50_000 {
		t.Fatalf("%+v", got)
	}
	check(t, verifyValues(t.Context(), reader, kept))
	if _, uploaded := s.cost(func() { s.pruneDaily(2) }); uploaded > 0 {
		t.Errorf("with nothing to do, Prune uploads %d bytes", uploaded)
	}
}

func TestPruneCrashesAtEveryRequest(t *testing.T) {
	t.Parallel()
	s, old, kept := sparseSite(t)
	start := maps.Clone(s.objects)
	for n, crashed := int64(1), true; crashed; n++ {
		s.objects = maps.Clone(start)
		var requests atomic.Int64
		r := s.open(hooked{s, func(_, _ string) error {
			if requests.Add(1) > n {
				return remote.ErrUnavailable
			}
			return nil
		}})
		for range 3 {
			s.pass(day)
			_, err := r.Prune(t.Context(), []BackupRef{old})
			crashed = err != nil
		}
		s.verify(must(s.r.Backups(t.Context()))...)
		if s.pruneDaily(3, old); s.size(packsDir) > 30_000 {
			t.Errorf("after a crash at request %d, %d bytes stay", n, s.size(packsDir))
		}
		s.verify(kept)
	}
}

// A writer stalls before its record, while another prunes the packs that it has chosen to reuse.
func TestStalledWriter(t *testing.T) {
	t.Parallel()
	for days := range 4 {
		s, old, _ := sparseSite(t)
		b := must(saveValues(t.Context(), s.open(hooked{s, func(verb, name string) error {
			if verb == "put" && strings.HasPrefix(name, backupsDir) {
				s.pruneDaily(days, old)
			}
			return nil
		}}), noise(2, 90_000)))
		s.pruneDaily(3, old)
		s.verify(b.BackupRef)
	}
}

// A pruner stalls before it marks or deletes, while another writer needs the same data again.
func TestStalledPruner(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"put marks/", "delete packs/"} {
		s, old, _ := sparseSite(t)
		var again BackupRef
		var once sync.Once
		writer := s.r
		s.r = s.open(hooked{s, func(verb, name string) error {
			if strings.HasPrefix(verb+" "+name, before) {
				once.Do(func() { again = must(saveValues(t.Context(), writer, noise(2, 90_000))).BackupRef })
			}
			return nil
		}})
		s.pruneDaily(4, old)
		s.verify(again)
	}
}

type omitting struct {
	remote.Store
	omit func(name string) bool
}

func (o omitting) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	all, err := o.Store.List(ctx, prefix)
	return slices.DeleteFunc(all, func(listed remote.Object) bool { return o.omit(listed.Name) }), err
}

func TestPruneRefuses(t *testing.T) {
	t.Parallel()
	s, old, kept := sparseSite(t)
	newest := s.save(nil)
	s.pruneDaily(1, old)
	s.pass(day)
	before := s.names("")
	refuses := func(rem remote.Store, cause error, text string, drop ...BackupRef) {
		t.Helper()
		_, err := s.open(rem).Prune(t.Context(), drop)
		if wantError(t, err, cause, text); !slices.Equal(before, s.names("")) {
			t.Fatal("the remote has changed")
		}
	}
	for _, cut := range before {
		refuses(omitting{s, func(name string) bool { return name >= cut }}, ErrListing, "")
	}
	for _, ref := range []BackupRef{kept, newest} {
		refuses(omitting{s, func(name string) bool { return name == ref.objectName() }}, ErrListing, ref.objectName())
	}
	refuses(s, nil, "no complete backup", kept, newest)
	s.flip(kept.objectName(), 100)
	refuses(s, ErrDamaged, kept.objectName())
	s.pruneDaily(1, kept)
}

func TestPruneSparesWhatALostNodeMayNeed(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	broken := s.save(noise(1, 10_000))
	name := s.packsOf(nodeKind)[0]
	saved := s.objects[name]
	delete(s.objects, name)
	s.pass(2 * day)
	later := s.save(noise(2, 10_000))
	s.save(nil)
	if got := s.pruneDaily(2, later); !slices.Equal(got.Broken, []BackupRef{broken}) || got.Deleted != 2 {
		t.Errorf("%+v", got)
	}
	wantError(t, verifyValues(t.Context(), s.reader(), broken), remote.ErrNotFound, name)
	s.objects[name] = saved
	s.verify(broken)
}

func TestPruneKeepsTheLastGoodCopy(t *testing.T) {
	t.Parallel()
	s, old, kept := sparseSite(t)
	s.pruneDaily(1, old)
	s.flip(s.packsOf(chunkKind)[0], 100)
	s.pruneDaily(4)
	if s.verify(kept); s.size(packsDir) > 30_000 {
		t.Errorf("%d bytes stay", s.size(packsDir))
	}
}

func TestLocksCoverEachBackup(t *testing.T) {
	t.Parallel()
	const period = 8 * day
	s := newLockedSite(t, period)
	var drop []BackupRef
	passes := 0
	for i := range 45 {
		ref := s.save(noise(0, 5000), noise(i+1, 5000))
		if must(s.r.ExtendLocks(t.Context(), drop)) > 0 {
			passes++
		}
		all := maps.Clone(s.objects)
		maps.DeleteFunc(s.objects, func(_ string, o bucketObject) bool { return o.locked.Before(s.now().Add(period)) })
		must(s.key.unlock(s, false))
		s.verify(ref)
		s.objects = all
		s.pruneDaily(1, drop...)
		s.verify(must(s.r.Backups(t.Context()))...)
		drop = append(drop, ref)
	}
	if backups, packs := len(s.names(backupsDir)), len(s.names(packsDir)); passes != 15 || backups > 11 || packs > 28 {
		t.Errorf("%d passes; %d backups and %d packs stay", passes, backups, packs)
	}
	if past := must(s.open(AsOf(s, drop[40].Time)).Backups(t.Context())); past[0] != drop[40] {
		t.Errorf("as of %v: %v", drop[40], past[0])
	}
}
