package change

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A restore, and an up that only starts a stopped service, deploy the same model again. No rollback may stop there.
func TestRollbacksPassOverWhatIsNoUpdate(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	model := func(version int) string {
		return fmt.Sprintf("service \"db\" {\n type = \"process\"\n run { command = [\"v%d\"] }\n state {}\n}\n", version)
	}
	deployAs := func(version, instances int) {
		source := modeltest.Source(model(version))
		source.Project = []byte("the Compose files")
		c.Must(c.Plan(model(instances)).Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: state.KindDeploy, Source: source, At: modeltest.Epoch})...)
		c.Settle()
	}
	deploy := func(version int) { deployAs(version, version) }
	deploy(1)
	deploy(1)
	requests := []api.PlanRequest{{}, {WithState: true}, {KeepSecrets: true}}
	for _, req := range requests {
		if _, err := planRollback(c.S, "default", req); err == nil || err.Error() != noEarlierDeployment().Error() {
			t.Errorf("with state: %v, keeping secrets: %v: a rollback before any update: %v", req.WithState, req.KeepSecrets, err)
		}
	}
	c.Data = "before the update"
	deploy(2)
	deploy(2)
	deployAs(2, 3) // the same model with other instances, like the new containers after down and up
	for _, req := range requests {
		u, err := planRollback(c.S, "default", req)
		if err != nil || u.draft.Target != 2 || req.WithState != (len(u.plan.Returns) == 1) {
			t.Errorf("with state: %v, keeping secrets: %v: goes to deployment %d, and restores %v: %v", req.WithState, req.KeepSecrets, u.draft.Target, u.plan.Returns, err)
		}
	}
}

// With no update to undo, the data must not go back to the time of a deployment that was no update.
func TestRollbackWithStateUndoesOnlyTheFailedDeploy(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	model := func(version int) string {
		return fmt.Sprintf("service \"db\" {\n type = \"process\"\n run { command = [\"v%d\"] }\n state {}\n}\n", version)
	}
	deployAs := func(version, instances int) {
		source := modeltest.Source(model(version))
		source.Project = []byte("the Compose files")
		c.Data = fmt.Sprint("before ", instances)
		c.Must(c.Plan(model(instances)).Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: state.KindDeploy, Source: source, At: modeltest.Epoch})...)
	}
	for instances := range 2 { // the same model with other instances, as after down and up
		deployAs(0, instances)
		c.Settle()
	}
	deployAs(2, 2)
	for c.Instance("db").Phase != state.Starting {
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	c.Fail("db")
	c.Decide()
	c.Settle()
	if u, err := planRollback(c.S, "default", api.PlanRequest{WithState: true}); err != nil || u.draft.Target != 2 {
		t.Errorf("it goes to deployment %d: %v", u.draft.Target, err)
	}
}

// Only a real switchover is passed over, whatever a person gave as the reason for an update, and whichever release recorded it.
func TestRollbackPassesOverSwitchoversOnly(t *testing.T) {
	t.Parallel()
	for _, stored := range []int{24, state.StateVersion} {
		c := modeltest.NewClusterOfVersion(t, 1, stored)
		deploy := func(version int, d diff.Draft) {
			text := fmt.Sprintf("service \"web\" {\n type = \"process\"\n run { command = [\"v%d\"] }\n}\n", version)
			d.ID, d.Kind, d.Source, d.At = fmt.Sprint("p", c.Index), state.KindDeploy, modeltest.Source(text), modeltest.Epoch
			c.Must(c.Plan(text).Commands(d)...)
			c.Settle()
		}
		deploy(1, diff.Draft{})
		deploy(2, diff.Draft{})
		deploy(3, diff.Draft{Why: "promote the new checkout to production"})
		deploy(3, diff.Draft{Why: "promote db on n2", Switchover: stored > 24})
		c.Upgrade()
		if u, err := planRollback(c.S, "default", api.PlanRequest{}); err != nil || u.draft.Target != 2 {
			t.Errorf("stored with version %d: the rollback goes to deployment %d instead of 2: %v", stored, u.draft.Target, err)
		}
	}
}

func TestRollbackDoesNotCancelARepair(t *testing.T) {
	t.Parallel()
	version := func(v int) string {
		return fmt.Sprintf("service \"web\" {\n type = \"process\"\n run { command = [\"v%d\"] }\n}\n", v)
	}
	for name, running := range map[string]struct {
		draft   diff.Draft
		version int
		refuses bool
	}{
		"a rollback":                       {diff.Draft{Kind: state.KindRollback, Target: 1}, 1, true},
		"a restore":                        {diff.Draft{Kind: state.KindDeploy, Restores: true}, 2, true},
		"an update with a restore's words": {diff.Draft{Kind: state.KindDeploy, Why: "restore the old logo"}, 2, false},
		"the rollback of a failed update":  {diff.Draft{Kind: state.KindRollback, Target: 2}, 2, false},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(version(1))
		c.Run(version(2))
		d, text := running.draft, version(running.version)
		d.ID, d.Source, d.At = "running", modeltest.Source(text), modeltest.Epoch
		c.Must(c.Plan(text).Commands(d)...)
		if _, err := planRollback(c.S, "default", api.PlanRequest{}); running.refuses != (api.CodeOf(err) == api.CodeConflict) {
			t.Errorf("a rollback during %s: %v", name, err)
		}
		if _, err := planRollback(c.S, "default", api.PlanRequest{To: 1}); err != nil {
			t.Errorf("a rollback to a generation during %s: %v", name, err)
		}
	}
}
