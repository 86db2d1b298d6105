package trust

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// After a start the journal says who is a member, until State is as new; then State alone does.
func TestPins(t *testing.T) {
	t.Parallel()
	st := func(epoch, index uint64, member, removed string) *state.State {
		s := &state.State{Index: index, Cluster: state.Cluster{Epoch: epoch}}
		s.Nodes = s.Nodes.Set(member, state.Node{ID: member, Key: []byte(member)})
		s.Removed = s.Removed.Set(removed, state.Removed{})
		return s
	}
	none, old := &state.State{}, st(1, 5, "a", "x")
	for name, tc := range map[string]struct {
		journal, state  *state.State
		member, removed string
		stranger        string
	}{
		"nothing is known":       {nil, nil, "", "", "a"},
		"raft is not open":       {old, nil, "a", "x", "b"},
		"State is empty":         {old, none, "a", "x", "b"},
		"State is older":         {st(1, 9, "b", "a"), old, "b", "a", "x"},
		"State is as new":        {st(1, 5, "b", "y"), old, "a", "x", "b"},
		"State is newer":         {st(1, 4, "b", "a"), old, "a", "x", "b"},
		"State is of a new life": {old, st(2, 1, "b", "a"), "b", "a", "x"},
	} {
		p := &Pins{}
		p.journal.Store(tc.journal)
		if tc.state != nil {
			p.Follow(func() *state.State { return tc.state })
		}
		for range 2 {
			if k := p.Look(tc.member); tc.member != "" && (string(k.Key) != tc.member || k.Removed) {
				t.Errorf("%s: member %s is %+v", name, tc.member, k)
			}
			if k := p.Look(tc.removed); k.Removed != (tc.removed != "") {
				t.Errorf("%s: %s is %+v", name, tc.removed, k)
			}
			if k := p.Look(tc.stranger); k.Key != nil || k.Removed {
				t.Errorf("%s: stranger %s is %+v", name, tc.stranger, k)
			}
		}
	}
}
