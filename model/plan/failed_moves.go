package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A service may turn out not to work on the node to which the leader moves it: its data does not fit, or its program does not become healthy. Nobody
// has asked for that node, so the service goes back if its old node accepts services, and otherwise tries each other node once.

// FailedMoves returns the instances that have failed, or lost their node, before their move has ended.
func FailedMoves(s *state.State, system string) []state.Instance {
	all := append(s.InstancesIn(system, state.Failed), s.InstancesIn(system, state.Lost)...)
	return slices.DeleteFunc(all, func(r state.Instance) bool { return !r.IsMovingAway() || !canLeave(s, r.Move.From) })
}

// OnlyMoves reports whether r is to run a proven program on another node. It has no data to migrate, and if it does not come up, another node is
// more likely to help than more time.
func OnlyMoves(s *state.State, r state.Instance) bool {
	sys := s.Systems.At(r.System)
	return r.IsMovingAway() && sys.Settled == sys.Intent
}

// redirectFailedMoves gives another node to each service whose move has failed, and to the services that must be beside it.
func (c *composer) redirectFailedMoves() {
	if !c.in.Adapt {
		return
	}
	for _, r := range FailedMoves(c.in.State, c.in.System) {
		s := c.named[r.Service]
		if s == nil || r.Phase == state.Lost {
			continue
		}
		together := c.colocatedServices(s)
		move, mayLeave := c.moveOf(together, r)
		left := slices.DeleteFunc(slices.Clone(c.candidates(s)), func(id string) bool {
			return id != move.From && slices.Contains(move.Tried, id) || slices.Contains(c.previous[s.Name], id) && c.currentInstance(s.Name, id) != nil
		})
		if !mayLeave || len(left) == 0 {
			continue
		}
		for _, m := range together {
			c.moved[diff.MovedKey(m.Name, r.Node)] = "its move to that node failed"
			c.avoided[m.Name] = append(c.avoided[m.Name], slices.DeleteFunc(append(slices.Clone(move.Tried), r.Node), func(id string) bool {
				serving := c.currentInstance(m.Name, id)
				return id == move.From || id != r.Node && serving != nil && serving.Serves()
			})...)
			c.previous[m.Name] = slices.DeleteFunc(slices.Clone(c.previous[m.Name]), func(id string) bool { return id == r.Node })
			if slices.Contains(left, move.From) && !slices.Contains(c.previous[m.Name], move.From) {
				c.previous[m.Name] = append(c.previous[m.Name], move.From)
			}
		}
	}
}

// moveOf returns the move of the services that arrive together with the failed instance. A volume's own move ends before its program starts, so the
// longest one counts. mayLeave is false if replication or a take-over chooses their node.
func (c *composer) moveOf(together []*config.Service, failed state.Instance) (move state.Move, mayLeave bool) {
	move = failed.Move
	for _, m := range together {
		r := c.currentInstance(m.Name, failed.Node)
		switch {
		case r == nil:
		case r.Replicates || r.Carrier != "" || state.Abandoned(c.in.State, r.InstanceSpec) || c.in.State.Custody.At(r.CustodyKey()).TakingOver():
			return move, false
		case len(r.Move.Tried) > len(move.Tried):
			move = r.Move
		}
	}
	return move, true
}

// withoutAvoidedNodes removes the nodes to which a service's move has failed.
func (c *composer) withoutAvoidedNodes(s *config.Service, ids []string) []string {
	if len(c.avoided[s.Name]) == 0 {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(c.avoided[s.Name], id) })
}
