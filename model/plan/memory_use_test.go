package plan_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
)

func TestSparesGoWhereMemoryIsFree(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	services := modeltest.Service("a", "") + modeltest.Service("b", "")
	for name, test := range map[string]struct {
		n1, n2         int64
		want, warnings string
	}{
		"room on n1":       {n1: 900, n2: 50, want: "n1 n1"},
		"room on n2":       {n1: 50, n2: 900, want: "n2 n2"},
		"a fills its node": {n1: 350, n2: 250, want: "n1 n2"},
		"b fits nowhere":   {n1: 100, n2: 350, want: "n2 n1", warnings: "n1 would run short of memory: the node has 100 MiB available, and would receive b, whose current memory use is 200 MiB"},
	} {
		t.Run(name, func(t *testing.T) {
			c := modeltest.NewCluster(t, 3)
			c.Upgrade()
			c.Drain("n1", true)
			c.Drain("n2", true)
			c.Run(services)
			c.Drain("n1", false)
			c.Drain("n2", false)
			use := plan.MemoryUse{"id-n1": {Free: test.n1 * mib}, "id-n2": {Free: test.n2 * mib},
				"id-n3": {Services: map[plan.ServiceID]int64{{System: "default", Service: "a"}: 300 * mib, {System: "default", Service: "b"}: 200 * mib}}}
			in, _ := c.S.Intent("default", c.S.Systems.At("default").Intent)
			if p, _ := use.Repair(config.ParseKnown, c.S, in, nil); !p.Empty() {
				t.Errorf("services leave a full node that is up: %+v", p.Changes)
			}
			c.Down("n3")
			p, diags := use.Repair(config.ParseKnown, c.S, in, nil)
			var nodes []string
			for _, change := range p.Changes {
				nodes = append(nodes, c.S.NodeName(change.Node))
			}
			if strings.Join(nodes, " ") != test.want {
				t.Errorf("on %v, want %s: %v", nodes, test.want, diags)
			}
			if got := strings.Join(use.Warnings(c.S, p), "; "); got != test.warnings {
				t.Errorf("warnings %q", got)
			}
		})
	}
}
