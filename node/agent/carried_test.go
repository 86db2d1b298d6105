package agent

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

func TestFailoverEndsAnInterruptedRestore(t *testing.T) {
	t.Parallel()
	c, stage := modeltest.NewReplicated(t, "replicas = 1"), data.Stage(t.TempDir())
	db := c.Instance("db")
	if err := stage.BeginRestoreIn(ownerEpochForRestoreMarker(c.S, db), state.Snapshot{ID: "old"}); err != nil {
		t.Fatal(err)
	}
	c.Sync("n2")
	c.Fenced("n1")
	if snap, err := stage.RestoringIn(ownerEpochForRestoreMarker(c.S, db)); err != nil || snap.ID != "old" {
		t.Fatalf("before the failover: %q, %v", snap.ID, err)
	}
	c.Promote("n2")
	if snap, err := stage.RestoringIn(ownerEpochForRestoreMarker(c.S, db)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after the failover: %q, %v", snap.ID, err)
	}
}
