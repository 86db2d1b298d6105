package firststart

import (
	"cmp"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestResetFollowsNoLink(t *testing.T) {
	t.Parallel()
	v, elsewhere := Volume{In: volumes.StateDir(t.TempDir())}, t.TempDir()
	testkit.Check(t, cmp.Or(v.Write(Note{}), os.Symlink(elsewhere, v.Dir()), os.WriteFile(elsewhere+"/file", nil, 0o600)))
	if v.Reset(Note{}) == nil {
		t.Error("a link counts as a volume")
	}
	if _, err := os.Stat(elsewhere + "/file"); err != nil {
		t.Error(err)
	}
}
