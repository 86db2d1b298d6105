package cli

import (
	"cmp"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func myApp(t *testing.T, files map[string]string) string {
	return testkit.WriteFiles(t, filepath.Join(t.TempDir(), "My_App"), files)
}

func TestSystemOfADirectory(t *testing.T) {
	t.Parallel()
	const db, web = "\nservice \"db\" { type = \"sqlite-database\" }\n", "services: {web: {image: nginx}}\n"
	for _, tc := range []struct {
		want  string // "": not known
		files map[string]string
	}{
		{"default", nil},
		{"default", map[string]string{"a.hcl": `# system = "blog"` + db, "prod.vars.hcl": `system = "prod"`}},
		{"blog", map[string]string{"a.hcl": `system = "blog"` + db, "compose.yaml": web}},
		{"blog", map[string]string{"a.hcl": "system = \"blog\"\nservice {"}},
		{"blog", map[string]string{"a.hcl.json": `{"system": "blog", "wrong": 1}`}},
		{"prod", map[string]string{"b.hcl": `system = "blog"` + db, "a.auto.vars.hcl": `system = "prod"`}},
		{"blog", map[string]string{"a.hcl": "variable \"v\" { default = \"blog\" }\nsystem = var.v" + db}},
		{"", map[string]string{"a.hcl": "variable \"v\" {}\nsystem = var.v" + db}},
		{"my-app", map[string]string{"compose.yaml": web}},
		{"my-app", map[string]string{"compose.yaml": "{"}},
		{"prod", map[string]string{"compose.yaml": web, ".env": "COMPOSE_PROJECT_NAME=prod"}},
		{"blog", map[string]string{"compose.yaml": "name: blog\nservices: {web: {image: '${NOT_SET:?}'}}"}},
	} {
		c := &console{dir: myApp(t, tc.files), getenv: func(string) string { return "" }}
		if got, known := c.systemOfCurrentDir(); known != (tc.want != "") || known && got != tc.want {
			t.Errorf("%v: got %q, %v", tc, got, known)
		}
	}
}

func TestChoiceOfSystem(t *testing.T) {
	t.Parallel()
	dir := myApp(t, map[string]string{"a.hcl": `system = "blog"`})
	project := myApp(t, map[string]string{"compose.yaml": "name: blog\nservices: {web: {image: web}}"})
	testkit.Check(t, os.Mkdir(filepath.Join(project, "app"), 0o755))
	for _, tc := range []struct {
		line, typed, env string // without typed, there is no terminal
		alone            bool   // default is not deployed
		below            string // the subdirectory of that project in which the command runs
		compose          bool   // the directory has a Compose file, and no model
		want, says       string // a system, or the code of the error
	}{
		{line: "status", typed: "\n", want: "blog"},
		{line: "status", want: api.CodeUsage},
		{line: "status", alone: true, want: "blog", says: "using system blog"},
		{line: "status --all", env: "lab", want: "default"},
		{line: "status --system default", typed: "\n", env: "lab", want: "default"},
		{line: "status", env: "No Name", want: api.CodeUsage},
		{line: "events", env: "lab", want: ""},
		{line: "events web", compose: true, want: "blog"},
		{line: "top -p shop", want: "shop"},
		{line: "logs of-blog", want: "blog"},
		{line: "snapshots salvage of-blog", want: "blog"},
		{line: "restore of-blog --path a", want: "blog"},
		{line: "restore of-blog --path a --yes", want: api.CodeUsage},
		{line: "restart of-default@n1", want: api.CodeUsage},
		{line: "deploy elsewhere", typed: "\n", want: "default"},
		{line: "secret set key", typed: "\n", want: "blog"},
		{line: "secret set key", want: api.CodeUsage},
		{line: "secret set key", alone: true, want: "blog"},
		{line: "secret set kept", alone: true, want: api.CodeUsage},
		{line: "secret remove key", want: api.CodeUsage},
		{line: "secret remove key", alone: true, want: api.CodeUsage},
		{line: "undeploy", typed: "\n", want: api.CodeUsage},
		{line: "undeploy", typed: "\n", alone: true, want: "blog"},
		{line: "undeploy --yes", env: "lab", want: "lab"},
		{line: "undeploy --yes", typed: "\n", alone: true, want: api.CodeUsage},
		{line: "gc --yes", alone: true, want: api.CodeUsage},
		{line: "stop of-blog", want: api.CodeUsage},
		{line: "stop of-blog", typed: "\n", want: "blog", says: "using system blog"},
		{line: "stop of-blog", compose: true, want: "blog"},
		{line: "stop of-default", compose: true, want: "blog"},
		{line: "logs of-default", compose: true, below: "app", want: "blog"},
		{line: "logs --system vv_a", want: "vv-a"},
		{line: "status", env: "vv_a", want: "vv-a"},
		{line: "exec --project-directory " + project + " web ls", want: "blog"},
		{line: "down --project-directory " + dir, compose: true, want: api.CodeInvalidModel},
		{line: "stop", compose: true, want: "blog"},
		{line: "down", compose: true, want: "blog"},
		{line: "down", compose: true, below: "app", want: "blog", says: "using the project in"},
		{line: "ps --all", compose: true, want: "blog"},
		{line: "ps -p My_Shop", compose: true, env: "lab", want: "my-shop"},
		{line: "undeploy --yes", compose: true, want: api.CodeUsage},
		{line: "abort", typed: "\n", want: api.CodeUsage},
	} {
		n := newFakeNode(t)
		n.answer("GET /v1/secrets", []api.Secret{{Name: "kept"}})
		n.mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
			if system := r.URL.Query().Get("system"); system == "blog" || !tc.alone {
				_ = json.NewEncoder(w).Encode(api.Status{Instances: []api.Instance{instance("of-"+system, "n1", "active")}})
			}
		})
		var said strings.Builder
		env := map[string]string{"ISONOMIA_NODE": n.socket, "ISONOMIA_SYSTEM": tc.env}
		c := newConsole(strings.NewReader(tc.typed), nil, &said, func(key string) string { return env[key] })
		c.dir, c.canAsk = dir, tc.typed != ""
		if tc.compose {
			c.dir = filepath.Join(project, tc.below)
		}
		root := newRootCommand(c)
		root.SetArgs(strings.Fields(tc.line))
		cmd, _, _ := root.Find(strings.Fields(tc.line))
		cmd.RunE = func(*cobra.Command, []string) error { return nil }
		err := root.ExecuteContext(t.Context())
		if got := cmp.Or(api.CodeOf(err), cmd.Flag("system").Value.String()); got != tc.want || !strings.Contains(said.String(), tc.says) {
			t.Errorf("%+v: got %q, %v, %q", tc, got, err, &said)
		}
	}
}

func TestRecoveryKeyIsNotReplacedInSilence(t *testing.T) {
	t.Parallel()
	n, file := newFakeNode(t), filepath.Join(t.TempDir(), "key")
	n.answer("POST /v1/recovery-key", api.RecoveryKey{Text: "new"})
	n.answer("POST /v1/recovery-key/confirm", api.RecoveryConfirmation{})
	invoke(t, n, []string{"recovery-key", file}, asTerminal("n\n")).want(t, exitFailed)
	got := invoke(t, n, []string{"recovery-key", "--json", file})
	got.want(t, 0)
	wantContains(t, got.err, "replaces the recovery key")
	if made := n.asked("POST /v1/recovery-key"); made != 1 {
		t.Errorf("%d keys were made", made)
	}
}
