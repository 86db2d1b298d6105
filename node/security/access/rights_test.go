package access

import (
	"net"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

type fromNode struct {
	net.Conn
	id string
}

func (c fromNode) PeerID() string { return c.id }

// A worker whose service uses a database elsewhere may have that saved ahead of an upgrade, and may ask for nothing else of its data.
func TestUsersOfAService(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	for _, r := range []state.InstanceSpec{{Key: "n1/db", Node: "n1", Service: "db"}, {Key: "n2/web", Node: "n2", Service: "web", DependsOn: []string{"n1/db"}}, {Key: "n3/x", Node: "n3", Service: "x"}} {
		r.System = "shop"
		s.Nodes = s.Nodes.Set(r.Node, state.Node{ID: r.Node})
		s.Instances = s.Instances.Set(r.Key, state.Instance{InstanceSpec: r})
	}
	state.Reindex(s)
	for node, may := range map[string][2]bool{"n1": {true, true}, "n2": {true, false}, "n3": {false, false}} {
		ctx := OfNode(t.Context(), fromNode{id: node})
		if OfUser(ctx, s, "shop", "db") == nil != may[0] || OfHolder(ctx, s, "shop", "db") == nil != may[1] {
			t.Errorf("%s: %v as a user, %v as a holder", node, OfUser(ctx, s, "shop", "db"), OfHolder(ctx, s, "shop", "db"))
		}
	}
}
