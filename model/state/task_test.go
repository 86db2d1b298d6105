package state_test

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDeletionIsPartOfItsUndeploy(t *testing.T) {
	t.Parallel()
	model := modeltest.Service("db", "state {}")
	undeploying := func() *modeltest.Cluster {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(model)
		c.Must(c.Plan("").Commands(diff.Draft{ID: "down", Kind: state.KindUndeploy, Task: &state.Task{ID: "down", Deletion: &state.Deletion{Services: []string{"db"}}}})...)
		return c
	}
	deploys := func(c *modeltest.Cluster, id string) bool {
		return !slices.ContainsFunc(c.Apply(c.Plan(model).Commands(diff.Draft{ID: id, Kind: state.KindDeploy})...), func(r state.Result) bool { return r.Code != state.OK })
	}

	c := undeploying()
	if c.S.IsDeletionDue("default") {
		t.Error("the deletion is due while the service runs")
	}
	if c.Settle(); !c.S.IsDeletionDue("default") || deploys(c, "early") || c.S.HoldingTask("default", state.KindRestart) != nil {
		t.Errorf("after the undeploy, only deployments must wait for the deletion: %+v", c.S.Tasks.At("default"))
	}
	if c.Must(state.EndTask{System: "default", ID: "down"}); !deploys(c, "late") {
		t.Error("a deployment is refused after the deletion")
	}

	c = undeploying()
	if !deploys(c, "instead") {
		t.Fatal("nothing can replace the undeploy")
	}
	if c.Settle(); c.S.Tasks.At("default").IsOpen() || c.S.Tasks.At("default").Failure == nil {
		t.Errorf("the deletion outlasts its undeploy: %+v", c.S.Tasks.At("default"))
	}
}
