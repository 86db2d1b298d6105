package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
)

func projectWith(t *testing.T, files map[string]string) string {
	return testkit.WriteFiles(t, t.TempDir(), files)
}

func TestInitWritesAValidModelOnce(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{
		filepath.Join(t.TempDir(), "New Project"),
		projectWith(t, map[string]string{"Dockerfile": "FROM a"}),
		projectWith(t, map[string]string{"index.html": "", "page.tmpl": "${x}", ".env": ""}),
		projectWith(t, map[string]string{"server.js": "", "ca.pem": "", ignore.File: "!ca.pem"}),
	} {
		invoke(t, nil, []string{"init", dir}).want(t, 0)
		invoke(t, nil, []string{"config", "check", dir}).want(t, 0)
		invoke(t, nil, []string{"config", "fmt", "--check", dir}).want(t, 0)
		wantContains(t, invoke(t, nil, []string{"init", dir}).err, "services.hcl exists")
	}
}

func TestInitKeepsKeysOut(t *testing.T) {
	t.Parallel()
	files := map[string]string{"server.js": "", ".git": "", ".env.local": "", "tls.key": "", "clé [1]": "-----BEGIN OPENSSH PRIVATE KEY-----"}
	dir := projectWith(t, files)
	invoke(t, nil, []string{"init", dir}).want(t, 0)
	rules, err := ignore.Load(dir)
	for name := range files {
		if omitted := rules.Omits(name); omitted == (name == "server.js") {
			t.Errorf("%s is left out: %v, %v", name, omitted, err)
		}
	}

	files[ignore.File] = ".git"
	dir = projectWith(t, files)
	wantContains(t, invoke(t, nil, []string{"init", dir}).err, ".env.local", "tls.key")
	if entries, _ := os.ReadDir(dir); len(entries) != len(files) {
		t.Errorf("it wrote something: %v", entries)
	}
}

func TestInitLeavesAComposeFileInCharge(t *testing.T) {
	t.Parallel()
	dir := projectWith(t, map[string]string{"docker-compose.yml": "services: {wiki: {image: nginx}}", "server.js": ""})
	invoke(t, nil, []string{"init", dir}).want(t, 0)
	invoke(t, nil, []string{"init", dir, "--host", "a.example.org"}).want(t, 2)
	if _, isCompose := new(composeState).loadOptions(dir); !isCompose {
		t.Error("deploy would not read the Compose file")
	}
	wantContains(t, invoke(t, nil, []string{"init", dir, "--no-compose"}).out, "services.hcl", "does not use docker-compose.yml")
}

func TestInitWritesNothingForWrongFlags(t *testing.T) {
	t.Parallel()
	dir := projectWith(t, map[string]string{"server.js": ""})
	for _, flags := range []string{"--host https://a.example.org", "--host shop", "--host ${x}.org", "--health up", "--dockerfile", "--replicas 2",
		"--database oracle", "--database postgresql --replicas -1"} {
		invoke(t, nil, append([]string{"init", dir}, strings.Fields(flags)...)).want(t, 2)
		if entries, _ := os.ReadDir(dir); len(entries) != 1 {
			t.Fatalf("%s wrote something: %v", flags, entries)
		}
	}
}
