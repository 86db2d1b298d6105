package client

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func TestLocalDataNeverReachesAnAnonymisedCopy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.WriteFiles(t, dir, map[string]string{"code/main.py": "", "code/local.db": "", "app.conf": "", "empty/.gitkeep": "", "uploads/.gitkeep": "", "uploads/raw": "", "ignored/raw": "",
		".gitignore": "ignored\nraw\n"})
	testkit.Check(t, exec.CommandContext(t.Context(), "sh", "-ec", `cd "$0"; git init -q; git add code/main.py app.conf */.gitkeep`, dir).Run())
	for path, want := range map[string][3]string{ // if the source's containers have written there; if not; if not, and without an anonymiser
		"code":     {"checkout", "checkout", "checkout"},
		"app.conf": {"checkout", "checkout", "checkout"},
		"empty":    {"source", "source", "source"},
		"uploads":  {"source", "refused", "checkout"},
		"ignored":  {"source", "refused", "checkout"},
	} {
		for i := range want {
			p := &preparation{change: &Change{}, source: &api.CopySource{Anonymised: i < 2},
				model: &Model{Compose: &compose.Model{Data: map[string]compose.Data{"v": {Dir: filepath.Join(dir, path)}}}}}
			from, err := p.originOf(t.Context(), api.CopiedVolume{Service: "v", MayBeCode: i > 0})
			got := map[origin]string{fromSource: "source", fromCheckout: "checkout"}[from]
			if err != nil {
				got = "refused"
			}
			if got != want[i] {
				t.Errorf("%s in case %d: %s, want %s", path, i, got, want[i])
			}
		}
	}
}
