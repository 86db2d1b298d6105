package server

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRestoreStartsNoStoppedUser(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "")
	web := c.Instance("web")
	web.Halted = "ann"
	c.S.Instances = c.S.Instances.Set(web.Key, web)
	snap := c.AddSnapshot("db", state.Snapshot{ID: "old"})
	u, err := planChange(c.S, restorePlanRequest(c.S, c.Instance("db"), snap), nil)
	if err != nil || !slices.ContainsFunc(u.plan.Added, func(r state.InstanceSpec) bool { return r.Service == "web" && r.Halted != "" }) {
		t.Errorf("%+v, %v", u.plan.Changes, err)
	}
}
