package firststart

import (
	"cmp"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/image/volumes"
)

func TestResetFollowsNoLink(t *testing.T) {
	t.Parallel()
	v, elsewhere := Volume{In: volumes.StateDir(t.TempDir())}, t.TempDir()
	if err := cmp.Or(v.Write(Note{}), os.Symlink(elsewhere, v.Dir()), os.WriteFile(elsewhere+"/file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if v.Reset(Note{}) == nil {
		t.Error("a link counts as a volume")
	}
	if _, err := os.Stat(elsewhere + "/file"); err != nil {
		t.Error(err)
	}
}
