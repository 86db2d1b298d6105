package sqlite

import (
	"os"
	"path/filepath"
	"testing"
)

// Release 1ccab31 made an empty file for a database without a package.
func TestEmptyFileIsCopied(t *testing.T) {
	from, to := filepath.Join(t.TempDir(), "from"), filepath.Join(t.TempDir(), "to")
	if err := os.WriteFile(from, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if facts, err := backup(t.Context(), from, to); err != nil || facts["tables"] != "0" {
		t.Errorf("%v, %v", facts, err)
	}
}
