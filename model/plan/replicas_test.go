package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// pgCluster has nodes that redirect and have PostgreSQL 15.
type pgCluster struct {
	*modeltest.Cluster
	t *testing.T
}

func newPGCluster(t *testing.T, nodes int) pgCluster {
	c := pgCluster{modeltest.NewCluster(t, nodes), t}
	c.Upgrade()
	for _, n := range c.S.Nodes.All() {
		c.Redirect(n.Name)
		c.Announce(types.AttrPostgreSQL, "15:glibc 2.36:", n.Name)
	}
	return c
}

// pgOn returns a model whose server is pinned to a node, unless that is "". Its client is on n3.
func pgOn(node, more string) string {
	if node == "" {
		return modeltest.CarriedDatabase(more) + modeltest.Pin(`web = ["n3"]`)
	}
	return modeltest.CarriedDatabase(more) + modeltest.Pin(fmt.Sprintf(`web = ["n3"], pg = [%q]`, node))
}

// replicated deploys a server on n1 with a replica in sync on n2.
func (c pgCluster) replicated(more string) {
	c.t.Helper()
	c.Run(pgOn("n1", "replicas = 1\n"+more))
	c.has("n1: n2")
	c.Sync("n2")
}

// has lets the leader decide, and checks the primary and the replicas.
func (c pgCluster) has(want string) {
	c.t.Helper()
	if c.Decide(); c.Replicas() != want {
		c.t.Fatalf("the server is on %q, want %q; instances: %s", c.Replicas(), want, c.Where())
	}
}

// adapts lets an adaptation bring the server to a node.
func (c pgCluster) adapts(node string) {
	c.t.Helper()
	c.Decide()
	c.says(c.Where(), fmt.Sprintf("db@%s ", node), fmt.Sprintf("pg@%s ", node))
	c.Settle()
}

func (c pgCluster) says(got any, wants ...string) {
	c.t.Helper()
	for _, want := range wants {
		if text := fmt.Sprint(got); !strings.Contains(text, want) {
			c.t.Fatalf("%q is not in: %s", want, text)
		}
	}
}

func TestPinnedServerFailsOverAndSwitchesBack(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.replicated("")
	web := c.Instance("web")
	c.says(web.Spec.Env["URL"], "@24", ":5432/db")
	c.says(web.Spec.Env["READ"], "@24", ":5433/db")
	c.Fenced("n1")
	c.has("n1: n2")
	c.Promote("n2")
	c.adapts("n2")
	c.has("n2: n1 n3")
	c.Sync("n3")
	c.has("n2: n3")
	c.Unchanged(pgOn("n1", "replicas = 1"))
	c.Up("n1")
	c.has("n2: n3 n1")
	c.says(c.Where(), "pg@n2")
	c.Sync("n1")
	c.adapts("n1")
	c.has("n1: n3 n2")
	c.Sync("n2")
	c.has("n1: n2")
	if c.Instance("web").Key != web.Key || c.S.Snapshots.Len() > 0 {
		t.Errorf("the client restarted, or %d snapshots were taken", c.S.Snapshots.Len())
	}
}
