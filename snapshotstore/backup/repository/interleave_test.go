package repository

import (
	"context"
	mathrand "math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// scattered lists one directory at a time, in any order.
type scattered struct {
	remote.Store
	order []int
}

var allDirs = []string{backupsDir, indexDir, marksDir, packsDir, versionDir}

func (s scattered) List(ctx context.Context, prefix string) (all []remote.Object, _ error) {
	if prefix != "" {
		return s.Store.List(ctx, prefix)
	}
	for _, i := range s.order {
		some, err := s.Store.List(ctx, allDirs[i])
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// actor is a process whose requests wait for permits.
type actor struct {
	r       *Repository
	permits chan struct{} // closed by a crash
	done    chan func()   // nil while idle; gets the judgement of the result
}

func newActor(s *site, random *mathrand.Rand) *actor {
	a := &actor{r: s.open(s), permits: make(chan struct{})}
	a.r.remote = scattered{hooked{s, func(_, _ string) error {
		if _, alive := <-a.permits; !alive {
			return remote.ErrUnavailable
		}
		return nil
	}}, random.Perm(len(allDirs))}
	return a
}

func (a *actor) run(requests int) {
	for ; requests > 0 && a.done != nil; requests-- {
		select {
		case a.permits <- struct{}{}:
		case judge := <-a.done:
			a.done = nil
			judge()
		}
	}
}

func (a *actor) crash() {
	if close(a.permits); a.done != nil {
		<-a.done
	}
}

// TestWritersCrashAndInterleave lets three processes back up, prune and read. Each may stall for days or die at any
// request. The seed fixes the schedule, but not the order within a process's parallel requests.
//
//soak:store
func TestWritersCrashAndInterleave(t *testing.T) {
	t.Parallel()
	for seed := range soak.Rounds(t, 5, 10, 200) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			sim := &simulation{site: newSite(t), random: mathrand.New(mathrand.NewPCG(uint64(seed), 0))}
			sim.run()
			last := sim.save(noise(0, 6000))
			sim.pruneDaily(4, withoutBackups(must(sim.r.Backups(t.Context())), []BackupRef{last})...)
			if sim.verify(last); sim.size(packsDir) > 25_000 || sim.names(marksDir) != nil || len(sim.drop) == 0 {
				t.Errorf("%d backups were dropped; these objects stay: %v", len(sim.drop), sim.names(""))
			}
		})
	}
}

type simulation struct {
	*site
	random     *mathrand.Rand
	kept, drop []BackupRef // all acknowledged
}

func (s *simulation) run() {
	s.kept = []BackupRef{s.save(nil)}
	actors := []*actor{newActor(s.site, s.random), newActor(s.site, s.random), newActor(s.site, s.random)}
	defer func() {
		for _, a := range actors {
			a.crash()
		}
	}()
	current := 0
	for range 200 {
		if s.random.IntN(4) == 0 {
			current = s.random.IntN(len(actors))
		}
		switch a, dice := actors[current], s.random.IntN(20); {
		case dice == 0:
			a.crash()
			actors[current] = newActor(s.site, s.random)
		case dice < 5:
			s.pass(day)
		default:
			if a.done == nil {
				job := s.job(a.r)
				a.done = make(chan func())
				go func() { a.done <- job() }()
			}
			a.run(s.random.IntN(60))
			s.verify(s.kept...)
		}
	}
}

func (s *simulation) job(r *Repository) func() (judge func()) {
	ctx := s.t.Context()
	switch dice := s.random.IntN(10); {
	case dice < 4:
		values := [][]byte{noise(s.random.IntN(3), 6000), noise(3+s.random.IntN(3), 9000)}
		return func() func() {
			b, err := saveValuesAs(ctx, r, dice < 2, values...)
			return func() {
				if err == nil {
					s.kept = append(s.kept, b.BackupRef)
				} else {
					wantError(s.t, err, nil, "marked for deletion")
				}
			}
		}
	case dice < 9:
		for keep := 1 + s.random.IntN(2); len(s.kept) > keep; s.kept = withoutBackups(s.kept, s.drop) {
			s.drop = append(s.drop, s.kept[s.random.IntN(len(s.kept))])
		}
		drop := slices.Clone(s.drop)
		return func() func() {
			r.Prune(ctx, drop) // it may refuse beside another
			return func() {}
		}
	}
	ref := s.kept[0]
	return func() func() {
		err := verifyValues(ctx, r, ref)
		return func() {
			if slices.Contains(s.kept, ref) {
				check(s.t, err)
			}
		}
	}
}
