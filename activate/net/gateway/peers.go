package gateway

import (
	"cmp"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// peers knows the containers of the cluster, and keeps the switch's routes between those of this node up to date.
type peers struct {
	directory atomic.Pointer[routing.Directory]

	mu        sync.Mutex       // guards the fields below; taken before Set.mu and the lock of the Rules
	names     []routing.Name   // from which directory was made
	hub       *containerSwitch // nil until the first container needs it
	connected map[*Gateway]struct{}
}

// SetNames tells the gateways the containers of the cluster. Call it after each change of the Rules, from which the switch's routes follow.
func (s *Set) SetNames(names []routing.Name) error {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	s.peers.names = names
	s.peers.directory.Store(new(routing.NewDirectory(names)))
	return s.updateRoutes()
}

// Endpoint returns the container as its peers see it. It has no networks until a table has listed the container.
func (g *Gateway) Endpoint() routing.Endpoint { return *g.ownName().Container }

// ownName returns the container's entry in the table. That is remembered, because a container still talks to its peers while it stops.
func (g *Gateway) ownName() routing.Name {
	d := g.set.peers.directory.Load()
	n, ok := d.ByInstance(g.Instance)
	if !ok {
		n, ok = d.ByAddress(g.Addresses.Cluster) // a restore drill has other instance keys
	}
	if ok && state.FullName(n.System, n.Service) == g.Name && len(n.Container.Networks) > 0 {
		if g.Addresses.Cluster.IsValid() {
			n.Container = &routing.Endpoint{Addresses: g.Addresses, Networks: n.Container.Networks, OneOff: n.Container.OneOff}
		}
		g.listedAs.Store(&n)
	}
	return *cmp.Or(g.listedAs.Load(), &routing.Name{Container: &routing.Endpoint{Addresses: g.Addresses}})
}

// connectToSwitch connects a container and its gateway through the switch. It fails if the kernel lacks a feature.
func (s *Set) connectToSwitch(container, gateway *os.File) (switchPort, error) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	if s.peers.hub == nil {
		namespace, err := newNamespace()
		if err != nil {
			return 0, err
		}
		if s.peers.hub, err = openSwitch(namespace, firstSwitchPort); err != nil {
			return 0, err
		}
	}
	return s.peers.hub.connect(container, gateway)
}

// addRoutes lets the switch lead to and from a container.
func (s *Set) addRoutes(g *Gateway) error {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	if g.port == 0 || s.peers.hub == nil {
		return nil
	}
	s.peers.connected[g] = struct{}{}
	return s.updateRoutes()
}

// removeRoutes undoes addRoutes.
func (s *Set) removeRoutes(g *Gateway) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	if _, ok := s.peers.connected[g]; !ok {
		return
	}
	delete(s.peers.connected, g)
	for number := range g.declared {
		s.peers.hub.forgetPort(g.port, number)
	}
	_ = s.updateRoutes() // a route to a container that has ended finds no socket, and the next table tries again
}

// Declare says whether the address of a declared port leads to this container. Only then does the switch give it new connections at that port.
func (g *Gateway) Declare(number uint16, leads bool) {
	p := &g.set.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.connected[g]; ok {
		g.declared[number] = struct{}{}
		p.hub.declarePort(g.port, number, leads)
	}
}

// LastCall returns how long ago the switch last led another container to a declared port.
func (g *Gateway) LastCall(number uint16) (ago time.Duration, ok bool) {
	p := &g.set.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.connected[g]; !ok {
		return 0, false
	}
	return p.hub.lastCall(g.port, number)
}

// hasListened reports whether the switch has led a connection to a port of a virtual address.
func (p *peers) hasListened(at netip.AddrPort) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hub != nil && p.hub.hasListened(at)
}

// updateRoutes gives the switch a route for each pair of containers that share a network. The caller must hold s.peers.mu.
func (s *Set) updateRoutes() error {
	if s.peers.hub == nil {
		return nil
	}
	var all []switchMember
	for _, g := range slices.SortedFunc(maps.Keys(s.peers.connected), func(a, b *Gateway) int { return cmp.Compare(a.port, b.port) }) {
		name := g.ownName()
		all = append(all, switchMember{g.Owner, g.port, *name.Container, name.Address, state.VirtualAddress(g.Name)})
	}
	return s.peers.hub.setRoutes(routesBetween(all, s.rules))
}

// switchMember is a container on the switch.
type switchMember struct {
	Owner
	port     switchPort
	endpoint routing.Endpoint
	// The virtual addresses whose rules apply to connections to the container's own addresses, and to its service.
	own, service netip.Addr
}

// routesBetween returns the routes of the switch. A new connection passes it only where the gateway's rules would lead to the same container.
func routesBetween(members []switchMember, rules Rules) map[switchPath]switchRoute {
	receivers, virtual := map[switchPath][]receiver{}, map[switchPath]netip.Addr{}
	add := func(sender switchPort, sent routing.AddressPair, to switchPort, received routing.AddressPair, ranks [2]rank) switchPath {
		path := switchPath{sender, sent.From.As4(), sent.To.As4()}
		receivers[path] = append(receivers[path],
			receiver{Port: to, From: received.From.As4(), To: received.To.As4(), Rank: ranks[0], DeclaredRank: ranks[1], Translates: sent != received})
		return path
	}
	for _, client := range members {
		for _, server := range members {
			paths := client.endpoint.PathsTo(server.endpoint)
			if len(paths) == 0 || client.Addresses.Cluster == server.Addresses.Cluster {
				continue
			}
			ranks := client.ranksOf(server, server.own, rules)
			for _, path := range paths {
				virtual[add(client.port, path, server.port, path, ranks)] = server.own
			}
			if !server.endpoint.OneOff && client.Name != server.Name {
				asked := routing.AddressPair{From: routing.OwnAddresses(client.Addresses)[0], To: server.service}
				virtual[add(client.port, asked, server.port, paths[0], client.ranksOf(server, server.service, rules))] = server.service
				add(server.port, reversed(paths[0]), client.port, reversed(asked), [2]rank{rankRunning, rankRunning})
			}
		}
	}
	routes := make(map[switchPath]switchRoute, len(receivers))
	for path, all := range receivers {
		routes[path] = routeTo(path, virtual[path], all)
	}
	return routes
}

func reversed(p routing.AddressPair) routing.AddressPair {
	return routing.AddressPair{From: p.To, To: p.From}
}

// ranksOf returns the Rank and the DeclaredRank that a server has for the client m, by the rules for a virtual address.
func (m switchMember) ranksOf(server switchMember, virtual netip.Addr, rules Rules) [2]rank {
	switch way, allowed := rules.Route(m.System, m.Name, netip.AddrPortFrom(virtual, 0)); {
	case server.endpoint.OneOff, allowed && slices.Contains(way.Instances, server.Instance):
		return [2]rank{rankPreferred, rankPreferred}
	case allowed && len(way.Instances) > 0: // the service is served on this node, and the address of a declared port knows better by which instance
		return [2]rank{rankRunning, rankPreferred}
	}
	return [2]rank{rankRunning, rankRunning}
}

// routeTo lists the oldest receivers first, so that one with open connections never drops out. If there are too many, the gateway spreads new connections.
func routeTo(path switchPath, virtual netip.Addr, all []receiver) switchRoute {
	translations := func(r receiver) int {
		if r.Translates {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b receiver) int { return cmp.Or(cmp.Compare(a.Port, b.Port), translations(a)-translations(b)) })
	route := switchRoute{Spread: 1, Virtual: virtual.As4(), Gateway: receiver{Port: path.Sender.ofGateway(), From: path.From, To: path.To}}
	route.Count = uint32(copy(route.Receivers[:], all))
	if all[0].To != path.To {
		route.Spread = route.Count
	}
	if len(all) > maxReceivers {
		return route.withoutPreferring(switchRoute{})
	}
	return route
}

// destinationOf returns the address whose rules apply when the container asks for another: the virtual address that stands for a container's own
// address, or the machine's for the gateway of a subnet. ok is false for a container in another network, and for an unused address of a subnet.
func (g *Gateway) destinationOf(asked netip.Addr) (_ netip.Addr, ok bool) {
	self := g.Endpoint()
	name, isShared := g.set.peers.directory.Load().At(self, asked)
	if name.Container != nil {
		return name.Address, isShared
	}
	for _, subnet := range self.Addresses.Subnets {
		if subnet.Prefix.Contains(asked) && asked != routing.GatewayAddress {
			return machineAddress(g.Host), asked == subnet.Gateway
		}
	}
	return asked, true
}

// pathsFrom returns the source address that the container sees for a client, with each of the container's addresses at which a server may listen.
func (g *Gateway) pathsFrom(client netip.Addr) (paths []routing.AddressPair) {
	client, own := client.Unmap(), routing.OwnAddresses(g.Addresses)
	if name, ok := g.set.peers.directory.Load().ByAddress(client); ok && g.Addresses.Cluster.IsValid() {
		if shared := name.Container.PathsTo(g.Endpoint()); len(shared) > 0 {
			client, own = shared[0].From, append([]netip.Addr{shared[0].To}, slices.DeleteFunc(own, func(a netip.Addr) bool { return a == shared[0].To })...)
		}
	}
	if !client.Is4() || !client.IsGlobalUnicast() || gatewaySubnet.Contains(client) || slices.Contains(own, client) { // the container could not reply
		client = routing.GatewayAddress
	}
	for _, to := range own {
		paths = append(paths, routing.AddressPair{From: client, To: to})
	}
	return paths
}
