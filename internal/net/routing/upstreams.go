package routing

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// fitness orders the instances of a service, the best first.
type fitness int

const (
	fit      fitness = iota
	obsolete         // healthy, but about to be replaced
	onTrial
	doubtful // ill, on a silent node, or waiting for its peers
	absent
)

func (b *builder) fitness(r *state.Instance) fitness {
	return max(b.ownFitness(r), b.carrierFitness(r))
}

func (b *builder) ownFitness(r *state.Instance) fitness {
	switch {
	case r.HasPeers && r.Phase == state.Starting, r.IsUnready():
		return doubtful
	case !reconcile.Serves(*r):
		return absent
	case !r.Answers() || b.local.Ill[r.Key] != "":
		return doubtful
	case r.Trial:
		return onTrial
	case r.Obsolete:
		return obsolete
	}
	return fit
}

// route returns the route to the given instances, which all have the target's port.
func (b *builder) route(target Target, instances []*state.Instance) Route {
	port := state.Reservation{System: target.System, Service: target.Service, Name: target.Port}
	route := Route{ID: b.routeID(target), Target: target, Fenced: b.fenced(target, instances)}
	route.Systems = b.admitted(instances, func(*state.Instance) string { return target.Port })
	// The port of one node refuses connections where it would without the proxy.
	route.Expected = reconcile.Expected(b.s, port) &&
		(target.Node == "" || slices.ContainsFunc(instances, func(r *state.Instance) bool { return r.Spec.Floating && !r.Obsolete }))
	route.Vacant = target.Node != "" && !route.Expected && !slices.ContainsFunc(instances, func(r *state.Instance) bool { return mayAnswer(r, target.Port) })
	staysAwakeAlone := func(r *state.Instance) bool { return r.Exclusive && r.OnDemand == nil } // only a held client wakes a service
	route.Exclusive = len(b.table.Peers) > 0 && len(filterInstances(instances, staysAwakeAlone)) == len(instances) && IsPublished(b.s, target.System, target.Service)
	replaced := slices.ContainsFunc(instances, func(r *state.Instance) bool { return b.fitness(r) == fit })
	primary := b.primaryOf(instances)
	for _, here := range groupByNode(instances) {
		best := slices.MinFunc(reconcile.Reachable(b.s, here), func(x, y *state.Instance) int { return cmp.Compare(b.fitness(x), b.fitness(y)) })
		fitness := b.fitness(best)
		if fitness == absent && target.Node == "" || slices.Contains(route.Fenced, best.Node) || primary != "" && best.Node != primary {
			continue
		}
		route.Upstreams = append(route.Upstreams, Upstream{
			Node: best.Node, Address: net.JoinHostPort(best.Spec.Host, strconv.Itoa(best.Spec.Ports[target.Port])),
			Distance: b.distance(best.Node), LastResort: fitness > obsolete || replaced && leave(here), Version: version(here),
		})
		b.addSiblings(&route, here)
		if target.Node == "" && route.Shared == 0 {
			b.addRelay(&route, best)
		}
	}
	slices.SortStableFunc(route.Upstreams, func(x, y Upstream) int { return cmp.Compare(b.rank(x), b.rank(y)) })
	return route
}

// addRelay notes whether this node passes the route's port on to an instance.
func (b *builder) addRelay(route *Route, to *state.Instance) {
	port := state.Reservation{System: to.System, Service: to.Service, Name: route.Port, Scope: to.Spec.Scopes[route.Port], Number: to.Spec.Ports[route.Port]}
	if b.answersHere(to, route.Port) && reconcile.Relays(b.s, b.local.Node, port) {
		route.Shared = port.Number
		// Such connections pass by the instance's address, which would take a service on demand for idle.
		route.ShowsVisitors = port.Scope == state.PortFixed && hasOwnNetwork(to) && to.OnDemand == nil
	}
}

// answersHere reports whether a port of an instance has its number on this node, wherever the instance runs.
func (b *builder) answersHere(r *state.Instance, port string) bool {
	if scope := r.Spec.Scopes[port]; scope != state.PortFixed {
		return scope == state.PortShared
	}
	former, ok := plan.FormerPortAt(b.s, b.local.Node, r.Spec.Ports[port])
	return ok && former.System == r.System && former.Service == r.Service
}

// addSiblings goes by State alone, so that all nodes send a visitor to the same instance.
func (b *builder) addSiblings(route *Route, here []*state.Instance) {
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

// EachInstance returns the upstreams, with one for each instance where a node runs several.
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

// Distances of upstreams.
const (
	sameNode = iota
	sameZone
	elsewhere
	distances
)

func (b *builder) rank(u Upstream) int {
	switch {
	case b.table.Peers[u.Node].Down:
		return u.Distance + 2*distances
	case u.LastResort:
		return u.Distance + distances
	}
	return u.Distance
}

func (b *builder) distance(node string) int {
	switch {
	case node == b.local.Node:
		return sameNode
	case b.s.Nodes.At(node).Attributes[state.AttrZone] == b.s.Nodes.At(b.local.Node).Attributes[state.AttrZone]:
		return sameZone
	}
	return elsewhere
}

// leave reports whether the instances on one node have no successor there.
func leave(here []*state.Instance) bool {
	return !slices.ContainsFunc(here, func(r *state.Instance) bool { return !r.Obsolete })
}

func version(here []*state.Instance) string {
	sum := fnv.New64a()
	for _, r := range here {
		_, _ = fmt.Fprintln(sum, r.Key, r.Phase, r.Claim, r.Trial, r.Obsolete) // a hash takes all
	}
	return strconv.FormatUint(sum.Sum64(), 36)
}

// fenced returns the nodes on which an exclusive service may still run although another has taken it over.
func (b *builder) fenced(target Target, instances []*state.Instance) []string {
	if !slices.ContainsFunc(instances, func(r *state.Instance) bool { return r.Exclusive }) {
		return nil
	}
	var fenced []string
	primary := b.primaryOf(instances)
	for _, node := range b.formerNodes(target) {
		if primary != "" && node != primary || primary == "" && reconcile.TakenOver(b.s, state.InstanceSpec{System: target.System, Service: target.Service, Node: node, Exclusive: true}) {
			fenced = append(fenced, node)
		}
	}
	return fenced
}

// formerNodes returns the nodes to which connections for a target may be open, sorted.
func (b *builder) formerNodes(target Target) []string {
	before := b.previous[target] // State forgets a node that was removed
	nodes := slices.Concat(b.down, before.Fenced)
	for _, u := range before.Upstreams {
		nodes = append(nodes, u.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// LeadsTo reports whether the route has an upstream on a node.
func (r Route) LeadsTo(node string) bool {
	return slices.ContainsFunc(r.Upstreams, func(u Upstream) bool { return u.Node == node })
}
