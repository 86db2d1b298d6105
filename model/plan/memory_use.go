package plan

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// MemoryUse has the memory use that nodes have measured, by node id. It changes quickly, so placement treats it only as a preference.
type MemoryUse map[string]NodeMemory

// NodeMemory has a node's free memory and the memory use of each of its services, in bytes.
type NodeMemory struct {
	Free     int64 // free bytes; negative if the node would lack that much memory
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

// freeMemoryOf returns the free bytes of a node. A node without a measurement counts as having unlimited memory.
func (u MemoryUse) freeMemoryOf(id string) int64 {
	if n, measured := u[id]; measured {
		return n.Free
	}
	return math.MaxInt64
}

func (u MemoryUse) largestMemoryUseOf(system, service string) (most int64) {
	for _, n := range u {
		most = max(most, n.Services[ServiceID{system, service}])
	}
	return most
}

// additionalMemoryUse returns how much more memory the services that a plan starts or moves will use on measured nodes, by node and service.
func (u MemoryUse) additionalMemoryUse(p diff.Plan) map[string]map[string]int64 {
	all := map[string]map[string]int64{}
	for _, c := range p.Changes {
		n, measured := u[c.Node]
		if !measured || c.Action != diff.ActStart && c.Action != diff.ActMove {
			continue
		}
		more := u.largestMemoryUseOf(p.System, c.Service) - n.Services[ServiceID{p.System, c.Service}] // subtract the service's current memory use on that node, where a replica may already run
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

// withArrivals returns the memory use to expect once the instances that State has placed on the nodes since their measurements are running.
func (u MemoryUse) withArrivals(s *state.State) MemoryUse {
	then := maps.Clone(u)
	for id, n := range u {
		n.Services = maps.Collect(maps.All(n.Services))
		for _, r := range s.Instances.Refs(id + "/") {
			service := ServiceID{r.System, r.Service}
			has, measured := n.Services[service]
			if r.Obsolete || r.Halted != "" || measured && !r.Replicates { // what was measured of a replicated server may have been its replica
				continue
			}
			n.Services[service] = u.largestMemoryUseOf(r.System, r.Service)
			n.Free -= n.Services[service] - has
		}
		then[id] = n
	}
	return then
}

// Warnings names the nodes that lack the memory for the services that a plan starts on them.
func (u MemoryUse) Warnings(s *state.State, p diff.Plan) (warnings []string) {
	size := func(bytes int64) string { return quantity.Format(state.AttrMemory, bytes*quantity.Milli) }
	u = u.withArrivals(s)
	arrivals := u.additionalMemoryUse(p)
	for _, id := range state.SortedKeys(arrivals) {
		var arriving int64
		for _, bytes := range arrivals[id] {
			arriving += bytes
		}
		if arriving > u[id].Free {
			warnings = append(warnings, fmt.Sprintf("%s would run short of memory: the node has %s available, and would receive %s, whose current memory use is %s",
				s.NodeName(id), size(max(0, u[id].Free)), query.ShortList(state.SortedKeys(arrivals[id])), size(arriving)))
		}
	}
	return warnings
}
