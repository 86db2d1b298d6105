package clock

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestClocksFollowTheLead(t *testing.T) {
	const step = 2 * time.Minute // counts against the test's timeout
	path := filepath.Join(t.TempDir(), "lead")
	lead, err := Create(path)
	testkit.Check(t, err)
	shared, err := Open(path)
	testkit.Check(t, err)
	began := time.Now()
	expect := func(wall, monotonic time.Duration, err error) {
		t.Helper()
		if w, m := time.Since(began.Round(0)), time.Since(began); err != nil || w.Round(step) != wall || m.Round(step) != monotonic {
			t.Fatalf("%v and %v have passed, want %v and %v: %v", w, m, wall, monotonic, err)
		}
	}
	stop, err := shared.FollowDate()
	lead.Advance(step)
	expect(step, 0, err)
	stop()
	expect(0, 0, nil)
	expect(step, step, shared.Follow())
}
