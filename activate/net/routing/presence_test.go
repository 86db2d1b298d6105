package routing

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestOnlyRunningServicesArePresent(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		phase   state.Phase
		peer    Peer
		present bool
	}{
		{state.Active, Peer{}, true}, {state.Starting, Peer{}, true},
		{state.Stopped, Peer{}, false}, {state.Prepared, Peer{}, false}, {state.Failed, Peer{}, false}, {state.Lost, Peer{}, false},
		{state.Active, Peer{Down: true}, false}, {state.Active, Peer{Unreachable: true}, false},
	} {
		b := routingTableBuilder{local: Local{Node: "here"}, table: Table{Peers: map[string]Peer{"there": row.peer}}}
		r := &state.Instance{Phase: row.phase, System: "shop", Service: "db", Node: "there"}
		b.addPingPresence(Name{}, []*state.Instance{r}, []Route{{Systems: Systems{"shop"}}})
		runsForShopOnly := func(p Presence) bool { return len(p.Nodes) > 0 && p.Systems.Admit("shop") && !p.Systems.Admit("blog") }
		if live := b.table.LivePresences(); slices.ContainsFunc(live, runsForShopOnly) != row.present {
			t.Errorf("%+v: %+v", row, live)
		}
	}
}
