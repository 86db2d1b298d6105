package compat

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/zip"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// trackedFile is a zip.File, by its path in the repository.
type trackedFile string

func (f trackedFile) Path() string                 { return string(f) }
func (f trackedFile) Lstat() (os.FileInfo, error)  { return os.Lstat(filepath.Join(present, f.Path())) }
func (f trackedFile) Open() (io.ReadCloser, error) { return os.Open(filepath.Join(present, f.Path())) }

// TestModuleCanBeInstalled checks what go install demands beyond go build.
func TestModuleCanBeInstalled(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(present, "go.mod"))
	testkit.Check(t, err)
	file, err := modfile.Parse("go.mod", text, nil)
	testkit.Check(t, err)
	if len(file.Exclude)+len(file.Replace) > 0 {
		t.Error("go install refuses a go.mod with exclude or replace")
	}
	var tracked []zip.File // go install gets no tools or builds that lie beside them
	for name := range strings.FieldsSeq(run(t, present, nil, "git", "ls-files")) {
		tracked = append(tracked, trackedFile(name))
	}
	files, err := zip.CheckFiles(tracked)
	if err != nil {
		t.Errorf("the files cannot be a module: %v", err)
	}
	embedded := run(t, present, nil, "go", "list", "-find", "-f", "{{range .EmbedFiles}}{{$.ImportPath}}/{{.}} {{end}}", "./...")
	if !strings.Contains(embedded, "index.html") {
		t.Errorf("the dashboard is not among the embedded files: %s", embedded)
	}
	for name := range strings.FieldsSeq(strings.ReplaceAll(embedded, module+"/", "")) {
		if !slices.Contains(files.Valid, name) {
			t.Errorf("%s is embedded, but go install would not get it", name)
		}
	}
}

// TestGoInstall installs the last commit from this repository, and deploys with it. The libraries come from the module cache.
//
//soak:releases
func TestGoInstall(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	dir, commit := testkit.OpenDir(t), run(t, present, nil, "git", "rev-parse", "--short=12", "HEAD")
	run(t, present, nil, "go", "mod", "download")
	run(t, dir, []string{
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + run(t, present, nil, "git", "rev-parse", "--show-toplevel") + ".insteadOf",
		"GIT_CONFIG_VALUE_0=https://" + module, "GIT_ALLOW_PROTOCOL=file", "GOPRIVATE=" + module,
		"GOPROXY=file://" + run(t, present, nil, "go", "env", "GOMODCACHE") + "/cache/download", "GOSUMDB=off",
		"GOBIN=" + dir, "GOMODCACHE=" + filepath.Join(dir, "modules"),
	}, "go", "install", "-trimpath", "-modcacherw", module+"@"+commit)

	program := filepath.Join(dir, "isonomia")
	play(t, program, program, []step{{"0", []string{"deploy", "--yes", "one"}}})

	said := run(t, dir, nil, program, "version", "--node", dir)
	for _, name := range append(strings.Fields(run(t, present, nil, "git", "tag", "--points-at")), commit) {
		if strings.Contains(said, name) {
			return
		}
	}
	t.Errorf("the version of commit %s is %q", commit, said)
}
