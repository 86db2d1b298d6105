package routing

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Local is what a node knows beyond State.
type Local struct {
	Node string // its id
	// Ill has the keys of its instances whose health check fails.
	Ill map[string]string
	// Hosts has the addresses of those nodes' hosts that are names.
	Hosts map[string][]netip.Addr
	// Ingress is the only address on which its ingress listens; invalid = all. OtherPorts says that those are not 80 and 443.
	Ingress    netip.Addr
	OtherPorts bool
}

// service is the instances of one service, of all generations and nodes.
type service struct {
	system, name string
	instances    []*state.Instance
}

type builder struct {
	s        *state.State
	local    Local
	table    Table
	previous map[Target]Route
	used     map[RouteID]bool
	down     []string // ids of nodes
	claims   map[netip.AddrPort]claim
	named    map[netip.Addr]bool
	slots    map[Slot]bool // of the previous table
	lastSlot Slot
	networks map[string]map[string][]string // of containers, by system and service
	members  map[string][]string            // the systems in each network

	hasContainers bool // on this node
}

// Build returns the table of a node. Routes keep the numbers that they have in the previous table.
func Build(s *state.State, local Local, previous Table) Table {
	b := builder{
		s: s.Still(), local: local, table: Table{Node: local.Node, Peers: map[string]Peer{}, LastRoute: previous.LastRoute, Draining: !s.IsMember(local.Node) || s.Nodes.At(local.Node).Draining},
		previous: map[Target]Route{}, used: map[RouteID]bool{}, claims: map[netip.AddrPort]claim{}, named: map[netip.Addr]bool{}, slots: map[Slot]bool{},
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
	b.hasContainers = hasContainers(s, local.Node)
	services := listening(s)
	b.findNetworks(services)
	for _, v := range services { // first, so that no instance takes the address of a service
		b.named[v.address()] = true
	}
	for _, v := range services {
		b.addService(v)
	}
	b.nameAbroad()
	b.closePorts()
	b.closeStandbys()
	b.addHosts()
	b.addPublished()
	b.addHairpins()
	b.addMirrors()
	for _, from := range slices.SortedFunc(maps.Keys(b.claims), netip.AddrPort.Compare) {
		if c := b.claims[from]; !c.contested {
			b.table.Redirects = append(b.table.Redirects, c.Redirect)
		}
	}
	return b.table
}

// listening returns the services that have names, sorted.
func listening(s *state.State) []service {
	instances := map[[2]string][]*state.Instance{}
	for _, r := range s.Instances.Refs("") {
		if r = hosted(s, r); r.Spec.HasName() {
			key := [2]string{r.System, r.Service}
			instances[key] = append(instances[key], r)
		}
	}
	services := make([]service, 0, len(instances))
	for key, all := range instances {
		services = append(services, service{key[0], key[1], all})
	}
	slices.SortFunc(services, func(a, b service) int { return cmp.Or(cmp.Compare(a.system, b.system), cmp.Compare(a.name, b.name)) })
	return services
}

func (v service) address() netip.Addr { return state.VirtualAddress(state.FullName(v.system, v.name)) }

// addService adds the names, routes and redirects of a service, and of its instances on each node.
func (b *builder) addService(v service) {
	short := []string{v.name}
	for _, r := range v.instances {
		if r.Network != nil {
			short = append(short, r.Network.Aliases...)
		}
	}
	slices.Sort(short[1:])
	whole := Name{Address: v.address(), System: v.system, Service: v.name, Full: state.FullName(v.system, v.name), Short: slices.Compact(short)}
	b.addName(whole, v.instances)
	for _, here := range byNode(v.instances) {
		node := here[0].Node
		label := cmp.Or(b.s.Nodes.At(node).Name, node) + "." + v.name
		full := state.FullName(v.system, label)
		b.addName(Name{Address: b.freeAddress(full), System: v.system, Service: v.name, Node: node, Full: full, Short: []string{label}}, here)
	}
}

// freeAddress returns the virtual address for the name of an instance. It is in no settings, so it can yield in a collision.
func (b *builder) freeAddress(name string) netip.Addr {
	address := state.VirtualAddress(name)
	for b.named[address] {
		name += "+"
		address = state.VirtualAddress(name)
	}
	b.named[address] = true
	return address
}

func (b *builder) addName(name Name, instances []*state.Instance) {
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
		route := b.route(Target{System: name.System, Service: name.Service, Port: port, Node: name.Node}, byPort[port])
		b.table.Routes = append(b.table.Routes, route)
		b.redirect(name.Address, route, byPort[port])
		b.addReadPort(name, route, byPort[port])
	}
	if containers := those(instances, isContainer); len(containers) > 0 {
		b.addAnyPort(name, containers)
	}
	if b.hasContainers {
		b.addPresence(name, instances, b.table.Routes[firstRoute:])
	}
}

// number returns the id of a target's route. New ids count upwards, so that a connection which is under way never meets another target.
func (b *builder) number(target Target) RouteID {
	if route, known := b.previous[target]; known {
		return route.ID
	}
	for {
		if b.table.LastRoute = b.table.LastRoute%MaxRouteID + 1; !b.used[b.table.LastRoute] {
			return b.table.LastRoute
		}
	}
}

// byNode splits instances that are sorted by key, and so by node.
func byNode(instances []*state.Instance) (groups [][]*state.Instance) {
	for first, i := 0, 1; i <= len(instances); i++ {
		if i == len(instances) || instances[i].Node != instances[first].Node {
			groups, first = append(groups, instances[first:i:i]), i
		}
	}
	return groups
}

func those(instances []*state.Instance, keep func(*state.Instance) bool) []*state.Instance {
	return slices.DeleteFunc(slices.Clone(instances), func(r *state.Instance) bool { return !keep(r) })
}
