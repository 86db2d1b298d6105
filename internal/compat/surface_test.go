package compat

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

const (
	module  = "github.com/isonomia-mesh/isonomia"
	present = "../.." // the root of this source tree
)

// keptWhole are the releases whose whole interface is kept. The second contradicts the first in places.
var keptWhole = slices.DeleteFunc(release.Selected(), func(r release.Release) bool { return r == release.First })

// run returns the output of a command that must succeed.
func run(t *testing.T, dir string, env []string, command ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(command, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// missing returns what was promised and is not offered, sorted.
func missing(promised, offered []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(promised))), func(p string) bool { return slices.Contains(offered, p) })
}

// surface returns what testdata/surface.go prints in a source tree. Unlike --help, that includes hidden commands and flags.
func surface(t *testing.T, tree string) []string {
	t.Helper()
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	file, unknown := filepath.Abs("testdata/surface.go")
	text, err := json.Marshal(map[string]any{"Replace": map[string]string{"cli/zz_surface.go": file}})
	testkit.Check(t, unknown, err, os.WriteFile(overlay, text, 0o600))
	return strings.Split(run(t, tree, nil, "go", "run", "-trimpath", "-overlay", overlay, "."), "\n")
}

//ci:share-9
//ci:releases
//soak:releases
func TestCommandsFlagsAndRoutes_Long(t *testing.T) {
	t.Parallel()
	offered := surface(t, present)
	for _, r := range keptWhole {
		promised := surface(t, r.Source(t))
		if unseen := missing([]string{"isonomia deploy -y for --yes", "POST /v1/deploy for those who may deploy"}, promised); len(unseen) > 0 {
			t.Fatalf("the list of %s lacks %q", r, unseen)
		}
		for _, gone := range missing(promised, offered) {
			t.Errorf("gone or changed since %s: %s", r, gone)
		}
	}
}
