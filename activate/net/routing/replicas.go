package routing

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// readReplicaPortSuffix is appended to a Target's Port for the route to read-only replicas. No user-defined port name contains it.
const readReplicaPortSuffix = ":read"

func isReplicated(r *state.Instance) bool { return r.IsReplicable() }

func hasReadReplicaPort(r *state.Instance) bool {
	if !isReplicated(r) {
		return false
	}
	_, _, server := state.SplitCustodyKey(r.DataKey())
	return types.Of(server).ReadPort
}

func (b *routingTableBuilder) serverInstancesOn(component, node string) (here []*state.Instance) {
	system, service, _ := state.SplitCustodyKey(component)
	for _, r := range b.s.ServiceInstances(system, service) {
		if r.Node == node && r.CustodyKey() == component {
			here = append(here, &r)
		}
	}
	return here
}

// hostServerFitness returns how fit for new connections the server is that stores r's data. A database is never healthier than its server.
func (b *routingTableBuilder) hostServerFitness(r *state.Instance) instanceFitness {
	if r.Carrier == "" {
		return fitnessHealthy
	}
	best := fitnessNotServing
	for _, server := range b.serverInstancesOn(r.Carrier, r.Node) {
		best = min(best, b.fitnessIgnoringHostServer(server))
	}
	return best
}

// primaryNode returns the only node that may serve a replicated service. It returns "" for other services, and while the data moves. The result
// changes as soon as State records a promotion, before any instance changes.
func (b *routingTableBuilder) primaryNode(instances []*state.Instance) string {
	if len(filterInstances(instances, isReplicated)) != len(instances) {
		return ""
	}
	node := b.s.Custody.At(instances[0].CustodyKey()).Node
	if slices.ContainsFunc(instances, func(r *state.Instance) bool { return b.s.Custody.At(r.CustodyKey()).Node != node }) {
		return ""
	}
	return node
}

// addReadReplicaRoute routes a second port of a replicated service to its in-sync replicas, with the primary as the last resort. Connections always go
// through the proxy, which tries the next upstream if a replica has stopped.
func (b *routingTableBuilder) addReadReplicaRoute(name Name, write Route, instances []*state.Instance) {
	if instances = filterInstances(instances, hasReadReplicaPort); name.Node != "" || len(instances) == 0 {
		return
	}
	read := Route{Target: write.Target, Expected: write.Expected, Systems: write.Systems}
	read.Port += readReplicaPortSuffix
	read.ID = b.routeID(read.Target)
	best := slices.MinFunc(instances, func(x, y *state.Instance) int { return cmp.Compare(b.routingFitness(x), b.routingFitness(y)) })
	all := b.s.Replication.At(best.DataKey())
	for _, replica := range all.Replicas {
		// Replicas would expose a half-finished restore, so they serve only while the primary does.
		if b.routingFitness(best) != fitnessNotServing && replica.Status == state.Sync && replica.Port != 0 {
			read.Upstreams = append(read.Upstreams, Upstream{
				Node: replica.Node, Address: net.JoinHostPort(b.s.ListenHost(replica.Node), strconv.Itoa(replica.Port)),
				Distance: b.distanceToNode(replica.Node), LastResort: b.s.Nodes.At(replica.Node).Down, Version: strconv.FormatUint(replica.Revision, 36),
			})
		}
	}
	relieved := slices.ContainsFunc(read.Upstreams, func(u Upstream) bool { return !u.LastResort })
	for _, u := range write.Upstreams {
		u.LastResort = u.LastResort || relieved
		read.Upstreams = append(read.Upstreams, u)
	}
	slices.SortStableFunc(read.Upstreams, func(x, y Upstream) int { return cmp.Compare(b.upstreamSortKey(x), b.upstreamSortKey(y)) })
	// Reset the connections to a replica that is no longer in sync, or its clients would read ever older data.
	read.Fenced = slices.DeleteFunc(b.nodesWithPossibleConns(read.Target), func(node string) bool {
		return node == all.Primary || slices.Contains(all.Nodes(state.Sync), node) || read.LeadsTo(node)
	})
	b.table.Routes = append(b.table.Routes, read)
	for _, r := range instances {
		b.claimRedirect(Redirect{Route: read.ID, Systems: read.Systems, Apart: b.containersDeniedAccess(instances, write.Port)}, name.Address, types.ReadPort(r.Spec.VirtualPorts()[write.Port]), priorityVirtualPort)
	}
}

// addClosedReplicaPorts restricts the ports of this node's replicas to the systems that their primaries admit.
func (b *routingTableBuilder) addClosedReplicaPorts() {
	for component, all := range b.s.Replication.All() {
		replica, _ := all.Replica(b.local.Node)
		system, service, _ := state.SplitCustodyKey(component)
		if replica.Port == 0 {
			continue
		}
		systems := Systems{system}
		if i := slices.IndexFunc(b.table.Routes, func(r Route) bool { return r.System == system && r.Service == service }); i >= 0 {
			systems = b.table.Routes[i].Systems
		}
		if systems != nil {
			apart := b.containersDeniedAt(b.serverInstancesOn(component, all.Primary), onlyPortName)
			b.table.Closed = append(b.table.Closed, ClosedPort{Host: b.s.ListenHost(b.local.Node), Port: replica.Port, Systems: systems, Apart: apart})
		}
	}
}

// onlyPortName returns the name of the one port that a replicated server has.
func onlyPortName(r *state.Instance) string {
	for name := range r.Spec.Ports {
		return name
	}
	return ""
}
