package content

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

func TestLikelySourcesComeFirst(t *testing.T) {
	t.Parallel()
	ids := strings.Fields("far standby near1 near2 voter near-voter leader")
	s := stateOf(ids...)
	for _, id := range []string{"zoned", "near1", "near2", "near-voter"} {
		s.Nodes = s.Nodes.Set(id, state.Node{ID: id, Attributes: map[string]string{"zone": "a"}})
	}
	servers := []raftfsm.Server{{ID: "leader", Voter: true}, {ID: "voter", Voter: true}, {ID: "near-voter", Voter: true}, {ID: "standby"}}
	for self, want := range map[string]string{
		"zoned":    "near-voter near1 leader voter near2 far standby",
		"zoneless": "leader voter near-voter far standby near1 near2",
	} {
		if got := sortNodesByLikelyHolder(s, ids, self, "leader", servers); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s asks %v, want %s", self, got, want)
		}
	}
}
