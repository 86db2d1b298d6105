package agent

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestNothingIsWellBeforeItIsReadyAfterABoot(t *testing.T) {
	t.Parallel()
	o, s := newOwn("n1", ""), &state.State{}
	s.Instances = s.Instances.Set("n1/web", state.Instance{Phase: state.Active, Key: "n1/web", Node: "n1"})
	runs := []look{{running: []activate.Running{{ID: "n1/web", PID: 7}}}}
	for _, k := range []struct {
		name     string
		happens  func()
		degraded bool
	}{
		{"before the first look", func() {}, false},
		{"its module cannot tell", func() { o.take(s, []look{{err: errPolling}}) }, false},
		{"it is not there", func() { o.take(s, nil) }, true},
		{"it starts", func() { o.reserve("n1/web", reconcile.StepRepair); o.take(s, runs) }, true},
		{"it is ready", func() { o.clearRunning("n1/web"); o.take(s, runs) }, false},
	} {
		k.happens()
		if got := o.observed(s)["n1/web"]; (got.Health != "") != k.degraded {
			t.Errorf("%s: %+v", k.name, got)
		}
	}
}
