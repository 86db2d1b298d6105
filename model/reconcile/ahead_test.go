package reconcile_test

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestUnsaved: an upgrade saves the data of a service exactly once, whatever the phase of the instance that it replaces.
func TestUnsaved(t *testing.T) {
	t.Parallel()
	const model = "service \"db\" {\n type = \"process\"\n run { command = [%q, self.port.main] }\n state { managed = true }\n port \"main\" {}\n on_demand {}\n}\n"
	fallAsleep := func(c *modeltest.Cluster) { c.Claim(c.Instance("db"), state.Stopping) }
	stopped := func(c *modeltest.Cluster, r state.Instance) { c.Report(r, state.Stopped, "") }
	for name, tc := range map[string]struct {
		before func(*modeltest.Cluster)
		want   state.Phase // of the instance that Unsaved finds; "": the old instance saves the data
	}{
		"active":         {func(*modeltest.Cluster) {}, ""},
		"sleeping":       {func(c *modeltest.Cluster) { fallAsleep(c); stopped(c, c.Instance("db")) }, ""},
		"falling asleep": {fallAsleep, state.Stopping},
		"undeployed":     {func(c *modeltest.Cluster) { c.Run(modeltest.Service("other", "")) }, state.Planned},
		"failed":         {func(c *modeltest.Cluster) { c.Report(c.Instance("db"), state.Failed, "") }, state.Planned},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := modeltest.NewCluster(t, 1)
			c.Upgrade()
			unsaved := func(prepared string) state.Phase {
				if r, ok := reconcile.Unsaved(c.S, "id-n1", "default", "db", "process", prepared); ok {
					return r.Phase
				}
				return ""
			}
			c.Deploy(fmt.Sprintf(model, "first"))
			if got := unsaved(c.Instance("db").Key); got != "" {
				t.Fatalf("the first deployment has data to save: %s", got)
			}
			c.Settle()
			tc.before(c)
			old := c.Instance("db")
			p := c.Plan(fmt.Sprintf(model, "second"))
			c.Must(p.Commands(diff.Draft{ID: "upgrade", Kind: state.KindDeploy, At: modeltest.Epoch})...)
			next := p.Added[0].Key
			r, kept := c.S.Instances.Get(old.Key)
			if got := unsaved(next); got != tc.want || tc.want == "" && !(kept && state.MustSave(c.S, r)) {
				t.Fatalf("got %q, want %q; the old instance is %q", got, tc.want, r.Phase)
			}
			if tc.want == "" {
				return
			}
			if tc.want == state.Stopping {
				stopped(c, r)
			}
			if own, other := unsaved(next), unsaved(""); own != state.Planned || other != "" {
				t.Errorf("the preparation of the new instance finds %q, that of a dependent %q", own, other)
			}
			c.Report(c.S.Instances.At(next), state.Prepared, "")
			if got := unsaved(next); got != "" {
				t.Errorf("the generation is open, and its data would count as the old ones: %s", got)
			}
		})
	}
}
