package gc

import (
	"cmp"
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Copies lists the copies of services' data that State records, and those that moves have left on the nodes that answer.
func (n *Collector) Copies(ctx context.Context, s *state.State, system, service string) []api.DataCopy {
	all := withoutContainedCopies(s, s.AllCopies(system+"/"))
	out := append(describeDataCopies(s, all), n.findLeftoverDataCopies(ctx, s, system, cluster.IDsByName(s), all)...)
	if service != "" {
		set, _ := s.DataSetCalled(system, service)
		out = slices.DeleteFunc(out, func(x api.DataCopy) bool {
			isNamed := x.Service == service || x.Service+"/"+x.Container == service
			return !isNamed && !slices.Contains(set.Names, state.CustodyKey(system, x.Service, x.Container))
		})
	}
	slices.SortStableFunc(out, func(a, b api.DataCopy) int { return cmp.Compare(a.Service, b.Service) })
	return out
}

// withoutContainedCopies omits data copies that are part of another: a database inside its server, the mirror disk itself, and old WAL snapshots.
func withoutContainedCopies(s *state.State, all state.Copies) state.Copies {
	return all.Where(func(x state.Copy) bool {
		if x.Kind == state.CopySnapshot {
			return !snapshots.Superseded(s, *x.Snapshot)
		}
		return !state.IsMirror(x.Component) && (x.Kind != state.CopyLive || s.Custody.At(x.Component).Server() == "")
	})
}

func describeDataCopies(s *state.State, all state.Copies) []api.DataCopy {
	type place struct{ node, remote string }
	asked := map[place]bool{}
	only := map[state.Copy]bool{}
	out := []api.DataCopy{}
	for _, x := range all {
		if at := (place{x.Node, x.Remote}); !asked[at] {
			asked[at] = true
			for _, lost := range all.LostWithout(func(y state.Copy) bool { return place{y.Node, y.Remote} == at }) {
				only[lost] = true
			}
		}
		out = append(out, describeDataCopy(s, x, only[x]))
	}
	return out
}

func describeDataCopy(s *state.State, x state.Copy, only bool) api.DataCopy {
	out := api.DataCopy{Kind: api.CopyKind(x.Kind), Node: s.NodeName(x.Node), Remote: x.Remote, At: x.At, InReach: x.InReach, Only: only,
		Generation: x.Snapshot.Generation, Stray: x.Snapshot.Kind().IsStray(), Current: x.Kind == state.CopyLive || x.Replica.HasAll()}
	out.System, out.Service, out.Container = state.SplitCustodyKey(x.Component)
	return out
}

// findLeftoverDataCopies asks the nodes for old copies of data that State does not record.
func (n *Collector) findLeftoverDataCopies(ctx context.Context, s *state.State, system string, nodes []string, known state.Copies) (out []api.DataCopy) {
	for _, a := range rpc.OnEach(ctx, CallComponents, n.Cluster.Present, nodes, system, n.Agent.Garbage.Components) {
		for _, component := range state.SortedKeys(a.Value) {
			isListed := slices.ContainsFunc(known, func(x state.Copy) bool {
				return x.Component == component && x.Node == a.Node && !x.IsStored()
			})
			isInUse := snapshots.Hosts(s, a.Node, component) && !s.IsLost(component)
			if isListed || isInUse {
				continue
			}
			old := state.Copy{Kind: state.CopyOld, Component: component, Node: a.Node, InReach: true, At: snapshots.LastUsed(s, component, a.Node), Snapshot: &state.Snapshot{}}
			out = append(out, describeDataCopy(s, old, !a.Value[component]))
		}
	}
	return out
}

// CopiesOnlyOn returns the copies whose data would be lost with the node.
func (n *Collector) CopiesOnlyOn(ctx context.Context, s *state.State, node state.Node) (lost []api.DataCopy) {
	all := withoutContainedCopies(s, s.AllCopies(""))
	for _, x := range all.LostWithout(state.On(node.ID)) {
		lost = append(lost, describeDataCopy(s, x, true))
	}
	for _, system := range snapshots.LackWrites(s, node.ID) { // only these systems matter: in the others, the live data contains everything that moves have left behind
		files := n.findLeftoverDataCopies(ctx, s, system, []string{node.ID}, all)
		lost = append(lost, slices.DeleteFunc(files, func(x api.DataCopy) bool { return !x.Only })...)
	}
	slices.SortStableFunc(lost, func(a, b api.DataCopy) int {
		return cmp.Or(cmp.Compare(a.System, b.System), cmp.Compare(a.Service, b.Service))
	})
	return lost
}
