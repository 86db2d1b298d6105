package statetest

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

const (
	quickSnapshots       = 2
	soakSnapshots        = 200
	snapshotsPerDatabase = 5
	extraDumpAttempts    = 20 // the dump attempts that are allowed in addition to two per snapshot
)

// Writer is an application that changes rows and schema during a dump.
type Writer struct {
	// Change returns a random change that others see whole or not at all: one statement, or one transaction.
	Change func(m *Maker) string
	// Apply runs a change. It ignores a change that does not fit the schema, but returns an error if the change loses a deadlock.
	Apply func(change string) error
	// Said, if set, replaces Random.Said to describe the database's content. It omits counters that are not transactional.
	Said func() string
}

// UnderWrites dumps random databases while w changes them, and restores each dump. Said is recorded after every change, and
// the restored database must equal one of those moments. Only dumps during which the database changed are counted: 2, or 200
// with ISONOMIA_SOAK, or $ISONOMIA_SNAPSHOTS. A dump may fail only with activate.ErrBusy.
func UnderWrites(t *testing.T, r Random, w Writer) {
	if w.Said == nil {
		w.Said = r.Said
	}
	want := wantedSnapshotCount(t)
	var attempts, equal, busy, changes int
	for seed := firstSeed(t); equal < want; seed++ {
		if equal >= quickSnapshots && soak.Late(t) {
			break
		}
		t.Logf("ISONOMIA_SEED=%d", seed)
		m, in := r.Begin()
		mk := r.maker(seed)
		r.Run(mk.statements())
		now := w.Said()
		for range min(snapshotsPerDatabase, want-equal) {
			if attempts++; attempts > 2*want+extraDumpAttempts {
				t.Fatalf("only %d of %d dumps ran beside a change; %d gave way", equal, attempts-1, busy)
			}
			var p activate.Payload
			var err error
			dir := t.TempDir()
			moments := w.applyChangesDuring(t, mk, now, func() { p, err = m.Dump(t.Context(), in, dir, false) })
			now = moments[len(moments)-1]
			switch {
			case errors.Is(err, activate.ErrBusy):
				t.Log(err)
				busy++
			case err != nil:
				t.Fatalf("dump: %v", err)
			case len(moments) > 1:
				if err := restore(t, m, in, p); err != nil {
					t.Fatalf("restore: %v", err)
				}
				if now = w.Said(); !slices.Contains(moments, now) {
					for i, moment := range moments {
						t.Logf("moment %d: %v", i, difference(moment, now))
					}
					t.Fatal("the restored database is no moment of the source")
				}
				equal, changes = equal+1, changes+len(moments)-1
			}
		}
		if err := errors.Join(m.Stop(t.Context(), in), m.Delete(t.Context(), in)); err != nil {
			t.Fatalf("delete: %v", err)
		}
	}
	t.Logf("%d snapshots beside %d changes restored equal to a moment of the source; %d dumps gave way", equal, changes, busy)
}

// applyChangesDuring applies changes until dump has returned. It returns the database's successive states, beginning with first.
func (w Writer) applyChangesDuring(t *testing.T, mk *Maker, first string, dump func()) []string {
	done := make(chan struct{})
	go func() { defer close(done); dump() }()
	defer func() { <-done }()
	moments := []string{first}
	for pause := time.Duration(0); ; {
		select {
		case <-done:
			return slices.Compact(moments)
		case <-time.After(pause):
		}
		change := w.Change(mk)
		if err := w.Apply(change); err != nil {
			t.Fatalf("the application failed: %v\n%.2000s", err, change)
		}
		began := time.Now()
		moments = append(moments, w.Said())
		pause = rand.N(time.Since(began)/2 + 1) // vary the timing, so that changes occur in each phase of the dump
	}
}

func wantedSnapshotCount(t *testing.T) int {
	if s := os.Getenv("ISONOMIA_SNAPSHOTS"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			t.Fatalf("ISONOMIA_SNAPSHOTS=%s is not a positive number", s)
		}
		return n
	}
	return soak.Pick(quickSnapshots, snapshotsPerDatabase, soakSnapshots)
}
