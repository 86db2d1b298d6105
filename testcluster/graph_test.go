package testcluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const graphModel = `
service "constructor" { type = "fileset" }
service "node" { type = "echo" }
service "end" {
  type        = "process"
  description = %[1]q
  group       = %[1]q
  depends_on  = ["constructor"]
  run {
    command = ["sleep", "1000000"]
    env     = { PASSWORD = "plain-password" }
  }
}`

// TestGraphAndDocument_Long describes what runs, through Graphviz and in a browser.
func TestGraphAndDocument_Long(t *testing.T) {
	needs(t, "/usr/bin/dot")
	b := newBrowser(t)
	n := real(t, 1).Node(0)
	output := func(args ...string) string {
		t.Helper()
		r := cli(t, n, args...)
		if err := r.Failure(); err != nil || strings.Contains(r.Stdout, "plain-password") {
			t.Fatalf("%v failed, or shows the password: %v", args, err)
		}
		return r.Stdout
	}
	describe := func(text string) api.GraphService {
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(graphModel, text)}, nil)))
		var g api.Graph
		if err := json.Unmarshal([]byte(output("graph", "--json")), &g); err != nil || len(g.Services) != 3 {
			t.Fatalf("%+v, %v", g, err)
		}
		return g.Services[1]
	}
	before, after := describe("plain"), describe(dashboardMarkup)
	if after.Description != dashboardMarkup || len(after.Instances) != 1 || !reflect.DeepEqual(before.Instances, after.Instances) {
		t.Errorf("a new description turned %+v into %+v", before, after)
	}
	if svg := output("graph", "--by", "machine", "--format", "svg"); !strings.Contains(svg, ">n1</text>") || !strings.Contains(svg, ">end</text>") {
		t.Errorf("the picture lacks the node or the service:\n%s", svg)
	}
	file := filepath.Join(t.TempDir(), "catalog.html")
	succeeded(t, os.WriteFile(file, []byte(output("document")), 0o644))
	b.run(n, "test/catalog.js", "CATALOG="+file, "MARKUP="+dashboardMarkup)
}
