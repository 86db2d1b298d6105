package routing

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Local is the information about a node that Build needs and State does not have.
type Local struct {
	Node string // the node's id
	// Ill contains the keys of this node's instances that fail their health check.
	Ill map[string]string
	// Hosts has the resolved IP addresses of the nodes that are known by a DNS name.
	Hosts map[string][]netip.Addr
	// Ingress is the IP address on which the ingress listens; if invalid, it listens on all. OtherPorts means that its ports are not 80 and 443.
	Ingress    netip.Addr
	OtherPorts bool
}

type serviceInstances struct {
	system, name string
	instances    []*state.Instance
}

type routingTableBuilder struct {
	s        *state.State
	local    Local
	table    Table
	previous map[Target]Route
	used     map[RouteID]bool
	down     []string // ids of the nodes that are down
	claims   map[netip.AddrPort]redirectClaim
	named    map[netip.Addr]bool
	slots    map[Slot]bool // the listener slots that the previous routing table used for routes to containers' undeclared ports
	lastSlot Slot
	networks map[string]map[string][]string // the networks that containers have joined, by system and service
	members  map[string][]string            // the systems in each container network

	networksOfCopies   map[string]bool
	containersOfCopies map[string][]string // the full names of those on this node, by system

	hasContainers bool // this node runs at least one container
}

// Build computes a node's routing table from State. Routes keep the ids that they have in the previous table.
func Build(s *state.State, local Local, previous Table) Table {
	b := routingTableBuilder{
		s: s.Still(), local: local, table: Table{Node: local.Node, Peers: map[string]Peer{}, LastRoute: previous.LastRoute, Draining: !s.IsMember(local.Node) || s.Nodes.At(local.Node).Draining},
		previous: map[Target]Route{}, used: map[RouteID]bool{}, claims: map[netip.AddrPort]redirectClaim{}, named: map[netip.Addr]bool{}, slots: map[Slot]bool{},
	}
	for _, route := range previous.Routes {
		b.previous[route.Target], b.used[route.ID], b.slots[route.Slot] = route, true, true
	}
	for id, n := range s.Nodes.All() {
		if id != local.Node && s.IsMember(id) {
			b.table.Peers[id] = Peer{Name: n.Name, Down: n.Down, Systems: n.Systems}
		}
		if n.Down {
			b.down = append(b.down, id)
		}
	}
	b.hasContainers = nodeHasContainers(s, local.Node)
	services := servicesWithNetworkName(s)
	clients := withOneOffs(s, services)
	b.collectCopies(clients)
	b.collectContainerNetworks(clients)
	b.addLimitsOfOutgoing()
	for _, v := range services { // reserve the services' virtual addresses first, so that no per-node name (NODE.SERVICE) takes one of them
		b.named[v.virtualAddress()] = true
	}
	for _, v := range services {
		b.addService(v)
	}
	b.addOneOffEndpoints()
	b.addCrossSystemNames()
	b.addClosedPorts()
	b.addClosedReplicaPorts()
	b.addNodeIPAddresses()
	b.addPublicNodeAddresses()
	b.addLocalNamesForPublicHosts()
	b.addMirroredDiskLocations()
	for _, from := range slices.SortedFunc(maps.Keys(b.claims), netip.AddrPort.Compare) {
		if c := b.claims[from]; !c.contested {
			b.table.Redirects = append(b.table.Redirects, c.Redirect)
		}
	}
	return b.table
}

func servicesWithNetworkName(s *state.State) []serviceInstances {
	instances := map[[2]string][]*state.Instance{}
	for _, r := range s.Instances.Refs("") {
		if r = withHostingServerPort(s, r); r.Spec.HasName() {
			key := [2]string{r.System, r.Service}
			instances[key] = append(instances[key], r)
		}
	}
	services := make([]serviceInstances, 0, len(instances))
	for key, all := range instances {
		services = append(services, serviceInstances{key[0], key[1], all})
	}
	slices.SortFunc(services, func(a, b serviceInstances) int {
		return cmp.Or(cmp.Compare(a.system, b.system), cmp.Compare(a.name, b.name))
	})
	return services
}

func (v serviceInstances) virtualAddress() netip.Addr {
	return state.VirtualAddress(state.FullName(v.system, v.name))
}

// addService adds the names, routes and redirects for a service as a whole, and for its instances on each node (NODE.SERVICE).
func (b *routingTableBuilder) addService(v serviceInstances) {
	short := []string{v.name}
	for _, r := range v.instances {
		if r.Network != nil {
			short = append(short, r.Network.Aliases...)
		}
	}
	slices.Sort(short[1:])
	whole := Name{Address: v.virtualAddress(), System: v.system, Service: v.name, Full: state.FullName(v.system, v.name), Short: slices.Compact(short),
		Networks: b.networks[v.system][v.name]}
	b.addServiceName(whole, v.instances)
	b.addEndpoints(len(b.table.Names)-1, v.instances)
	for _, here := range groupByNode(v.instances) {
		node := here[0].Node
		label := cmp.Or(b.s.Nodes.At(node).Name, node) + "." + v.name
		full := state.FullName(v.system, label)
		b.addServiceName(Name{Address: b.allocateVirtualAddress(full), System: v.system, Service: v.name, Node: node, Full: full, Short: []string{label}}, here)
	}
}

// allocateVirtualAddress returns an unused virtual address for a per-node name. No service's settings contain that address, so it may change after a
// hash collision.
func (b *routingTableBuilder) allocateVirtualAddress(name string) netip.Addr {
	address := state.VirtualAddress(name)
	for b.named[address] {
		name += "+"
		address = state.VirtualAddress(name)
	}
	b.named[address] = true
	return address
}

func (b *routingTableBuilder) addServiceName(name Name, instances []*state.Instance) {
	b.table.Names = append(b.table.Names, name)
	firstRoute := len(b.table.Routes)
	byPort := map[string][]*state.Instance{}
	for _, r := range instances {
		for port := range r.Spec.Ports {
			if r.Spec.Sockets[port] == "" {
				byPort[port] = append(byPort[port], r)
			}
		}
	}
	for _, port := range state.SortedKeys(byPort) {
		route := b.buildRoute(Target{System: name.System, Service: name.Service, Port: port, Node: name.Node}, byPort[port])
		b.table.Routes = append(b.table.Routes, route)
		b.addRedirects(name.Address, route, byPort[port])
		b.addReadReplicaRoute(name, route, byPort[port])
	}
	if containers := filterInstances(instances, hasOwnNetwork); len(containers) > 0 {
		b.addUndeclaredPortRoute(name, netip.Addr{}, containers)
	}
	if b.hasContainers {
		b.addPingPresence(name, instances, b.table.Routes[firstRoute:])
	}
}

// routeID returns the id of a target's route. New ids count upwards, so that a connection in flight never reaches a different target.
func (b *routingTableBuilder) routeID(target Target) RouteID {
	if route, known := b.previous[target]; known {
		return route.ID
	}
	for {
		if b.table.LastRoute = b.table.LastRoute%MaxRouteID + 1; !b.used[b.table.LastRoute] {
			return b.table.LastRoute
		}
	}
}

// groupByNode splits instances into one group per node. They must be sorted by key, which also sorts them by node.
func groupByNode(instances []*state.Instance) (groups [][]*state.Instance) {
	for first, i := 0, 1; i <= len(instances); i++ {
		if i == len(instances) || instances[i].Node != instances[first].Node {
			groups, first = append(groups, instances[first:i:i]), i
		}
	}
	return groups
}

func filterInstances(instances []*state.Instance, keep func(*state.Instance) bool) []*state.Instance {
	return slices.DeleteFunc(slices.Clone(instances), func(r *state.Instance) bool { return !keep(r) })
}
