package snapshots_test

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestUnrecovered(t *testing.T) {
	t.Parallel()
	s := &state.State{Cluster: state.Cluster{ID: "new", Epoch: 7}}
	s.Systems = s.Systems.Set("shop", state.System{Name: "shop"})
	both := []string{"archive", "shop"}
	backups := []snapshots.StoredBackup{
		{ID: "own", Writer: "new@7", Systems: both},
		{ID: "before the rebuild", Writer: "new", Systems: both},
		{ID: "broken", Writer: "old", Systems: both, Broken: true},
		{ID: "last", Writer: "old", Systems: both},
		{ID: "older", Writer: "old", Systems: []string{"deleted"}},
	}
	got := fmt.Sprint(snapshots.Unrecovered(s, state.RemoteConfig{Released: []string{"old/archive"}}, backups))
	if want := "map[before the rebuild:[archive] broken:[shop] last:[shop]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRecoveryOverFilesNeedsAChoice(t *testing.T) {
	t.Parallel()
	for choice, goesOn := range map[state.FilesChoice][2]bool{state.FilesUndecided: {}, state.FilesKeep: {true, true}, state.FilesReplace: {true, false}} {
		for i, isShared := range []bool{false, true} {
			if err := snapshots.CheckRecoveryOverFiles("/srv/photos", "n1", choice, isShared); (err == nil) != goesOn[i] {
				t.Errorf("%s, shared %t: %v", choice, isShared, err)
			}
		}
	}
}
