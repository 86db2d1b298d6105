package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// The size that a process's first snapshot adds to the store includes the copy that was made before the stop.
func TestFirstSnapshotSaysWhatItStored(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	n.deploy(`
service "notes" {
  type = "process"
  state {
    managed = true
  }
  run {
    command = ["/bin/sh", "-c", "echo kept > $STATE_DIRECTORY/notes; exec sleep 1000"]
  }
}
`, nil)
	taken, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{System: "default", Service: "notes"})
	if err != nil || taken.Files != 1 || taken.Stored == 0 {
		t.Errorf("%+v, %v", taken, err)
	}
}

func TestSnapshotWaitsForAScheduledOne_Long(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	stopping := filepath.Join(n.cfg.Dir, "state/default/notes/stopping")
	n.deploy(`
service "notes" {
  type = "process"
  state { every = "3s" }
  run {
    command = ["/bin/sh", "-c", "trap 'mkdir $STATE_DIRECTORY/stopping && sleep 4; exit 0' TERM; sleep 1000 & wait"]
  }
}
`, nil)
	await(t, time.Minute, func() string {
		if _, err := os.Stat(stopping); err != nil {
			return "no scheduled snapshot has begun to stop the service"
		}
		return ""
	})
	if _, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{Service: "notes"}); err != nil {
		t.Error(err)
	}
}
