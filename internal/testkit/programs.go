package testkit

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
)

// Programs returns the bin directory of the database server that a module's tests should use, or "" for the distribution's server. `make servers`
// sets it to each supported version in turn.
func Programs() string { return os.Getenv("ISONOMIA_TEST_PROGRAMS") }

// PostgreSQL17 returns the program directory of PostgreSQL 17, which is newer than Debian's version.
func PostgreSQL17(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(databaseServersDir(), "postgresql-17")
	if _, err := os.Stat(dir); err != nil {
		Missing(t, "%v: make test-long installs it", err)
	}
	return dir
}

// NewestRuntime returns the path at which make test-long installs conda-forge's runc or crun.
func NewestRuntime(name string) string {
	return filepath.Join(databaseServersDir(), "runtimes", "bin", name)
}

func databaseServersDir() string {
	return cmp.Or(os.Getenv("SERVERS_DIR"), "/opt/isonomia-test-servers")
}
