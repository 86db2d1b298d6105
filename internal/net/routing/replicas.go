package routing

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// readSuffix ends the Port of a Target that leads to replicas. No port of a model has such a name.
const readSuffix = ":read"

func isReplicated(r *state.Instance) bool { return r.IsReplicable() }

func hasReadPort(r *state.Instance) bool {
	if !isReplicated(r) {
		return false
	}
	_, _, server := state.SplitCustodyKey(r.DataKey())
	return types.Of(server).ReadPort
}

// servers returns the instances of a server on a node.
func (b *builder) servers(component, node string) (here []*state.Instance) {
	system, service, _ := state.SplitCustodyKey(component)
	for _, r := range b.s.ServiceInstances(system, service) {
		if r.Node == node && r.CustodyKey() == component {
			here = append(here, &r)
		}
	}
	return here
}

// carrierFitness returns the fitness of the server that has the data of r. A database is no fitter than that.
func (b *builder) carrierFitness(r *state.Instance) fitness {
	if r.Carrier == "" {
		return fit
	}
	best := absent
	for _, server := range b.servers(r.Carrier, r.Node) {
		best = min(best, b.ownFitness(server))
	}
	return best
}

// primaryOf returns the only node that may serve a replicated service; "" for other services, and while the data move.
// It changes with the promotion itself, before any instance does.
func (b *builder) primaryOf(instances []*state.Instance) string {
	if len(filterInstances(instances, isReplicated)) != len(instances) {
		return ""
	}
	node := b.s.Custody.At(instances[0].CustodyKey()).Node
	if slices.ContainsFunc(instances, func(r *state.Instance) bool { return b.s.Custody.At(r.CustodyKey()).Node != node }) {
		return ""
	}
	return node
}

// addReadPort leads a second port of a replicated service to the replicas that are in sync. The primary is its last resort.
// It always goes through the proxy, which tries the next upstream if a standby has ended.
func (b *builder) addReadPort(name Name, write Route, instances []*state.Instance) {
	if instances = filterInstances(instances, hasReadPort); name.Node != "" || len(instances) == 0 {
		return
	}
	read := Route{Target: write.Target, Expected: write.Expected, Systems: write.Systems}
	read.Port += readSuffix
	read.ID = b.routeID(read.Target)
	best := slices.MinFunc(instances, func(x, y *state.Instance) int { return cmp.Compare(b.fitness(x), b.fitness(y)) })
	all := b.s.Replication.At(best.DataKey())
	for _, replica := range all.Replicas {
		// Replicas show a restore half done, so they serve only while the primary would.
		if b.fitness(best) != absent && replica.Status == state.Sync && replica.Port != 0 {
			read.Upstreams = append(read.Upstreams, Upstream{
				Node: replica.Node, Address: net.JoinHostPort(b.s.ListenHost(replica.Node), strconv.Itoa(replica.Port)),
				Distance: b.distance(replica.Node), LastResort: b.s.Nodes.At(replica.Node).Down, Version: strconv.FormatUint(replica.Revision, 36),
			})
		}
	}
	relieved := slices.ContainsFunc(read.Upstreams, func(u Upstream) bool { return !u.LastResort })
	for _, u := range write.Upstreams {
		u.LastResort = u.LastResort || relieved
		read.Upstreams = append(read.Upstreams, u)
	}
	slices.SortStableFunc(read.Upstreams, func(x, y Upstream) int { return cmp.Compare(b.rank(x), b.rank(y)) })
	// The clients of a replica that has left sync would read ever older data.
	read.Fenced = slices.DeleteFunc(b.formerNodes(read.Target), func(node string) bool {
		return node == all.Primary || slices.Contains(all.Nodes(state.Sync), node) || read.LeadsTo(node)
	})
	b.table.Routes = append(b.table.Routes, read)
	for _, r := range instances {
		b.claim(Redirect{Route: read.ID, Systems: read.Systems, Apart: b.apart(instances, write.Port)}, name.Address, types.ReadPort(r.Spec.VirtualPorts()[write.Port]), isVirtualPort)
	}
}

// closeStandbys admits to the standbys on this node whom their primaries admit.
func (b *builder) closeStandbys() {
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
			apart := b.apartFromServer(b.servers(component, all.Primary))
			b.table.Closed = append(b.table.Closed, ClosedPort{Host: b.s.ListenHost(b.local.Node), Port: replica.Port, Systems: systems, Apart: apart})
		}
	}
}
