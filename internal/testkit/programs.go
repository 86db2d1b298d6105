package testkit

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
)

// Programs returns the bin directory of the database server that a module's tests should use; "": the distribution's.
// `make servers` sets it to each supported version in turn.
func Programs() string { return os.Getenv("ISONOMIA_TEST_PROGRAMS") }

// PostgreSQL17 returns the directory of a version that is newer than Debian's.
func PostgreSQL17(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(serversDir(), "postgresql-17")
	if _, err := os.Stat(dir); err != nil {
		Missing(t, "%v: make test-long installs it", err)
	}
	return dir
}

// NewestRuntime returns the path at which make test-long installs conda-forge's runc or crun.
func NewestRuntime(name string) string { return filepath.Join(serversDir(), "runtimes", "bin", name) }

func serversDir() string { return cmp.Or(os.Getenv("SERVERS_DIR"), "/opt/isonomia-test-servers") }
