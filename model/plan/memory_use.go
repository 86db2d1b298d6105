package plan

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// MemoryUse is what nodes have measured, by id. It changes by the minute, so it is a preference and never refuses a node.
type MemoryUse map[string]NodeMemory

// NodeMemory is the memory of a node, in bytes.
type NodeMemory struct {
	Free     int64 // negative: it would lack that much
	Services map[ServiceID]int64
}

// ServiceID names a service in a cluster.
type ServiceID struct{ System, Service string }

// IsOn reports whether a node has an instance or a replica of the service.
func (id ServiceID) IsOn(s *state.State, node string) bool {
	return slices.ContainsFunc(s.ServiceInstances(id.System, id.Service), func(r state.Instance) bool {
		_, hasReplica := s.Replication.At(r.CustodyKey()).Replica(node)
		return r.Node == node || hasReplica
	})
}

// headroom gives a node that has not been measured the benefit of the doubt.
func (u MemoryUse) headroom(id string) int64 {
	if n, measured := u[id]; measured {
		return n.Free
	}
	return math.MaxInt64
}

// footprint returns the most that a service uses on one node.
func (u MemoryUse) footprint(system, service string) (most int64) {
	for _, n := range u {
		most = max(most, n.Services[ServiceID{system, service}])
	}
	return most
}

// arrivals returns how much more the services that a plan brings to measured nodes will use there, by node and service.
func (u MemoryUse) arrivals(p Plan) map[string]map[string]int64 {
	all := map[string]map[string]int64{}
	for _, c := range p.Changes {
		n, measured := u[c.Node]
		if !measured || c.Action != ActStart && c.Action != ActMove {
			continue
		}
		more := u.footprint(p.System, c.Service) - n.Services[ServiceID{p.System, c.Service}] // a replica is there already
		if more == 0 {
			continue
		}
		if all[c.Node] == nil {
			all[c.Node] = map[string]int64{}
		}
		all[c.Node][c.Service] = more
	}
	return all
}

// After returns what is free once the instances of a plan run.
func (u MemoryUse) After(p Plan) MemoryUse {
	then := maps.Clone(u)
	for id, services := range u.arrivals(p) {
		n := then[id]
		for _, bytes := range services {
			n.Free -= bytes
		}
		then[id] = n
	}
	return then
}

// Warnings names the nodes that lack the memory for what a plan brings to them.
func (u MemoryUse) Warnings(s *state.State, p Plan) (warnings []string) {
	size := func(bytes int64) string { return quantity.Format(state.AttrMemory, bytes*quantity.Milli) }
	arrivals := u.arrivals(p)
	then := u.After(p)
	for _, id := range state.SortedKeys(arrivals) {
		if then[id].Free < 0 {
			warnings = append(warnings, fmt.Sprintf("%s would run short of memory: the node has %s available, and would receive %s, whose current memory use is %s",
				s.NodeName(id), size(max(0, u[id].Free)), shortList(state.SortedKeys(arrivals[id])), size(u[id].Free-then[id].Free)))
		}
	}
	return warnings
}
