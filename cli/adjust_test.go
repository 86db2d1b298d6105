package cli

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestUnchangedWhileDown: who deploys what there is hears what does not work.
func TestUnchangedWhileDown(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.answer("POST /v1/plan", api.Plan{System: "default", Base: 6, Digest: "d", Empty: true,
		Settled: &api.DeployReply{System: "default", Generation: 6, Intent: 4, Unchanged: true}})
	n.answer("GET /v1/status", api.Status{System: "default", Generation: 6, Settled: true, Instances: []api.Instance{
		{Service: "app", Node: "n1", Phase: "active", Health: "degraded", Reason: "exited with status 3 (attempt 3)"},
		{Service: "jobs", Node: "n1", Phase: "stopped", StoppedBy: "ann"}}})
	got := invoke(t, n, []string{"rollback", "--yes"})
	got.want(t, 1)
	wantContains(t, got.err, "app on n1 is degraded: exited with status 3 (attempt 3)")
	if strings.Contains(got.err, "jobs") {
		t.Errorf("what was stopped on purpose counts: %s", got.err)
	}
}
