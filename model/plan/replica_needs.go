package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// resourcesByNode has the needed amounts of resources, by node id and resource name. A replica needs as much as its primary, and the replica of a
// mirror as much as the programs that use the mirror.
type resourcesByNode map[string]map[string]int64

func (all resourcesByNode) add(node string, needs map[string]int64) {
	for name, n := range needs {
		if all[node] == nil {
			all[node] = map[string]int64{}
		}
		all[node][name] += n
	}
}

func (all resourcesByNode) addInstanceNeeds(s *state.State, counts func(*state.Instance) bool) {
	for _, r := range s.Instances.Refs("") {
		if !r.Obsolete && counts(r) {
			all.add(r.Node, r.Needs)
		}
	}
}

func (all resourcesByNode) addReplicaNeeds(s *state.State, counts func(component string) bool) {
	for component, replication := range s.Replication.All() {
		server := query.NewestInstance(s, component)
		for _, id := range replication.Nodes() {
			if id != server.Node && counts(component) {
				all.add(id, deployedReplicaResourceNeeds(s, server))
			}
		}
	}
}

func deployedReplicaResourceNeeds(s *state.State, server state.InstanceSpec) map[string]int64 {
	if !server.IsMirror() {
		return server.Needs
	}
	sum := resourcesByNode{}
	for r := range s.SystemRefs(server.System) {
		if r.Mirrored && !r.Obsolete {
			sum.add(r.Node, r.Needs)
		}
	}
	return sum[server.Node]
}

func (c *composer) replicaResourceNeeds(server *config.Service, node string) map[string]int64 {
	if !server.IsMirror() {
		return server.Needs
	}
	sum := map[string]int64{}
	for _, s := range c.serverWithHostedServices(server) {
		for name, amount := range s.Needs {
			sum[name] += amount * int64(c.instancesPerNode(s, node))
		}
	}
	return sum
}

func (c *composer) nodeResourceCapacity(node, resource string) int64 {
	n, _ := quantity.Parse(c.info[node].Attributes[resource].Text) // a node attribute that does not parse counts as a capacity of 0
	return n
}

// reserveRoomForReplicas counts the resources of replicas as used on their nodes, as far as that evicts no instance. A replica's own server may still
// use that room.
func (l *layout) reserveRoomForReplicas() {
	s := l.in.State
	if s.Replication.Len() == 0 || len(l.problem.Dimensions) == 0 {
		return
	}
	taken := resourcesByNode{}
	taken.addInstanceNeeds(s, func(*state.Instance) bool { return true })
	for component, all := range s.Replication.All() {
		server := query.NewestInstance(s, component)
		ids := slices.DeleteFunc(all.Nodes(), func(id string) bool { return id == server.Node || !s.Nodes.At(id).Takes() })
		own := server.System == l.in.System
		next := l.named[server.Service]
		if own {
			if next == nil || !next.Replicates() {
				continue
			}
			if isPlacedAlone := len(l.colocatedServices(next)) == 1; next.IsMirror() && isPlacedAlone { // The programs that use a mirror are placed separately, and so could not use the resources reserved for its replica.
				continue
			}
			ids = ids[:min(len(ids), next.State.Replicas)]
		}
		for _, id := range ids {
			needs := deployedReplicaResourceNeeds(s, server)
			if own {
				needs = l.replicaResourceNeeds(next, id)
			}
			for d, name := range l.problem.Dimensions {
				held := min(needs[name], max(l.nodeResourceCapacity(id, name)-taken[id][name], 0))
				l.problem.Nodes[l.index[id]].Used[d] += held
				if own && held > 0 {
					l.lowerResourceDemand(l.unitOf[server.Service], l.index[id], d, held)
				}
			}
			taken.add(id, needs)
		}
	}
}

// lowerResourceDemand reduces how much of resource d the placement unit i needs on node k.
func (l *layout) lowerResourceDemand(i, k, d int, by int64) {
	it := &l.problem.Items[i]
	for len(it.DemandOn) < len(l.nodes) {
		it.DemandOn = append(it.DemandOn, slices.Clone(it.Demand))
	}
	it.DemandOn[k][d] -= by
	it.Demand[d] = min(it.Demand[d], it.DemandOn[k][d])
}
