package agent

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// fakeKeeper has starts without processes, which end at their stop signal. It looks at the lease whenever it is listed.
type fakeKeeper struct {
	hostKeeper // what is not faked panics
	boottime   func() time.Duration
	news       broadcast

	mu         sync.Mutex // guards what follows
	starts     map[string]*fakeStart
	lease      keeper.Lease
	extensions keeper.Extensions
}

type fakeStart struct {
	keeper.Status
	spec        keeper.Spec
	pausedUntil time.Time
}

func newFakeKeeper(boottime func() time.Duration) *fakeKeeper {
	return &fakeKeeper{boottime: boottime, starts: map[string]*fakeStart{}}
}

func (*fakeKeeper) Boot() string                                              { return "boot" }
func (*fakeKeeper) Outdated(string) bool                                      { return false }
func (*fakeKeeper) Addresses(context.Context) ([]keeper.AddressStatus, error) { return nil, nil }

func (*fakeKeeper) Callers(ctx context.Context, _ func([]int)) error {
	<-ctx.Done()
	return ctx.Err()
}

func (k *fakeKeeper) allows(spec keeper.Spec) bool {
	e := k.extensions[filepath.Base(spec.LogDir)+"/"+spec.LogName]
	switch {
	case !spec.Leased:
		return true
	case e.Revoked:
		return false
	case e.Unlimited:
		return true
	}
	return k.lease.Until > 0 && k.boottime() < k.lease.Until-k.lease.Term+e.Stop
}

func (k *fakeKeeper) Start(_ context.Context, spec keeper.Spec) (keeper.Status, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.starts[spec.ID] == nil {
		if !k.allows(spec) {
			return keeper.Status{}, keeper.ErrNoLease
		}
		k.starts[spec.ID] = &fakeStart{spec: spec, ID: spec.ID, State: keeper.Running, StartedAt: time.Now()}
		k.news.send()
	}
	return k.starts[spec.ID].Status, nil
}

// end stops a start and forgets it.
func (k *fakeKeeper) end(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.starts, id)
	k.news.send()
}

func (k *fakeKeeper) list() (all []fakeStart) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range state.SortedKeys(k.starts) {
		st := k.starts[id]
		if st.State == keeper.Running && !k.allows(st.spec) {
			st.State = keeper.Exited
			st.Exit = &keeper.Exit{Unleased: true, At: time.Now()}
			k.news.send()
		}
		all = append(all, *st)
	}
	return all
}

func (k *fakeKeeper) List(context.Context) (all []keeper.Status, _ error) {
	for _, st := range k.list() {
		all = append(all, st.Status)
	}
	return all, nil
}

// Watch tells only that something has changed, which is all that the agent reads.
func (k *fakeKeeper) Watch(ctx context.Context, _ string, f func(keeper.Status) bool) error {
	changed, stop := k.news.watch()
	defer stop()
	for f(keeper.Status{}) {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (k *fakeKeeper) Renew(_ context.Context, l keeper.Lease) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l.Until > k.lease.Until {
		k.lease = l
	}
	return nil
}

func (k *fakeKeeper) CutLease(_ context.Context, l keeper.Lease) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l.Until < k.lease.Until {
		k.lease = l
	}
	return nil
}

func (k *fakeKeeper) Extend(_ context.Context, all keeper.Extensions) (time.Duration, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.extensions = all
	return k.lease.Until, nil
}

func (k *fakeKeeper) Pause(_ context.Context, id string, most time.Duration) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.starts[id] == nil {
		return keeper.ErrUnknownID
	}
	k.starts[id].pausedUntil = time.Now().Add(most)
	return nil
}

func TestKeeperContract(t *testing.T) {
	t.Parallel()
	t.Run("fake", func(t *testing.T) { keeperContract(t, newFakeKeeper(keeper.Boottime), t.TempDir()) })
	t.Run("real", func(t *testing.T) {
		dir := t.TempDir()
		k, err := keeper.Ensure(t.Context(), dir, "/proc/self/exe", []string{"keeper", dir})
		succeeds(t, err)
		defer func() { succeeds(t, k.Shutdown(t.Context(), time.Second)) }()
		keeperContract(t, k, dir)
	})
}

type startingKeeper interface {
	hostKeeper
	Start(context.Context, keeper.Spec) (keeper.Status, error)
	List(context.Context) ([]keeper.Status, error)
}

func keeperContract(t *testing.T, k startingKeeper, dir string) {
	ctx := t.Context()
	start := func(id, service string, want error) {
		t.Helper()
		spec := keeper.Spec{ID: id, Argv: []string{"/bin/sleep", "600"}, Dir: dir, LogDir: dir, LogName: service, Grace: time.Second, Leased: service != "unleased"}
		if _, err := k.Start(ctx, spec); !errors.Is(err, want) {
			t.Fatalf("start %s: %v, want %v", id, err, want)
		}
	}
	awaitUnleased := func(want ...string) {
		t.Helper()
		testkit.Await(t, time.Minute, "the ends of leases", func() string {
			all, err := k.List(ctx)
			succeeds(t, err)
			for _, st := range all {
				if ended := st.State == keeper.Exited && st.Exit.Unleased; ended != slices.Contains(want, st.ID) {
					return "not of " + st.ID
				}
			}
			return ""
		})
	}
	system := filepath.Base(dir) + "/"
	terms := keeper.Extensions{system + "longer": {Stop: time.Hour, Kill: time.Hour}, system + "unlimited": {Unlimited: true}}
	extend := func(want time.Duration) {
		t.Helper()
		if until, err := k.Extend(ctx, terms); err != nil || until != want {
			t.Fatalf("the lease lasts until %v, want %v: %v", until, want, err)
		}
	}

	extend(0)
	start("unleased", "unleased", nil)
	start("unlimited", "unlimited", nil)
	start("longer", "longer", keeper.ErrNoLease)

	until := keeper.Boottime() + 10*time.Minute
	succeeds(t, k.Renew(ctx, LeaseUntil(until)))
	succeeds(t, k.Renew(ctx, LeaseUntil(until-time.Minute)))
	succeeds(t, k.CutLease(ctx, LeaseUntil(until+time.Minute)))
	extend(until)
	start("plain", "plain", nil)
	start("longer", "longer", nil)
	succeeds(t, k.Pause(ctx, "plain", time.Minute))
	if err := k.Pause(ctx, "unknown", time.Minute); !errors.Is(err, keeper.ErrUnknownID) {
		t.Errorf("pause what is unknown: %v", err)
	}

	until = keeper.Boottime()
	succeeds(t, k.CutLease(ctx, LeaseUntil(until)))
	awaitUnleased("plain")
	start("plain", "plain", nil) // a known id is not started again
	start("again", "plain", keeper.ErrNoLease)

	terms = keeper.Extensions{system + "longer": terms[system+"longer"], system + "unlimited": {Unlimited: true, Revoked: true}}
	extend(until)
	awaitUnleased("plain", "unlimited")
	start("again", "unlimited", keeper.ErrNoLease)
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
