package fileset

import (
	"cmp"
	"errors"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/firststart"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestHalfOfFirstStartDoesNotMove(t *testing.T) {
	t.Parallel()
	ctx, from, to := t.Context(), instance(t), instance(t)
	here, there, v := NewVolume(t.TempDir()), NewVolume(t.TempDir()), volumeOf(from)
	testkit.Check(t, cmp.Or(here.Start(ctx, from), v.Write(firststart.Note{Starts: []string{"db"}, Package: from.Package}), os.WriteFile(v.Dir()+"/half", nil, 0o600)))
	if _, err := here.Dump(ctx, from, "", false); !errors.Is(err, activate.ErrBusy) {
		t.Errorf("a snapshot during the first start: %v", err)
	}
	testkit.Check(t, here.Stop(ctx, from))
	p, err := here.Dump(ctx, from, "", true)
	testkit.Check(t, cmp.Or(err, there.Load(ctx, to, p), there.Verify(ctx, to, p), there.Start(ctx, to)))
	for path, want := range map[string]bool{volumeOf(to).Dir() + "/index.html": true, volumeOf(to).Dir() + "/half": false, firststart.SetAside(v.In)[0] + "/half": true} {
		if _, err := os.Stat(path); (err == nil) != want {
			t.Errorf("%s: %v", path, err)
		}
	}
}
