package source

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestValues: what counts without being asked for is read with the model, everything else only if it is named.
func TestValues(t *testing.T) {
	t.Parallel()
	dir, other := t.TempDir(), t.TempDir()
	writeFiles(t, dir, map[string]string{
		"services.hcl":      "variable \"a\" {}\nvariable \"b\" {}\nvariable \"c\" { default = 1 }\n",
		"own.auto.vars.hcl": "a = 1", "prod.vars.hcl": "a = 2", "test.vars.hcl": "secret = 1",
	})
	writeFiles(t, other, map[string]string{"prod.vars.hcl": "a = 3", "values.hcl": "a = 4"})
	read := func(arguments ...config.Argument) (state.Source, error) {
		src, err := Read(dir)
		if err != nil {
			t.Fatal(err)
		}
		return src, AddValues(src, arguments, func(name string) string {
			return map[string]string{"ISONOMIA_VAR_b": "two", "ISONOMIA_VAR_d": "no variable"}[name]
		})
	}
	src, err := read(config.Argument{File: filepath.Join(dir, "prod.vars.hcl")}, config.Argument{Name: "c", Value: "5"}, config.Argument{File: filepath.Join(other, "prod.vars.hcl")})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{filepath.Join(other, "prod.vars.hcl"), "given.vars.json", "own.auto.vars.hcl", "prod.vars.hcl", "services.hcl"}
	if got := state.SortedKeys(src.Files); !slices.Equal(got, want) {
		t.Errorf("the model has the files %q, want %q", got, want)
	}
	if got := string(src.Files[config.GivenFile]); !strings.Contains(got, `"environment":{"b":"two"},"arguments":[{"file":"prod.vars.hcl"},{"name":"c","value":"5"}`) {
		t.Errorf("given is %s", got)
	}
	if _, err := read(config.Argument{File: filepath.Join(other, "values.hcl")}); err == nil || !strings.Contains(err.Error(), "must end in .vars.hcl") {
		t.Errorf("a file that could be a part of the model: %v", err)
	}
}

// TestTexts: a model gets files of its own directory, and no others.
func TestTexts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"conf/web.conf": "x", "large": strings.Repeat("x", config.MaxSourceBytes)})
	if err := os.Symlink("/etc/passwd", filepath.Join(dir, "out")); err != nil {
		t.Fatal(err)
	}
	read := Texts(dir, state.Source{Files: map[string][]byte{"a.hcl": []byte("x")}})
	if text, err := read("conf/web.conf"); err != nil || string(text) != "x" {
		t.Errorf("%q, %v", text, err)
	}
	for name, want := range map[string]string{"conf/web.cnf": `there is "conf/web.conf"`, "conf": "not a regular file", "large": "larger than", "out": "escapes"} {
		if _, err := read(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

// TestTemplatesOfAnArchive: they become a part of the Source, in which a node finds them.
func TestTemplatesOfAnArchive(t *testing.T) {
	t.Parallel()
	dir, files := t.TempDir(), t.TempDir()
	writeFiles(t, files, map[string]string{"conf/web.conf.tmpl": "${self.host}", "vendor/page.tmpl": "${no}", "run": "x"})
	writeFiles(t, dir, map[string]string{"services.hcl": "service \"web\" {\n type = \"process\"\n package = \"./web.tgz\"\n run { command = [\"./run\"] }\n}\n"})
	if err := os.Link(filepath.Join(files, "conf/web.conf.tmpl"), filepath.Join(files, "a-second-name")); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("tar", "--sort=name", "-C", files, "-czf", filepath.Join(dir, "web.tgz"), ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	src, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, known := range []config.Known{Known(dir, src), {Modules: config.Types()}} {
		m, diags := config.Parse(src, known)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		if got := m.Service("web").Run.Launch.Templates; got != "conf/web.conf" {
			t.Errorf("the templates are %q", got)
		}
	}
}
