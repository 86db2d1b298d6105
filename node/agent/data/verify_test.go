package data

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Like TestDumpLeavesRoom, this test is not parallel, so that a deleted file frees its room at once.
func TestHistoryGivesWayToATestRestore(t *testing.T) {
	isHere := func(context.Context, string, snapshotstore.FetchOptions) error { return nil }
	d, of, noise := newStore(t, isHere), papers(t), make([]byte, 10<<20)
	_, _ = rand.Read(noise)
	write(t, of, string(noise))
	s := &state.State{Cluster: state.Cluster{StoreKey: make([]byte, 32)}}
	out, err := d.Dump(t.Context(), s, of, Ended)
	if err != nil {
		t.Fatal(err)
	}
	dir, scratch := statetest.SmallDisk(t, "40m"), papers(t)
	scratch.Stage, scratch.Instance.StateDir = Stage(dir), filepath.Join(dir, "instance")
	history := filepath.Join(dir, "history")
	if err := os.WriteFile(history, make([]byte, 30<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := d.TestRestore(t.Context(), s, scratch, out.Snapshot); !errors.Is(err, activate.ErrUntried) {
		t.Fatalf("without room: %v", err)
	}
	d.cfg.MakeRoom = func(context.Context, int64) { _ = os.Remove(history) }
	if err := d.TestRestore(t.Context(), s, scratch, out.Snapshot); err != nil {
		t.Error(err)
	}
}
