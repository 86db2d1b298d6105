package cli

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestRestoreSendsWhatWasConfirmed(t *testing.T) {
	t.Parallel()
	n, services := newFakeNode(t), []string{"db", "files"}
	n.mux.HandleFunc("POST /v1/restore/whole/copy", func(w http.ResponseWriter, r *http.Request) {
		var req api.WholeCopyRequest
		json.NewDecoder(r.Body).Decode(&req)
		if !req.DryRun && (req.FromBackup != "b1" || !slices.Equal(req.Services, services)) {
			t.Errorf("the copy is not pinned: %+v", req)
		}
		json.NewEncoder(w).Encode(api.WholeCopy{Services: services, Backup: "b1", BackupAt: epoch, Notes: []string{"Copied db."},
			Restores: []api.RestoreRequest{{Service: "db", Generation: 3, With: &api.Stores{{Service: "files", Generation: 4}}}}})
	})
	n.answer("POST /v1/restore", api.Restored{Service: "db", Node: "n1", Safety: 5, With: &[]api.Restored{{Service: "files", Node: "n1", Safety: 6}}})
	got := invoke(t, n, []string{"restore", "--system", "default", "--from-backup", "latest"}, asTerminal("y\n"))
	if got.code != 0 || n.asked("POST /v1/restore") != 1 {
		t.Errorf("%+v, requests %v", got, n.requests)
	}
	for _, want := range []string{"Backup b1 was made", "Replace the data of db, files in system default", "Copied db.", "--together db@5 files@6"} {
		wantContains(t, got.out+got.err, want)
	}
}
