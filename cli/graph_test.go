package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestGraphWithoutAnAgent(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		line, want string
		fails      bool
	}{
		{"graph SHOP", `"db" -> "postgres" [class="container"`, false},
		{"graph SHOP --by group", `"group.Storefront" -> "group.Data"`, false},
		{"graph SHOP --by machine", "not placed", false},
		{"graph SHOP --group Data", `"group.Storefront" -> "db"`, false},
		{"graph SHOP --format mermaid", "==>|runs in|", false},
		{"graph SHOP --json", `"Storefront"`, false},
		{"graph SHOP --var host=a/b", `"a/b" cannot be a host`, true},
		{"document SHOP", "<h1>shop</h1>", false},
		{"document ../examples/tcpproxy/.", "<h1>tcpproxy</h1>", false},
		{"document SHOP --system staging", "<h1>staging</h1>", false},
		{"graph SHOP --group Dat", "Back office, Data, Storefront", true},
		{"graph SHOP --format gif", "dot, mermaid, svg, png", true},
		{"graph SHOP -o /nowhere/shop.pdf", "does not tell the format", true},
		{"graph SHOP --by zone", "dependency, machine, group", true},
		{"graph --var port=81", "need the directory", true},
		{"document", "isonomia document .", true},
	} {
		got := invoke(t, nil, strings.Fields(strings.Replace(c.line, "SHOP", "../examples/shop", 1)))
		if (got.code != 0) != c.fails || !strings.Contains(oneLine(got.out+got.err), c.want) {
			t.Errorf("%s: want %q; got exit code %d, %.500s%s", c.line, c.want, got.code, got.out, got.err)
		}
	}
}

func TestGraphOutputFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	file, link := filepath.Join(dir, "file"), filepath.Join(dir, "link.mmd")
	os.WriteFile(file, []byte("old"), 0o600)
	os.Symlink(file, link)
	content := func() string {
		text, _ := os.ReadFile(file)
		return string(text)
	}
	n := newFakeNode(t)
	n.answer("GET /v1/graph", api.Graph{})
	n.answer("GET /v1/status", api.Status{Others: []string{"shop"}})

	wantContains(t, invoke(t, n, []string{"graph", "-o", link}).err, "nothing is deployed", "shop")
	wantContains(t, invoke(t, nil, []string{"graph", "../examples/shop", "--format", "svg", "-o", link}).err, "install graphviz")
	if content() != "old" {
		t.Errorf("a failure left %q", content())
	}
	invoke(t, nil, []string{"graph", "../examples/shop", "-o", link})
	wantContains(t, content(), "flowchart")
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
		t.Errorf("the file's mode changed: %v, %v", info, err)
	}
}
