package sqlite

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// Release 1ccab31 made an empty file for a database without a package.
func TestEmptyFileIsCopied(t *testing.T) {
	from, to := filepath.Join(t.TempDir(), "from"), filepath.Join(t.TempDir(), "to")
	testkit.Check(t, os.WriteFile(from, nil, 0o600))
	if facts, err := backup(t.Context(), from, to); err != nil || facts["tables"] != "0" {
		t.Errorf("%v, %v", facts, err)
	}
}
