package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

func TestFailoverEndsAnInterruptedRestore(t *testing.T) {
	t.Parallel()
	c, stage := modeltest.NewReplicated(t, "replicas = 1"), data.Stage(t.TempDir())
	db := c.Instance("db")
	marker := fmt.Appendf(nil, `{"ID": "old", "CustodyEpoch": %d}`, ownerEpochForRestoreMarker(c.S, db))
	if err := os.WriteFile(filepath.Join(string(stage), "restoring.json"), marker, 0o600); err != nil {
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
