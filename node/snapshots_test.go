package node

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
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

func TestNodePlansAWholeRestore(t *testing.T) {
	t.Parallel()
	n, ctx := tour{startNode(t, "n1", nil)}, t.Context()
	const model = `
service "db" { type = "sqlite-database" }
service "files" { type = "sqlite-database" }
service "other" { type = "sqlite-database" }
service "web" {
  type       = "process"
  depends_on = ["db", "files"]
  run { command = ["/bin/sleep", "1000"] }
}
`
	n.deploy(model, nil)
	for _, service := range []string{"db", "files", "other"} {
		n.ask("POST /v1/snapshots", `{"service": %q}`, service)
	}
	wantGroups := func(restores []api.RestoreRequest, err error, want ...[]string) {
		t.Helper()
		var got [][]string
		for _, req := range restores {
			got = append(got, append([]string{req.Service}, req.With.Services()...))
		}
		if err != nil || !slices.EqualFunc(got, want, slices.Equal) {
			t.Fatalf("the groups are %q, want %q: %v", got, want, err)
		}
	}
	restores, err := n.PlanWholeRestore(ctx, api.WholeRestoreRequest{})
	wantGroups(restores, err, []string{"db", "files"}, []string{"other"})
	restores, err = n.PlanWholeRestore(ctx, api.WholeRestoreRequest{Service: "files", With: &api.Stores{}})
	wantGroups(restores, err, []string{"files", "db"})
	for _, req := range []api.WholeRestoreRequest{{TakeOver: true}, {Service: "other", With: &api.Stores{}}, {Generation: 1}} {
		if restores, err := n.PlanWholeRestore(ctx, req); err == nil {
			t.Errorf("%+v is planned as %+v", req, restores)
		}
	}

	n.ask("POST /v1/recovery-key/confirm", `{"recovery_key": %q}`, n.field("text", n.ask("POST /v1/recovery-key", "")))
	n.ask("POST /v1/backup/remotes", `{"name": "disk", "url": %q}`, "file://"+t.TempDir())
	n.ask("POST /v1/backup/run", `{}`)
	n.deploy(model+`service "young" { type = "sqlite-database" }`, nil)
	backups, err := n.Backups(ctx, "disk")
	testkit.Check(t, err)
	req := api.WholeCopyRequest{CopySnapshotRequest: api.CopySnapshotRequest{FromBackup: backups[0].ID[:8]}, DryRun: true}
	shown, err := n.CopyForRestore(ctx, req)
	if err != nil || shown.Backup != backups[0].ID || len(shown.Services) != 4 || len(shown.Notes)+len(shown.Restores) > 0 {
		t.Fatalf("the dry run answers %+v, %v", shown, err)
	}
	req.DryRun, req.Services = false, shown.Services[1:]
	if _, err := n.CopyForRestore(ctx, req); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a copy of more services than were confirmed: %v", err)
	}
	req.Services = shown.Services
	copied, err := n.CopyForRestore(ctx, req)
	wantGroups(copied.Restores, err, []string{"db", "files"}, []string{"other"})
	contains(t, copied.Notes[3], "young keeps its data")
	for _, restore := range copied.Restores {
		n.must(n.Restore(ctx, restore))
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
