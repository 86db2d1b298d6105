package cli

import (
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func importedIDs(t *testing.T, files ...string) string {
	t.Helper()
	all := ids.Resources{}
	for _, text := range files {
		if err := all.Read([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	return idBlocks(all)
}

func exportedIDs(c *modeltest.Cluster) ids.Assignments {
	var all []api.Reservation
	for _, r := range c.S.Reservations.All() {
		all = append(all, api.Reservation{Service: r.Service, Name: r.Name, Resource: r.Resource, Number: r.Number, Scope: string(r.Scope),
			Node: strings.TrimPrefix(r.Node, "id-"), Last: c.S.Counters.At(r.Counter())})
	}
	return idAssignments(all, "")
}

func clusterForIDs(t *testing.T) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	return c
}

// The numbers are those that dydisnix-id-assign gives for the same files.
func TestAsDynamicDisnix(t *testing.T) {
	t.Parallel()
	const asks = "port \"main\" {}\nids = [\"slots\"]\n"
	ranges := importedIDs(t, `{ ports = { min = 3000; max = 4000; scope = "machine"; }; slots = { min = 3000; max = 4000; }; }`)
	a, b, other := modeltest.Service("a", asks+"instances = 2"), modeltest.Service("b", asks), modeltest.Service("c", asks)
	whole := ranges + a + b + other + modeltest.Pin(`b = ["n2"], c = ["n1"]`)
	c := clusterForIDs(t)
	c.Run(whole)
	if got := exportedIDs(c).IDs["ports"]; !maps.Equal(got, map[string]int{"a": 3000, "b": 3001, "c": 3001}) {
		t.Errorf("unique on each machine: %v", got)
	}
	c.Run(ranges + a + other)
	c.Run(whole)
	c.Unchanged(whole)
	if got := exportedIDs(c).IDs["slots"]; !maps.Equal(got, map[string]int{"a": 3000, "b": 3003, "c": 3002}) {
		t.Errorf("removed and added again: %v", got)
	}
}

// A new cluster with the exported numbers has the same ones, and goes on counting where the old one would.
func TestExportAndImport(t *testing.T) {
	t.Parallel()
	web := modeltest.Service("web", "instances = 2\nport \"http\" {}\nport \"admin\" { assign = \"shared\" }")
	old, fresh := clusterForIDs(t), clusterForIDs(t)
	old.Run(modeltest.Service("a", `port "main" {}`) + web + modeltest.Service("z", `port "main" {}`) + modeltest.Pin(`a = ["n2"], z = ["n2"]`))
	old.Run(web)
	next := web + modeltest.Service("b", "instances = 2\nport \"main\" {}\nport \"all\" { assign = \"shared\" }")
	fresh.Run(next + importedIDs(t, exportedIDs(old).Nix()))
	old.Run(next)
	if got, want := exportedIDs(fresh).Nix(), exportedIDs(old).Nix(); got != want || !strings.Contains(got, `"web.http@n2" = 8001;`) {
		t.Errorf("%s\nwant %s", got, want)
	}
	if p := clusterForIDs(t).Plan(web + `ids "ports" { assigned = { "web.admin" = 80 } }`); len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], "web.admin does not get its assigned number 80") {
		t.Errorf("%q", p.Warnings)
	}
}
