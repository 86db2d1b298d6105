package journal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestReadWhatWasWritten(t *testing.T) {
	t.Parallel()
	f := File(filepath.Join(t.TempDir(), "journal.state"))
	if _, err := f.Read(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a journal: %v", err)
	}
	for _, index := range []uint64{7, 9} {
		s := &state.State{Version: 1, Index: index}
		s.Cluster.Epoch = index + 1
		if err := f.Write(s); err != nil {
			t.Fatal(err)
		}
		if got, err := f.Read(); err != nil || got.Index != index || got.Cluster.Epoch != index+1 {
			t.Errorf("%+v, %v", got, err)
		}
	}
	whole, err := os.ReadFile(string(f))
	if err != nil {
		t.Fatal(err)
	}
	for name, damaged := range map[string]string{"cut": string(whole[:len(whole)-1]), "changed": strings.Replace(string(whole), string(whole[len(whole)-3:]), "xyz", 1)} {
		if err := os.WriteFile(string(f), []byte(damaged), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Read(); err == nil || !strings.Contains(err.Error(), string(f)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// changingReplica has a new State at each look, until a time.
type changingReplica struct {
	until time.Time
	index uint64
}

func (r *changingReplica) State() *state.State {
	if time.Now().Before(r.until) {
		r.index++
	}
	return &state.State{Index: r.index}
}

func (r *changingReplica) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func TestQuietIsAwaitedWhileStateChanges(t *testing.T) {
	t.Parallel()
	for _, k := range []struct{ changesFor, want time.Duration }{{0, quiet}, {2500 * time.Millisecond, 3 * quiet}, {time.Hour, late}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitQuiet(t.Context(), &changingReplica{until: began.Add(k.changesFor)}, quiet)
			if got := time.Since(began); got != k.want {
				t.Errorf("changes for %v: waited %v on the test's clock, want %v", k.changesFor, got, k.want)
			}
		})
	}
}

func TestSettledDeploymentIsDueAtOnce(t *testing.T) {
	t.Parallel()
	for settled, want := range map[uint64]time.Duration{0: quiet, 1: 0} {
		synctest.Test(t, func(t *testing.T) {
			s, began := &state.State{Index: 1}, time.Now()
			s.Systems = s.Systems.Set("shop", state.System{Intent: 1, Settled: settled})
			awaitDue(t.Context(), stillReplica{s}, nil, &state.State{}, quiet)
			if got := time.Since(began); got != want {
				t.Errorf("settled intent %d: waited %v on the test's clock, want %v", settled, got, want)
			}
		})
	}
}

type stillReplica struct{ s *state.State }

func (r stillReplica) State() *state.State { return r.s }

func (stillReplica) Watch() (<-chan struct{}, func()) { return nil, func() {} }
