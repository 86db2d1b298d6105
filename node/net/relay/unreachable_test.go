package relay

import (
	"net"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestNodeIsRefusedOnlyIfNoWayReachesIt(t *testing.T) {
	t.Parallel()
	links, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Check(t, err)
	defer links.Close()
	alive, address := false, links.Addr().String()
	r := New(Config{Node: "here", Known: func() *state.State { return new(state.State) },
		Alive: func(string) bool { return alive }, Addresses: func(string) []string { return []string{address} }})
	route := routing.Route{Node: "far"}
	table := routing.Table{Node: "here", Peers: map[string]routing.Peer{"far": {Down: true}}, Routes: []routing.Route{route}}
	if r.probePeers(t.Context(), r.Complete(table)); r.Complete(table).Refuses(route) {
		t.Error("a node that lacks only its agent is refused")
	}
	address = "127.0.0.1:0"
	if r.probePeers(t.Context(), r.Complete(table)); !r.Complete(table).Refuses(route) {
		t.Error("a dead node is not refused")
	}
	if alive = true; r.Complete(table).Refuses(route) {
		t.Error("a node that is back is refused")
	}
}
