package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/zip"
)

// TestModuleCanBeInstalled checks what go install demands beyond go build.
func TestModuleCanBeInstalled(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(present, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	file, err := modfile.Parse("go.mod", text, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(file.Exclude)+len(file.Replace) > 0 {
		t.Error("go install refuses a go.mod with exclude or replace")
	}
	if _, err := zip.CheckDir(present); err != nil {
		t.Errorf("the files cannot be a module: %v", err)
	}
}

// TestGoInstall installs the last commit from this repository. The libraries come from the module cache.
func TestGoInstall(t *testing.T) {
	if os.Getenv("ISONOMIA_SOAK") == "" {
		t.Skip("compiles the whole program anew: set ISONOMIA_SOAK=1")
	}
	t.Parallel()
	dir, commit := t.TempDir(), run(t, present, nil, "git", "rev-parse", "--short=12", "HEAD")
	run(t, present, nil, "go", "mod", "download")
	run(t, dir, []string{
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + run(t, present, nil, "git", "rev-parse", "--show-toplevel") + ".insteadOf",
		"GIT_CONFIG_VALUE_0=https://" + module, "GIT_ALLOW_PROTOCOL=file", "GOPRIVATE=" + module,
		"GOPROXY=file://" + run(t, present, nil, "go", "env", "GOMODCACHE") + "/cache/download", "GOSUMDB=off",
		"GOBIN=" + dir, "GOMODCACHE=" + filepath.Join(dir, "modules"),
	}, "go", "install", "-trimpath", "-modcacherw", module+"@"+commit)

	said := run(t, dir, nil, filepath.Join(dir, "isonomia"), "version", "--node", dir)
	for _, name := range append(strings.Fields(run(t, present, nil, "git", "tag", "--points-at")), commit) {
		if strings.Contains(said, name) {
			return
		}
	}
	t.Errorf("the version of commit %s is %q", commit, said)
}
