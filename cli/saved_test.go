package cli

import (
	"maps"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node"
)

func TestFilesAsSavedGiveTheSameResult(t *testing.T) {
	t.Parallel()
	n, _ := storeNode(t)
	clean := map[string]string{
		"m/a.hcl":               "variable \"v\" {}\nlocals {\n  text = <<E\nü\nE\n}\n",
		"m/b.hcl.json":          `{"service": {"b": {"type": "package", "package": "./app"}}}` + "\n",
		"m/a.auto.vars.hcl":     "v = 1\n",
		"m/app/.isonomiaignore": "one\ntwo\n",
		"m/app/one":             "differs\n",
		"m/app/two":             "differs\n",
		"p.vars.hcl.json":       "{\"v\": \"ü\"}\n",
		"nodes.json":            "[{\"name\": \"n1\"}]\n",
		"ids.nix":               "# ranges\n{ ports = { min = 3000; max = 4000; }; }\n",
		"token":                 "secret\n",
	}
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	clean["agent.hcl"] = "# a node\nname = \"n1\"\ntoken_file = \"" + at("token") + "\"\n"
	read := func(files map[string]string) []any {
		writeFiles(t, dir, files)
		op, _ := newOperation(n)
		op.options.Inventories, op.options.Values = []string{at("nodes.json")}, []config.Argument{{File: at("p.vars.hcl.json")}}
		cfg, cfgErr := node.LoadConfig(at("agent.hcl"))
		token, tokenErr := readToken("", at("token"), nil)
		fromShell, shellErr := readToken("", "", func(string) string { return strings.ReplaceAll(files["token"], "\x00", "") })
		key := recoveryKey{file: at("token")}
		for _, err := range []error{op.readModel(t.Context(), at("m")), cfgErr, tokenErr, shellErr, key.read()} {
			testkit.Check(t, err)
		}
		invoke(t, nil, []string{"config", "fmt", "--check", at("m")}).want(t, 0)
		ids := invoke(t, n, []string{"ids", "import", at("ids.nix")})
		ids.want(t, 0)
		return []any{op.req, cfg, token, fromShell, key, ids.out}
	}
	want := read(clean)
	for form := range testkit.AsSaved("") {
		files := map[string]string{}
		for name, text := range clean {
			files[name] = string(testkit.AsSaved(text)[form])
		}
		if got := read(files); !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n%+v\nwant\n%+v", form, got, want)
		}
	}
}

func TestIgnoredFilesAreAsIfAbsent(t *testing.T) {
	t.Parallel()
	n, store := storeNode(t)
	service := func(name, dir string) string {
		return "service \"" + name + "\" {\n type = \"process\"\n package = \"" + dir + "\"\n run { command = [\"x\"] }\n}\n"
	}
	kept := map[string]string{"s.hcl": service("a", "./before") + service("b", ".") + service("c", "./later"), "own.tmpl": "x"}
	bare, dir := t.TempDir(), t.TempDir()
	writeFiles(t, bare, kept)
	maps.Copy(kept, map[string]string{".isonomiaignore": ".env\nbefore\nlater/\nbad.*\n", ".env": "x", "bad.tmpl": "${", "before/a.tmpl": "x", "later/c.tmpl": "x", "later/.env": "x"})
	writeFiles(t, dir, kept)
	op, out := newOperation(n)
	testkit.Check(t, op.readModel(t.Context(), dir))
	if want, err := store.PutTree(t.Context(), bare); err != nil || op.req.Packages["b"] != want.Root.String() {
		t.Errorf("packages %v, want %v for b: %v", op.req.Packages, want.Root, err)
	}
	if strings.Count(out.String(), "warning:") != 1 || !strings.Contains(out.String(), "write .env into "+filepath.Join(dir, "later/.isonomiaignore")) {
		t.Errorf("said %s", out)
	}
	onNode, diags := config.ParseKnown(state.Source{Files: op.req.Files})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	for name, want := range map[string]string{"a": "a", "b": "own", "c": "c"} {
		if got := onNode.Service(name).Run.Launch.Templates; got != want {
			t.Errorf("templates of %s: %q, want %q", name, got, want)
		}
	}
}

func TestServiceLogSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"a.hcl": "service_log_rate = 1\nservice_log_burst = 2\nservice_log_size = \"1GiB\"\n"})
	f := &agentFlags{config: filepath.Join(dir, "a.hcl"), serviceLog: node.ServiceLog{Rate: 7}}
	cfg, err := f.nodeConfig(func(flag string) bool { return flag == "service-log-rate" })
	if want := (node.ServiceLog{Rate: 7, Burst: 2, Size: "1GiB"}); err != nil || cfg.ServiceLog != want {
		t.Errorf("%+v, %v", cfg.ServiceLog, err)
	}
	wantContains(t, invoke(t, nil, []string{"agent", "--print-unit", "--service-log-size", "1GiB"}).out, "--service-log-size=1GiB")
	for _, bad := range [][2]string{{"rate", "-1"}, {"burst", "-1"}, {"size", "100"}, {"size", "0"}, {"size", "much"}} {
		got := invoke(t, nil, []string{"agent", "--data", dir, "--service-log-" + bad[0], bad[1]})
		got.want(t, 2)
		wantContains(t, got.err, "--service-log-"+bad[0])
	}
}

func TestSlipsOfSavingAreReadOrNamed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	writeFiles(t, dir, map[string]string{"a.hcl": `variable "v" {}`, "B.HCL": "", "c.hcl.txt": "", ".isonomiaignore": "", "P.VARS.HCL": "v = 1",
		"latin.vars.hcl.json": "{\n\"v\": \"Z\xfcrich\"}", "AGENT.JSON": `{"name": "n1"}`, "ids.json": "{\n\"ports\": {},\n}"})
	got := invoke(t, nil, []string{"config", "check", dir, "--var-file", at("P.VARS.HCL")})
	got.want(t, 0)
	wantContains(t, got.err, "B.HCL is not read", "rename it to c.hcl", ".isonomiaignore has no effect")
	wantContains(t, invoke(t, nil, []string{"config", "check", dir, "--var-file", at("latin.vars.hcl.json")}).err, "line 2 is not UTF-8")
	wantContains(t, invoke(t, nil, []string{"ids", "import", at("ids.json")}).err, "line 3: invalid JSON")
	if cfg, err := node.LoadConfig(at("AGENT.JSON")); err != nil || cfg.Name != "n1" {
		t.Errorf("%+v, %v", cfg, err)
	}
}
