package testcluster

import (
	"os"
	"path/filepath"
	"testing"
)

// TestDumpIsImported_Long takes a dump from the command line to the tables of a client.
func TestDumpIsImported_Long(t *testing.T) {
	needs(t, postgresPrograms)
	n := real(t, 1).Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	dump := cli(t, n, "exec", "db", "--", "pg_dump").Stdout
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "dump")
		succeeded(t, os.WriteFile(path, []byte(text), 0o644))
		return path
	}
	addItem(t, n, 1000)
	cliSays(t, n, false, "cut off", "snapshots", "import", "db", file(dump[:len(dump)/2]))
	cliSays(t, n, true, "records no locale", "snapshots", "import", "db", file(dump))
	deployed(t, cli(t, n, "restore", "db", "--yes"))
	addItem(t, n, 1000)
	if _, err := clientSQL(t, n, "ALTER TABLE item ADD price int"); err != nil {
		t.Error(err)
	}
}
