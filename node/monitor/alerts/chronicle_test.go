package alerts

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestEachProblemBeginsAndEnds(t *testing.T) {
	t.Parallel()
	w := newSite(t)
	setDown := func(down bool) { w.s.Nodes = w.s.Nodes.Set("c", state.Node{ID: "c", Name: "c", Down: down}) }
	look := func(leader, want string) {
		t.Helper()
		var got []string
		for _, id := range state.SortedKeys(w.servers) {
			n := w.servers[id]
			before := len(n.events)
			n.leader = leader
			n.openUpdatedAt = time.Time{}
			n.emitProblemEventsIfDue(t.Context(), w.s)
			for _, e := range n.events[before:] {
				got = append(got, id+" "+e.Kind+" "+e.Code)
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("events %q, want %q", got, want)
		}
	}
	look("a", "")
	setDown(true)
	look("a", "a problem node_down")
	w.servers["a"].Alerter = New(w.servers["a"].cfg)
	look("a", "")
	look("", "") // an election
	look("", "a problem no_quorum, b problem no_quorum")
	look("b", "a resolved no_quorum, b resolved no_quorum, b problem node_down")
	setDown(false)
	look("b", "a resolved node_down, b resolved node_down")
}
