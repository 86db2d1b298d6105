package state_test

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func away(c *modeltest.Cluster, id string) state.Result {
	return c.Apply(state.GoAway{ID: id, Epoch: c.S.Nodes.At(id).Epoch, Within: time.Minute, At: modeltest.Epoch, Voters: []string{"id-n1", "id-n2", "id-n3"}})[0]
}

// An absence that would cost the quorum is refused, however many others are away already. The absence of a node that is
// no voter costs nothing.
func TestAbsenceKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 4)
	c.Upgrade()
	if r := away(c, "id-n1"); r.Code != state.OK {
		t.Fatalf("the first: %+v", r)
	}
	if r := away(c, "id-n2"); r.Code != state.ErrGate || !strings.Contains(r.Message, "1 of 3 voters") {
		t.Fatalf("the second: %+v", r)
	}
	if r := away(c, "id-n4"); r.Code != state.OK {
		t.Fatalf("one that is no voter: %+v", r)
	}
	c.Must(state.ComeBack{ID: "id-n1", Epoch: 2})
	if r := away(c, "id-n2"); r.Code != state.OK {
		t.Fatalf("after the first is back: %+v", r)
	}
}

// A decision from before an absence does not end it, and a repeated command does not begin it again.
func TestAbsenceBeginsAnEpoch(t *testing.T) {
	t.Parallel()
	c := modeltest.NewClusterOfVersion(t, 3, 1)
	if r := away(c, "id-n1"); r.Code != state.ErrInvalid {
		t.Fatalf("before every node is upgraded: %+v", r)
	}
	c.Upgrade()
	said := state.GoAway{ID: "id-n1", Epoch: 1, Within: time.Minute, At: modeltest.Epoch}
	c.Must(said)
	if r := c.Apply(state.MarkDown{ID: "id-n1", Epoch: 1, Why: "silent"})[0]; r.Code != state.ErrEpoch {
		t.Fatalf("marked down by who did not know of the absence: %+v", r)
	}
	c.Must(state.ComeBack{ID: "id-n1", Epoch: 2})
	if r := c.Apply(said)[0]; r.Code != state.ErrEpoch || c.S.Nodes.At("id-n1").Away != 0 {
		t.Fatalf("told twice: %+v", r)
	}
}

// Services of a machine that was switched off start elsewhere without any wait.
func TestSwitchedOffIsFenced(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Run(modeltest.Service("one", "exclusive = true"))
	on := c.Instance("one").Node
	c.Must(state.SwitchOff{ID: on, Epoch: 1})
	c.Decide()
	c.Settle()
	if r := c.Instance("one"); r.Node == on || r.Phase != state.Active {
		t.Fatalf("%s on %s", r.Phase, r.Node)
	}
	c.Must(state.MarkUp{ID: on, Epoch: 2})
	if n := c.S.Nodes.At(on); n.Off || n.Down || n.Fenced {
		t.Errorf("switched on again: %+v", n)
	}
}
