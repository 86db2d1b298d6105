package routing

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// instanceFitness ranks how suitable an instance is for new connections; lower is better.
type instanceFitness int

const (
	fitnessHealthy  instanceFitness = iota
	fitnessObsolete                 // the instance is healthy, but about to be replaced
	fitnessUnderObservation
	fitnessDoubtful // the instance is unhealthy, on an unresponsive node, or waiting for its peers
	fitnessNotServing
)

func (b *routingTableBuilder) routingFitness(r *state.Instance) instanceFitness {
	return max(b.fitnessIgnoringHostServer(r), b.hostServerFitness(r))
}

func (b *routingTableBuilder) fitnessIgnoringHostServer(r *state.Instance) instanceFitness {
	switch {
	case r.HasPeers && r.Phase == state.Starting, r.IsUnready():
		return fitnessDoubtful
	case !reconcile.Serves(*r):
		return fitnessNotServing
	case !r.Answers() || b.local.Ill[r.Key] != "":
		return fitnessDoubtful
	case r.Trial:
		return fitnessUnderObservation
	case r.Obsolete:
		return fitnessObsolete
	}
	return fitnessHealthy
}

// buildRoute returns the route to the given instances, which must all have the target's port.
func (b *routingTableBuilder) buildRoute(target Target, instances []*state.Instance) Route {
	port := state.Reservation{System: target.System, Service: target.Service, Name: target.Port}
	route := Route{ID: b.routeID(target), Target: target, Fenced: b.failedOverNodes(target, instances)}
	route.Systems = b.systemsAllowedToConnect(instances, func(*state.Instance) string { return target.Port })
	route.ToContainers = len(filterInstances(instances, hasOwnNetwork)) == len(instances)
	// A route to a single node refuses connections in the same cases as a direct connection would.
	route.Expected = reconcile.Expected(b.s, port) &&
		(target.Node == "" || slices.ContainsFunc(instances, func(r *state.Instance) bool { return r.Spec.Floating && !r.Obsolete }))
	route.Vacant = target.Node != "" && !route.Expected && !slices.ContainsFunc(instances, func(r *state.Instance) bool { return instanceMayBeListening(r, target.Port) })
	staysAwakeAlone := func(r *state.Instance) bool { return r.Exclusive && r.OnDemand == nil } // on-demand services are excluded, because they start only when a client waits at their own address
	route.Exclusive = len(b.table.Peers) > 0 && len(filterInstances(instances, staysAwakeAlone)) == len(instances) && IsPublished(b.s, target.System, target.Service)
	replaced := slices.ContainsFunc(instances, func(r *state.Instance) bool { return b.routingFitness(r) == fitnessHealthy })
	primary := b.primaryNode(instances)
	for _, here := range groupByNode(instances) {
		best := slices.MinFunc(reconcile.Reachable(b.s, here), func(x, y *state.Instance) int { return cmp.Compare(b.routingFitness(x), b.routingFitness(y)) })
		fitness := b.routingFitness(best)
		if fitness == fitnessNotServing && target.Node == "" || slices.Contains(route.Fenced, best.Node) || primary != "" && best.Node != primary {
			continue
		}
		route.Upstreams = append(route.Upstreams, Upstream{
			Node: best.Node, Address: net.JoinHostPort(best.Spec.Host, strconv.Itoa(best.Spec.Ports[target.Port])),
			Distance: b.distanceToNode(best.Node), LastResort: fitness > fitnessObsolete || replaced && allInstancesObsolete(here), Version: hashInstanceStates(here),
		})
		b.addServingInstanceIndexes(&route, here)
		if target.Node == "" && route.Shared == 0 {
			b.markRelayedPort(&route, best)
		}
	}
	slices.SortStableFunc(route.Upstreams, func(x, y Upstream) int { return cmp.Compare(b.upstreamSortKey(x), b.upstreamSortKey(y)) })
	return route
}

// markRelayedPort sets route.Shared if this node listens on the route's port number and forwards those connections to the given instance.
func (b *routingTableBuilder) markRelayedPort(route *Route, to *state.Instance) {
	port := state.Reservation{System: to.System, Service: to.Service, Name: route.Port, Scope: to.Spec.Scopes[route.Port], Number: to.Spec.Ports[route.Port]}
	if b.isPortOpenLocally(to, route.Port) && reconcile.Relays(b.s, b.local.Node, port) {
		route.Shared = port.Number
		// Exclude on-demand services: connections that keep the client's IP bypass the instance's address, so the service would wrongly seem idle.
		route.ShowsVisitors = port.Scope == state.PortFixed && hasOwnNetwork(to) && to.OnDemand == nil
	}
}

// isPortOpenLocally reports whether this node listens on an instance's port number, wherever the instance runs.
func (b *routingTableBuilder) isPortOpenLocally(r *state.Instance, port string) bool {
	if scope := r.Spec.Scopes[port]; scope != state.PortFixed {
		return scope == state.PortShared
	}
	former, ok := diff.FormerPortAt(b.s, b.local.Node, r.Spec.Ports[port])
	return ok && former.System == r.System && former.Service == r.Service
}

// addServingInstanceIndexes lists the serving instances on one node. It uses only State, so that all nodes send a client with affinity to the same instance.
func (b *routingTableBuilder) addServingInstanceIndexes(route *Route, here []*state.Instance) {
	var indexes []int
	for _, r := range here {
		if r.PerNode && r.Answers() {
			indexes = append(indexes, r.Index)
		}
	}
	if len(indexes) == 0 || route.Node != "" || !IsPublished(b.s, route.System, route.Service) {
		return
	}
	if route.Siblings == nil {
		route.Siblings = map[string][]int{}
	}
	slices.Sort(indexes)
	route.Siblings[here[0].Node] = slices.Compact(indexes)
}

// EachInstance returns the route's upstreams, with a separate entry for each instance on a node that runs several.
func (r Route) EachInstance() (all []Upstream) {
	for _, u := range r.Upstreams {
		if len(r.Siblings[u.Node]) == 0 {
			all = append(all, u)
		}
		for _, index := range r.Siblings[u.Node] {
			u.Sibling = Sibling(index + 1)
			all = append(all, u)
		}
	}
	return all
}

// The values of Upstream.Distance.
const (
	distanceSameNode = iota
	distanceSameZone
	distanceOtherZone
	numDistances
)

func (b *routingTableBuilder) upstreamSortKey(u Upstream) int {
	switch {
	case b.table.Peers[u.Node].Down:
		return u.Distance + 2*numDistances
	case u.LastResort:
		return u.Distance + numDistances
	}
	return u.Distance
}

func (b *routingTableBuilder) distanceToNode(node string) int {
	switch {
	case node == b.local.Node:
		return distanceSameNode
	case b.s.Nodes.At(node).Attributes[state.AttrZone] == b.s.Nodes.At(b.local.Node).Attributes[state.AttrZone]:
		return distanceSameZone
	}
	return distanceOtherZone
}

// allInstancesObsolete reports whether all given instances of one node are to be stopped, so that they have no successor there.
func allInstancesObsolete(here []*state.Instance) bool {
	return !slices.ContainsFunc(here, func(r *state.Instance) bool { return !r.Obsolete })
}

func hashInstanceStates(here []*state.Instance) string {
	sum := fnv.New64a()
	for _, r := range here {
		_, _ = fmt.Fprintln(sum, r.Key, r.Phase, r.Claim, r.Trial, r.Obsolete) // writing to a hash never fails
	}
	return strconv.FormatUint(sum.Sum64(), 36)
}

// failedOverNodes returns the nodes on which an exclusive service may still be running although it has failed over to another node.
func (b *routingTableBuilder) failedOverNodes(target Target, instances []*state.Instance) []string {
	if !slices.ContainsFunc(instances, func(r *state.Instance) bool { return r.Exclusive }) {
		return nil
	}
	var fenced []string
	primary := b.primaryNode(instances)
	for _, node := range b.nodesWithPossibleConns(target) {
		if primary != "" && node != primary || primary == "" && reconcile.TakenOver(b.s, state.InstanceSpec{System: target.System, Service: target.Service, Node: node, Exclusive: true}) {
			fenced = append(fenced, node)
		}
	}
	return fenced
}

// nodesWithPossibleConns returns the sorted ids of the nodes to which connections for a target may still be open.
func (b *routingTableBuilder) nodesWithPossibleConns(target Target) []string {
	before := b.previous[target] // the previous routing table also names nodes that have since been removed from State
	nodes := slices.Concat(b.down, before.Fenced)
	for _, u := range before.Upstreams {
		nodes = append(nodes, u.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// LeadsTo reports whether the route has an upstream on the given node.
func (r Route) LeadsTo(node string) bool {
	return slices.ContainsFunc(r.Upstreams, func(u Upstream) bool { return u.Node == node })
}

// Refuses reports whether connect(2) itself must fail for a route. After a refused connection a client tries its next host, but few clients do so
// after a reset.
func (t Table) Refuses(r Route) bool { return r.Vacant || t.Peers[r.Node].Unreachable }

func instanceMayBeListening(r *state.Instance, port string) bool {
	return r.Phase.Alive() || r.Phase == state.Lost || reconcile.Serves(*r) || r.Spec.Scopes[port] == state.PortShared
}
