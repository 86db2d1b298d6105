package routing_test

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestEveryNodeKnowsWhoSyncsAMirror(t *testing.T) {
	c, primary, replica := modeltest.NewMirrored(t, "")
	system, _, _ := state.SplitCustodyKey(modeltest.Mirror)
	tableOf := func(node string) routing.Table { return routing.Build(c.S, routing.Local{Node: node}, routing.Table{}) }
	for id, n := range c.S.Nodes.All() {
		if got := tableOf(id); got.Mirrors[system] != "id-"+primary || got.HasMirror != (n.Name == primary || n.Name == replica) {
			t.Errorf("%s: mirrors %v, has one: %v", n.Name, got.Mirrors, got.HasMirror)
		}
	}
	c.Fenced(primary)
	promote, _, _ := reconcile.Promotion(c.S, modeltest.Mirror, "id-"+replica)
	c.Must(promote)
	if got := tableOf(thisNode).Mirrors; got[system] != "id-"+replica {
		t.Errorf("with the promotion: %v", got)
	}

	c, _, _ = modeltest.NewMirrored(t, "")
	c.Run(modeltest.Mirrored(""))
	if got := tableOf(thisNode).Mirrors; got != nil {
		t.Errorf("without the line: %v", got)
	}
}
