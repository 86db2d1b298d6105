package sqlite

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestPackageSQLStaysInItsDirectory(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root hides other files from a program")
	}
	prod := instance(t, "")
	testkit.Check(t, New(t.TempDir()).Start(t.Context(), prod))
	path := quoted(filepath.Join(prod.StateDir, "live", file))
	for text, want := range map[string]string{
		"ATTACH " + path + ` AS prod; DELETE FROM prod."re cords";`: "own directory",
		".open " + path + "\n": "sqlite3 shell",
	} {
		if err := New(t.TempDir()).Start(t.Context(), instance(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
	if got, err := query(t.Context(), prod, `SELECT name FROM "re cords"`); err != nil || len(got) != 1 {
		t.Errorf("production has %q: %v", got, err)
	}
}
