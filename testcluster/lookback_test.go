package testcluster

import (
	"fmt"
	"strings"
	"testing"
)

const talkingModel = `
service "notes" {
  type = "process"
  run { command = ["sh", "-c", %q] }
  state {}
}
distribution {
  pin = { notes = ["n2"] }
}`

func TestDryRunsAndLookingBack_Long(t *testing.T) {
	n := real(t, 2).Node(0)
	model := func(script string) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(talkingModel, script)}, nil)
	}
	deployed(t, n.DeployDir(model("echo Needle; seq 500; exec sleep 1000000")))
	deployed(t, cli(t, n, "snapshot", "notes"))

	says(t, cli(t, n, "snapshot", "--dry-run"), 0, "notes stops")
	says(t, cli(t, n, "restore", "notes", "--dry-run"), 0, "from snapshot 1", "current data is saved")
	says(t, cli(t, n, "restore", "notes@9", "--dry-run"), 1, "is no longer kept")
	says(t, cli(t, n, "drain", "n2", "--dry-run"), 0, "Drain n2", "notes")
	says(t, cli(t, n, "restart", "notes", "--dry-run"), 0, "restart", "Nothing was changed")
	says(t, cli(t, n, "audit", "--service", "notes"), 0, "snapshot notes: done")

	says(t, n.DeployDir(model("echo last words; exit 1")), 4)
	failed := cli(t, n, "history", "2") // so no dry run has made a generation
	says(t, failed, 0, "rolled back", "1 replaced", "its command changed", "| last words")
	_, command, _ := strings.Cut(failed.Stdout, "To see the service's log: isonomia ")
	says(t, cli(t, n, strings.Fields(command+" --tail 20")...), 0, "last words")
	says(t, cli(t, n, "logs", "notes", "--grep", "^need", "--tail", "1"), 0, "notes@n2 Needle")
	says(t, cli(t, n, "logs", "notes", "--grep", "("), 2, "missing closing )")
	says(t, cli(t, n, "events", "--service", "notes", "--tail", "1"), 0, "auto-rollback notes on n2")
}
