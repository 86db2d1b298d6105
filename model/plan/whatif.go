package plan

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// WithNodes returns a copy of s in which change was applied to the nodes with the given ids. Instances are unchanged.
func WithNodes(s *state.State, change func(state.Node) state.Node, ids ...string) *state.State {
	t := *s
	for _, id := range ids {
		if n, ok := t.Nodes.Get(id); ok {
			t.Nodes = t.Nodes.Set(id, change(n))
		}
	}
	return &t
}

// WithAdaptation returns a copy of s in which a plan of Repair has been committed.
func WithAdaptation(s *state.State, in state.Intent, p diff.Plan) *state.State {
	if p.Empty() {
		return s
	}
	then, _ := state.Apply(s, s.Index+1, p.Commands(diff.Draft{ID: "what-if/" + in.System, Kind: state.KindAdapt, Intent: in.Number}))
	return then
}

// WithTakeOvers returns a copy of s after all promotions and takeovers from down nodes that the policies allow.
// The nodes count as fenced for long enough.
func WithTakeOvers(s *state.State, now time.Time) *state.State {
	t := *s
	for id, n := range s.Nodes.All() {
		n.Fenced = n.Down
		t.Nodes = t.Nodes.Set(id, n)
	}
	for key, all := range s.Replication.All() {
		heir := state.Heir(s, key)
		if s.Nodes.At(all.Primary).Down && s.PolicyOf(key).FailsOver() && heir.HasAll() && !s.Nodes.At(heir.Node).Down {
			t = *t.WithPrimary(key, heir.Node)
		}
	}
	promoted := t // all stores choose their moment before any has left
	for key := range s.Custody.All() {
		cmd, _, why := TakeOverOf(&promoted, key, now)
		if why == "" {
			snap := t.Snapshots.At(state.SnapshotKey(cmd.System, cmd.Service, cmd.Container, cmd.Snapshot))
			t.Custody = t.Custody.Set(key, state.Custody{Snapshot: snap.ID, Timeline: state.TakenOver(s.Index, snap)})
		}
	}
	return &t
}
