package cli

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// newNodeThatIsOvertaken returns a node that refuses the first proposal as outdated. Its project is first before, and then after.
func newNodeThatIsOvertaken(t *testing.T, before, after api.DeployedProject) *deployNode {
	n := newDeployNode(t, []api.Error{{Code: api.CodeOutdated, Message: "somebody else has deployed"}}, settledEvents()...)
	n.answer("GET /v1/status", api.Status{System: "shop", Generation: 6, Settled: true})
	n.answer("GET /v1/history", []api.HistoryEntry{})
	n.mux.HandleFunc("POST /v1/project/outline", func(w http.ResponseWriter, _ *http.Request) {
		project := before
		if n.asked("POST /v1/plan") > 0 {
			project = after
		}
		_ = json.NewEncoder(w).Encode(project)
	})
	return n
}

func TestDownMergesWithAnotherDeployment(t *testing.T) {
	t.Parallel()
	container := func(name string) string {
		return "service \"" + name + "\" {\n type = \"image\"\n image = \"nginx\"\n isolation = \"container\"\n state {}\n}\n"
	}
	before := api.DeployedProject{Intent: 4, Model: container("web") + container("old")}
	after := api.DeployedProject{Intent: 5, Model: container("web") + container("new")}
	t.Run("it keeps its place in the queue", func(t *testing.T) {
		t.Parallel()
		n := newNodeThatIsOvertaken(t, before, after)
		invoke(t, n.fakeNode, strings.Fields("down -p shop web")).want(t, 0)
		if p := n.proposals; len(p) != 2 || p[0].Ticket != p[1].Ticket || *p[1].MergedWith != after.Intent {
			t.Errorf("proposals: %+v", p)
		}
	})
	t.Run("nothing is left", func(t *testing.T) {
		t.Parallel()
		n := newNodeThatIsOvertaken(t, before, api.DeployedProject{Intent: 5, Model: before.Model, Down: true})
		got := invoke(t, n.fakeNode, strings.Fields("down -p shop"))
		got.want(t, 0)
		wantContains(t, got.out, "Nothing runs")
	})
	t.Run("it deletes the data of the newer deployment", func(t *testing.T) {
		t.Parallel()
		n := newNodeThatIsOvertaken(t, before, after)
		n.answer("POST /v1/gc", api.GC{})
		got := invoke(t, n.fakeNode, strings.Fields("down -p shop --volumes --yes"))
		if p := n.proposals; len(p) != 2 || p[1].Deletes == nil || !slices.Equal(p[1].Deletes.Services, []string{"new", "web"}) {
			t.Errorf("proposals: %+v; %s", p, got.err)
		}
	})
}
