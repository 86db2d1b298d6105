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

// commandsOf returns what testdata/surface.go prints in a source tree. Unlike --help, that includes hidden commands and flags.
func commandsOf(t *testing.T, tree string) []string {
	t.Helper()
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	file, unknown := filepath.Abs("testdata/surface.go")
	text, err := json.Marshal(map[string]any{"Replace": map[string]string{"cli/zz_surface.go": file}})
	testkit.Check(t, unknown, err, os.WriteFile(overlay, text, 0o600))
	return strings.Split(run(t, tree, nil, "go", "run", "-trimpath", "-overlay", overlay, "."), "\n")
}

// routesOf lists each route of a source tree with each role that may call it. It reads the OpenAPI document, which is generated
// from the server's routes, and so depends on no package's path.
func routesOf(t *testing.T, tree string) (routes []string) {
	t.Helper()
	files := strings.Fields(run(t, tree, nil, "find", ".", "-name", "openapi.json", "-not", "-path", "*/testdata/*", "-not", "-path", "*/node_modules/*"))
	if len(files) != 1 {
		t.Fatalf("%s should have one OpenAPI document, and has %q", tree, files)
	}
	var document struct {
		Paths map[string]map[string]struct {
			Role string `json:"x-role"`
		}
	}
	text, err := os.ReadFile(filepath.Join(tree, files[0]))
	testkit.Check(t, err, json.Unmarshal(text, &document))
	roles := []string{"reader", "deployer", "admin"} // each may do what those before it may
	for path, operations := range document.Paths {
		for method, operation := range operations {
			lowest := slices.Index(roles, operation.Role)
			if lowest < 0 {
				t.Fatalf("%s %s needs the unknown role %q", method, path, operation.Role)
			}
			for _, role := range roles[lowest:] {
				routes = append(routes, strings.ToUpper(method)+" "+path+" for "+role)
			}
		}
	}
	return routes
}

//ci:share-9
func TestCommandsFlagsAndRoutes_Long(t *testing.T) {
	t.Parallel()
	surface := func(tree string) []string { return append(commandsOf(t, tree), routesOf(t, tree)...) }
	promised := surface(release.Latest.Source(t))
	if unseen := missing([]string{"isonomia deploy -y for --yes", "POST /v1/deploy for deployer"}, promised); len(unseen) > 0 {
		t.Fatalf("the list of %s lacks %q", release.Latest, unseen)
	}
	for _, gone := range unannounced(t, missing(promised, surface(present))) {
		t.Errorf("gone or changed since %s: %s", release.Latest, gone)
	}
}
