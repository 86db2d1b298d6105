package testcluster

import (
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// This is how an operator moves a site without losing a write.
func TestBackupAfterAStop_Long(t *testing.T) {
	n, key := real(t, 1).Node(0), filepath.Join(t.TempDir(), "key")
	deployBackedUp(t, n)
	deployed(t, cli(t, n, "recovery-key", key))
	deployed(t, cli(t, n, "backup", "remote", "add", "far", "file://"+dataDir+"/far"))
	deployed(t, cli(t, n, "backup", "run"))
	data := writeNotes(t, n)
	deployed(t, cli(t, n, "stop", "notes"))
	deployed(t, cli(t, n, "stop", "cache"))
	deployed(t, cli(t, n, "snapshot", "cache"))
	deployed(t, cli(t, n, "backup", "run"))
	wantNotes(t, n, remotetest.Server{}, "file://"+filepath.Join(n.DataDir(), "far"), key, data)
	deployed(t, cli(t, n, "start", "notes"))
	deployed(t, cli(t, n, "start", "cache"))

	data = writeNotes(t, n)
	deployed(t, cli(t, n, "undeploy", "notes", "cache", "--yes"))
	says(t, cli(t, n, "backup", "run"), 0, "default/notes: snapshot", "has 1 snapshot") // cache stays excluded
	says(t, cli(t, n, "backup", "status"), 0, "notes")
	wantNotes(t, n, remotetest.Server{}, "file://"+filepath.Join(n.DataDir(), "far"), key, data)
}
