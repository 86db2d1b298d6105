package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestRenderRecovery(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	renderRecovery(&b, api.Recovery{
		Reconstruction: api.Reconstruction{From: "n4", Index: 1234, Missing: []string{"n1", "n2", "n3"}, Nodes: []api.SurveyedNode{
			{Name: "n4", Voter: true, Term: 7, Last: 1234, Index: 1230, Chosen: true}, {Name: "n5", Voter: true, Term: 7, Last: 1200, Index: 1200}, {Name: "n6", Index: 1199}}},
		Log: true, Voters: []string{"n1", "n2", "n3", "n4", "n5"}, Silent: []string{"n1", "n2", "n3"},
		Newest: []api.Newest{{System: "default", Generation: 12, At: time.Unix(0, 0)}},
	}, painter{}, 0)
	want := `NODE  ROLE   LOG ENDS AT   COMMITTED
n4    voter  1234, term 7  1230       the cluster continues from this log
n5    voter  1200, term 7  1200
n6           no log        1199
3 of 5 voters do not answer, or have no raft log any more: n1, n2, n3. Changes after log entry 1234 that only those voters have stored will be lost.
The newest known deployment of default is generation 12, made at 1970-01-01T00:00:00Z.
Members that do not answer: n1, n2, n3. These nodes are treated as down, and remain members of the cluster.
If the missing voters are in fact alive and form their own cluster, exclusive services (which must never run twice) run on both sides until the two sides reconnect. Changes made on the other side are then lost.
`
	if b.String() != want {
		t.Errorf("got:\n%swant:\n%s", b.String(), want)
	}
}
