package snapshots_test

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
)

func TestScheduleSurvivesAClockThatWasAhead(t *testing.T) {
	t.Parallel()
	for ahead, want := range map[time.Duration]bool{-time.Second: true, time.Second: false, time.Hour: false, 1000 * time.Hour: true} {
		if got := snapshots.SnapshotIsDue(modeltest.Epoch.Add(ahead), time.Hour, modeltest.Epoch); got != want {
			t.Errorf("due in %v: %v", ahead, got)
		}
	}
}
