package node

import (
	"archive/tar"
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const notesModel = `
service "notes" {
  type    = "sqlite-database"
  package = "./notes"
}
`

// An exported archive can be imported again, although the facts of its dump are not known then.
func TestArchiveOfADatabaseIsRestored(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	n.deploy(notesModel, map[string]string{"notes": putSource(t, n.Node, map[string]string{"1.sql": "CREATE TABLE note (text TEXT); INSERT INTO note VALUES ('kept');"})})
	if _, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{System: "default", Service: "notes"}); err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	if err := n.ExportSnapshotPart(t.Context(), "default", "notes", 0, "", &archive); err != nil {
		t.Fatal(err)
	}
	taken, err := n.ImportSnapshot(t.Context(), "default", "notes", &archive)
	if err != nil || taken.Checked != nil {
		t.Fatalf("imported as %+v: %v", taken, err)
	}
	if r, err := n.Restore(t.Context(), api.RestoreRequest{System: "default", Service: "notes", Generation: taken.Generation}); err != nil {
		t.Errorf("restored as %+v: %v", r, err)
	}
	n.settled()

	junk, err := n.ImportSnapshot(t.Context(), "default", "notes", tarOf(t, map[string]string{"readme": "no database"}))
	if err != nil {
		t.Fatal(err)
	}
	_, err = n.Restore(t.Context(), api.RestoreRequest{System: "default", Service: "notes", Generation: junk.Generation})
	if err == nil || !strings.Contains(err.Error(), `has no file "database.sqlite"`) {
		t.Errorf("what is no database was restored: %v", err)
	}
	n.settled()
	if _, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{System: "default", Service: "notes"}); err != nil {
		t.Errorf("after that: %v", err)
	}
}

// A name means the data of the service's present type. Those of its former type can still be had.
func TestSnapshotsOfTwoTypes(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	const other = "service \"other\" { type = \"sqlite-database\" }\n"
	n.deploy(other+`service "notes" { type = "git-repository" }`, nil)
	n.deploy(other, nil)
	if _, err := n.GC(t.Context(), api.GCRequest{System: "default", Services: []string{"notes"}}); err != nil {
		t.Fatal(err)
	}
	n.deploy(other+`service "notes" { type = "sqlite-database" }`, nil)
	if _, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{Service: "notes"}); err != nil {
		t.Fatal(err)
	}
	for name, file := range map[string]string{"notes": "database.sqlite", "notes/git-repository": "HEAD"} {
		var archive bytes.Buffer
		if err := n.ExportSnapshotPart(t.Context(), "default", name, 1, "", &archive); err != nil || !strings.Contains(archive.String(), file) {
			t.Errorf("%s has no %s: %v", name, file, err)
		}
	}
	if list, err := n.Snapshots(t.Context(), "default", "notes"); err != nil || len(list) != 2 || list[0].Container != "sqlite-database" {
		t.Errorf("%+v, %v", list, err)
	}
}

func tarOf(t testing.TB, files map[string]string) *bytes.Buffer {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, text := range files {
		if err := w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text)), Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &b
}

func TestImportedFilesLoseTheirPrivileges(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	n.deploy("service \"files\" {\n type = \"process\"\n state {}\n run { command = [\"sleep\", \"1000\"] }\n}\n", nil)
	const capability = "SCHILY.xattr.security.capability"
	var imported, exported bytes.Buffer
	w := tar.NewWriter(&imported)
	err := w.WriteHeader(&tar.Header{Name: "tool", Mode: 0o6755, Uid: 33, Gid: 33, PAXRecords: map[string]string{capability: "any"}})
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	taken, err := n.ImportSnapshot(t.Context(), "default", "files", &imported)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.ExportSnapshotPart(t.Context(), "default", "files", taken.Generation, "", &exported); err != nil {
		t.Fatal(err)
	}
	r := tar.NewReader(&exported)
	h, err := r.Next()
	for err == nil && h.Typeflag == tar.TypeDir {
		h, err = r.Next()
	}
	if err != nil || h.Mode != 0o755 || h.Uid == 33 || h.Gid == 33 || h.PAXRecords[capability] != "" {
		t.Errorf("the snapshot has %+v: %v", h, err)
	}
}
