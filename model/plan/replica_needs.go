package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// nodeNeeds has amounts of resources, by node id and attribute. A replica needs what its primary does, and a mirror's what the
// programs on it do.
type nodeNeeds map[string]map[string]int64

func (all nodeNeeds) add(node string, needs map[string]int64) {
	for name, n := range needs {
		if all[node] == nil {
			all[node] = map[string]int64{}
		}
		all[node][name] += n
	}
}

func (all nodeNeeds) addInstances(s *state.State, counts func(*state.Instance) bool) {
	for _, r := range s.Instances.Refs("") {
		if !r.Obsolete && counts(r) {
			all.add(r.Node, r.Needs)
		}
	}
}

func (all nodeNeeds) addReplicas(s *state.State, counts func(component string) bool) {
	for component, replication := range s.Replication.All() {
		server := newestOf(s, component)
		for _, id := range replication.Nodes() {
			if id != server.Node && counts(component) {
				all.add(id, deployedNeeds(s, server))
			}
		}
	}
}

// deployedNeeds returns what a replica of a server or a mirror needs.
func deployedNeeds(s *state.State, server state.InstanceSpec) map[string]int64 {
	if !server.IsMirror() {
		return server.Needs
	}
	sum := nodeNeeds{}
	for r := range s.SystemRefs(server.System) {
		if r.Mirrored && !r.Obsolete {
			sum.add(r.Node, r.Needs)
		}
	}
	return sum[server.Node]
}

// replicaNeeds is deployedNeeds by the model, for a replica on a node.
func (c *composer) replicaNeeds(server *config.Service, node string) map[string]int64 {
	if !server.IsMirror() {
		return server.Needs
	}
	sum := map[string]int64{}
	for _, s := range c.withDatabases(server) {
		for name, amount := range s.Needs {
			sum[name] += amount * int64(c.perNode(s, node))
		}
	}
	return sum
}

func (c *composer) capacity(node, resource string) int64 {
	n, _ := quantity.Parse(c.info[node].Attributes[resource].Text) // a value that is no amount counts as 0
	return n
}

// poseReplicas takes the needs of replicas from their nodes, as far as that evicts nothing. Their own server may use that room.
func (l *layout) poseReplicas() {
	s := l.in.State
	if s.Replication.Len() == 0 || len(l.problem.Dimensions) == 0 {
		return
	}
	taken := nodeNeeds{}
	taken.addInstances(s, func(*state.Instance) bool { return true })
	for component, all := range s.Replication.All() {
		server := newestOf(s, component)
		ids := slices.DeleteFunc(all.Nodes(), func(id string) bool { return id == server.Node || !s.Nodes.At(id).Takes() })
		own := server.System == l.in.System
		next := l.named[server.Service]
		if own {
			if next == nil || !next.Replicates() {
				continue
			}
			if isPlacedAlone := len(l.placedWith(next)) == 1; next.IsMirror() && isPlacedAlone { // its programs could not use the room
				continue
			}
			ids = ids[:min(len(ids), next.State.Replicas)]
		}
		for _, id := range ids {
			needs := deployedNeeds(s, server)
			if own {
				needs = l.replicaNeeds(next, id)
			}
			for d, name := range l.problem.Dimensions {
				held := min(needs[name], max(l.capacity(id, name)-taken[id][name], 0))
				l.problem.Nodes[l.index[id]].Used[d] += held
				if own && held > 0 {
					l.lowerDemand(l.unitOf[server.Service], l.index[id], d, held)
				}
			}
			taken.add(id, needs)
		}
	}
}

// lowerDemand lets unit i need less of dimension d on node k.
func (l *layout) lowerDemand(i, k, d int, by int64) {
	it := &l.problem.Items[i]
	for len(it.DemandOn) < len(l.nodes) {
		it.DemandOn = append(it.DemandOn, slices.Clone(it.Demand))
	}
	it.DemandOn[k][d] -= by
	it.Demand[d] = min(it.Demand[d], it.DemandOn[k][d])
}
