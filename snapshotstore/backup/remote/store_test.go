package remote

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// scripted is a backend whose put does what the test says.
type scripted struct {
	backend
	do func(content io.Reader) error
}

func (s scripted) put(t *operationAttempt, _ string, data *sharedUploadBuffer) error {
	return s.do(t.uploadReader(data))
}

func scriptedStore(t *testing.T, options Options, do func(io.Reader) error) *retryingStore {
	s, err := open(t.Context(), URL{Scheme: Directory}, Login{}, options)
	testkit.Check(t, err)
	s.backend = scripted{do: do}
	return s
}

func drain(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func TestRetriesAndTimeouts(t *testing.T) {
	after := func(d time.Duration, err error) func(io.Reader) error {
		return func(io.Reader) error { time.Sleep(d); return err }
	}
	trickle := func(r io.Reader) error {
		for range 10 {
			time.Sleep(20 * time.Second)
			r.Read(make([]byte, 1))
		}
		return nil
	}
	throttled := Options{Throttle: func(context.Context, int) error { time.Sleep(time.Hour); return nil }}
	for name, c := range map[string]struct {
		options   Options
		do        func(io.Reader) error
		want      error
		takes     time.Duration
		mostTries int64
	}{
		"unavailable":     {Options{}, after(0, ErrUnavailable), ErrUnavailable, time.Minute, 25},
		"wrong login":     {Options{}, after(0, ErrLogin), ErrLogin, 0, 1},
		"hangs":           {Options{}, after(time.Hour, nil), errStalled, 90 * time.Second, 2},
		"slow to answer":  {Options{}, after(40*time.Second, nil), nil, 70 * time.Second, 2},
		"slow but steady": {Options{}, trickle, nil, 200 * time.Second, 1},
		"throttled":       {throttled, drain, nil, time.Hour, 1},
		"read-only":       {Options{ReadOnly: true}, drain, ErrReadOnly, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var tries atomic.Int64
			began := time.Now()
			err := scriptedStore(t, c.options, func(r io.Reader) error { tries.Add(1); return c.do(r) }).Put(t.Context(), "a", make([]byte, 100))
			if took := time.Since(began); !errors.Is(err, c.want) || took.Round(time.Second) != c.takes || tries.Load() > c.mostTries {
				t.Errorf("%s: %v after %v and %d tries", name, err, took, tries.Load())
			}
			time.Sleep(time.Hour) // abandoned tries end
		})
	}
}

func TestDeadlineKeepsTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := scriptedStore(t, Options{}, func(io.Reader) error { return ErrUnavailable }).Put(ctx, "a", nil)
		if !errors.Is(err, ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestRateIsSharedByAllCalls(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(t.Context(), URL{Scheme: Directory, Path: dir}, Login{}, Options{Create: true, UploadRate: 1000, DownloadRate: 500})
		testkit.Check(t, err)
		takes := func(want time.Duration, do func(name string) error) {
			var all sync.WaitGroup
			began := time.Now()
			for _, name := range []string{"a", "b"} {
				all.Go(func() {
					if err := do(name); err != nil {
						t.Error(err)
					}
				})
			}
			if all.Wait(); time.Since(began).Round(time.Second) != want {
				t.Errorf("took %v, want %v", time.Since(began), want)
			}
		}
		takes(time.Minute, func(name string) error { return s.Put(t.Context(), name, make([]byte, 30_000)) })
		takes(2*time.Minute, func(name string) error { _, err := s.Get(t.Context(), name, 0, 30_000); return err })
	})
}

func TestInvalidNames(t *testing.T) {
	for _, name := range []string{"", "/a", "a/", "a//b", "../a", "a/../../b", ".incoming/a", "a b", "a\n"} {
		if scriptedStore(t, Options{}, drain).Put(t.Context(), name, nil) == nil {
			t.Errorf("%q was taken", name)
		}
	}
}

func TestOldestVersion(t *testing.T) {
	at := func(id string, second int64) objectVersion {
		return objectVersion{id: id, etag: id, modified: time.Unix(second, 0)}
	}
	latest := func(v objectVersion) objectVersion { v.latest = true; return v }
	marker := objectVersion{marker: true}
	for name, h := range map[string]versionHistory{
		"alone":         {latest(at("ours", 1))},
		"written twice": {latest(objectVersion{id: "again", etag: "ours"}), at("ours", 1)},
		"deleted":       {latest(marker), at("ours", 1), marker},
		"in one second": {latest(at("c", 1)), at("b", 1), at("ours", 1)},
		"oldest first":  {at("ours", 1), at("b", 2), latest(at("c", 3))},
	} {
		if v, _ := h.oldestDataVersion(); v.id != "ours" || h.mayHide(v) == slices.Contains([]string{"alone", "written twice"}, name) {
			t.Errorf("%s: got %q, hidden: %v", name, v.id, h.mayHide(v))
		}
	}
	if _, ok := (versionHistory{latest(marker)}).oldestDataVersion(); ok {
		t.Error("a delete marker counts as content")
	}
}
