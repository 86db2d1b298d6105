package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestLargeFilesAreRefusedWithTheirLimit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "a.hcl")
	inventory := func() error { _, err := readInventory(t.Context(), path); return err }
	format := func() error { _, err := Format(dir, true); return err }
	for _, x := range []struct {
		read       func() error
		text, says string
	}{
		{inventory, strings.Repeat(" ", maxInventory+1), "the inventory is larger than 1 MiB"},
		{format, strings.Repeat(" ", 4<<20+1), "the limit is 4194304"},
		{format, "a = " + strings.Repeat("[", 1<<20), "40 levels"},
	} {
		testkit.Check(t, os.WriteFile(path, []byte(x.text), 0o600))
		if err := x.read(); err == nil || !strings.Contains(err.Error(), x.says) {
			t.Errorf("got %v, want %s", err, x.says)
		}
	}
}
