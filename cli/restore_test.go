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

// A node of release cb9a0d2 cannot plan a whole restore.
func TestRestoreThroughAnOlderNode(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.mux.HandleFunc("/v1/restore/whole/", func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		json.NewEncoder(w).Encode(api.Error{Code: api.CodeNotFound, Message: "there is no POST " + r.URL.Path})
	})
	n.answer("POST /v1/restore", api.Restored{Service: "db"})
	restore := func(args ...string) outcome {
		return invoke(t, n, append([]string{"restore", "--system", "default", "--yes"}, args...))
	}
	for _, args := range [][]string{{}, {"--take-over"}, {"db", "--together"}, {"db", "--from-backup", "latest"}} {
		got := restore(args...)
		if got.code == 0 || n.asked("POST /v1/restore") > 0 {
			t.Errorf("%q: %+v, requests %v", args, got, n.requests)
		}
		wantContains(t, got.err, "earlier release")
	}
	for _, args := range [][]string{{"db@2"}, {"db", "--take-over"}} {
		if got := restore(args...); got.code != 0 {
			t.Errorf("%q: %+v", args, got)
		}
	}
}
