package graph

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var service = modeltest.Service

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func deployed(t *testing.T, c *modeltest.Cluster) api.Graph {
	t.Helper()
	in := c.Intent(c.S.Systems.At(api.DefaultSystem).Intent)
	m, diags := plan.StoredModel(config.ParseKnown, c.S, in)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	var instances []api.Instance
	for _, r := range c.S.SystemInstances(in.System) {
		instances = append(instances, api.Instance{Service: r.Service, Node: c.S.NodeName(r.Node), Row: r.Key, Container: r.Container, Obsolete: r.Obsolete})
	}
	return OfState(c.S, in, m, instances)
}

func reasons(g api.Graph) (lines []string) {
	for _, s := range g.Services {
		for _, r := range s.Instances {
			lines = append(lines, fmt.Sprintf("%s@%s: %s", s.Name, r.Node, strings.Join(r.Reasons, "; ")))
		}
	}
	return lines
}

func TestEdges(t *testing.T) {
	t.Parallel()
	m := modeltest.Parse(t, service("server", `provides_container "postgresql-database" {}`)+`
service "db" { type = "postgresql-database" }
service "tools" {
  type    = "package"
  package = "./tools"
}
service "migrate" {
  type   = "job"
  before = ["web"]
  run { command = ["true"] }
}
service "web" {
  type        = "process"
  depends_on  = { read = "db", write = "db" }
  connects_to = ["server"]
  uses        = ["tools"]
  run { command = ["web", length(dep.server.all)] }
}`)
	want := []api.GraphEdge{
		{From: "db", To: "server", Kind: api.EdgeContainer},
		{From: "web", To: "db", Kind: api.EdgeDependsOn, Aliases: []string{"read", "write"}},
		{From: "web", To: "migrate", Kind: api.EdgeActivatesAfter},
		{From: "web", To: "server", Kind: api.EdgeConnectsTo, All: true},
		{From: "web", To: "tools", Kind: api.EdgeUses},
	}
	equal(t, OfModel("shop", m).Edges, want)

	adjusted := sortedGraph(buildGraph(m, state.Intent{Excluded: []string{"migrate"}, Scaled: map[string]int{"web": 3}}))
	equal(t, adjusted.Edges, slices.Delete(want, 2, 3))
	equal(t, adjusted.Services[3].Attributes, []api.GraphAttribute{{Name: "instances", Value: "3 (scaled)"}})
}

func TestNoPasswordIsShown(t *testing.T) {
	t.Parallel()
	g := OfModel("shop", modeltest.Parse(t, `
variable "key" {
  default   = "hunter2 / x?y "
  sensitive = true
}
service "db" {
  type     = "postgresql-database"
  settings = { postgresqlPassword = "hunter3" }
  state { verify = ["hunter4"] }
}
service "web" {
  type        = "process"
  description = "Its key is ${var.key}"
  group       = var.key
  package     = "https://example.org/hunter5/web.tar?hunter6#sha256=`+strings.Repeat("a", 64)+`"
  port "http" {}
  run {
    command = ["web", "hunter7"]
    env     = { KEY = "hunter8" }
  }
  health { http = "/healthz?hunter9" }
  constraint {
    attribute = "zone"
    value     = var.key
  }
}`))
	if text, _ := json.Marshal(g); strings.Contains(string(text), "hunter") {
		t.Errorf("a password is in %s", text)
	}
	equal(t, fmt.Sprint(g.Services[1].Attributes),
		"[{instances 1} {package a download from example.org} {ports http (private)} {health check GET /healthz} {constraints zone = (sensitive)}]")
}

func TestPlacement(t *testing.T) {
	t.Parallel()
	model := service("logs", `instances = "all"`) + modeltest.Pin(`web = ["n2"], db = ["n1", "n2"]`) + `
service "db" { type = "sqlite-database" }
service "web" {
  type       = "process"
  depends_on = ["db"]
  run { command = ["web", dep.db.path] }
}`
	equal(t, reasons(OfModel("shop", modeltest.Parse(t, model))), []string{"web@n2: the service is pinned to this node"})

	c := modeltest.NewCluster(t, 2)
	c.Run(model)
	equal(t, reasons(deployed(t, c)), []string{
		"db@n2: the service is pinned to n1, n2; the service's data is on this node; the service is placed together with web; no other node suits the service",
		"logs@n1: the service runs on every node that suits it",
		"logs@n2: the service runs on every node that suits it",
		"web@n2: the service is pinned to n2; the service must run on the same node as db, because it uses dep.db.path of that service; no other node suits the service",
	})

	c.Down("n1")
	g := deployed(t, c)
	equal(t, g.Nodes, []api.GraphNode{{Name: "n1", Down: true}, {Name: "n2"}})
	equal(t, reasons(g)[1], "logs@n1: this node no longer suits the service: the node is down")
}

func TestServiceThatLeftTheModel(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(service("old", ""))
	c.Deploy(service("new", ""))
	g := deployed(t, c)
	equal(t, reasons(g), []string{"new@n1: no other node suits the service", "old@n1: the instance is left over from an earlier deployment, and is not part of the current one"})
	equal(t, []any{g.Services[1].Type, g.Services[1].Obsolete}, []any{"process", true})
}

func TestDescriptions(t *testing.T) {
	t.Parallel()
	const job = "service \"migrate\" {\n type = \"job\"\n run { command = [\"true\"] }\n}\n"
	described := job + service("web", "description = \"Takes orders.\\n\"\ngroup = \"Shop / Pages\"")
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(job + service("web", ""))
	c.Unchanged(described)
	c.Run(described)
	web := deployed(t, c).Services[1]
	equal(t, []string{web.Description, web.Group}, []string{"Takes orders.", "Shop/Pages"})

	for line, want := range map[string]string{
		`group = "a//b"`:              "cannot be a group",
		`group = "a\nb"`:              "cannot be a group",
		`group = format("%0101d", 1)`: "the limit is 100",
		`description = "` + strings.Repeat("x", 4097) + `"`: "the limit is 4096",
		`description = secret.key`:                          "secret",
	} {
		if _, diags := config.ParseKnown(modeltest.Source(service("web", line))); !strings.Contains(diags.Error(), want) {
			t.Errorf("%.40s: got %v, want %q", line, diags, want)
		}
	}
}
