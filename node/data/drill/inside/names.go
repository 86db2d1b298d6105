package inside

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/net/resolver"
)

// setUpDNSNames makes the names and virtual addresses of the drill's services lead to them. A drill has no proxy, so other services' names lead nowhere.
func (c *sandboxDrill) setUpDNSNames(ctx context.Context) error {
	k := c.node.Keeper
	if can, err := k.Redirects(ctx); !can || len(c.Names) == 0 {
		return err
	}
	dnsPort, err := c.serveDNS(ctx)
	if err != nil {
		return err
	}
	table := routing.Table{Names: c.Names}
	for _, name := range c.Names {
		if m, ok := c.serviceListeningFor(name); ok {
			table.Redirects = append(table.Redirects, redirectsTo(m, name.Address, c.redirectTarget(m))...)
			table.Presences = append(table.Presences, routing.Presence{Address: name.Address, Nodes: []string{NodeID}})
		}
	}
	return cmp.Or(hosts.Write(c.Dir, c.Names), k.SetNetwork(ctx, table, 0, dnsPort))
}

func (c *sandboxDrill) serveDNS(ctx context.Context) (port int, err error) {
	system := c.Subject().Spec.System
	tcp, err := new(net.ListenConfig).Listen(ctx, "tcp", hostPort(routing.ResolverAddress(system).String(), 0))
	if err != nil {
		return 0, err
	}
	udp, err := new(net.ListenConfig).ListenPacket(ctx, "udp", tcp.Addr().String())
	if err != nil {
		return 0, err
	}
	r, systemAt := resolver.New(nil), func(netip.Addr) string { return system }
	r.SetNames(c.Names)
	r.OnUnknownHost = func(name string) { c.unknownHost.Store(&name) }
	go func() { _ = r.Serve(tcp, systemAt) }()
	go func() { _ = r.ServePacket(udp, systemAt) }()
	return tcp.Addr().(*net.TCPAddr).Port, nil
}

func (c *sandboxDrill) serviceIndexOf(service string) int {
	return slices.IndexFunc(c.Members, func(m drill.Member) bool { return m.Spec.Service == service })
}

// serviceListeningFor returns the drill's service that accepts the connections for a name. For a database, that is its server.
func (c *sandboxDrill) serviceListeningFor(name routing.Name) (_ drill.Member, ok bool) {
	i := c.serviceIndexOf(name.Service)
	if i >= 0 && types.Of(c.Members[i].Spec.Spec.Type).HasLogin() && c.Members[i].Spec.Guest != "" {
		i = c.serviceIndexOf(c.Members[i].Spec.Guest)
	}
	if i < 0 || name.System != c.Members[i].Spec.System {
		return drill.Member{}, false
	}
	return c.Members[i], true
}

// redirectTarget returns the IPv4 address to which a service's connections are redirected. If the service has no such address, it gets a loopback
// address, from which routeAddresses forwards.
func (c *sandboxDrill) redirectTarget(m drill.Member) netip.Addr {
	if host, _ := netip.ParseAddr(m.Spec.Spec.Host); host.Is4() && !host.IsUnspecified() {
		return host
	}
	i := c.serviceIndexOf(m.Spec.Service)
	return netip.AddrFrom4([4]byte{127, 63, byte(i >> 8), byte(i)})
}

// redirectsTo returns the redirects that lead a service's virtual and real port numbers from one IP address to another.
func redirectsTo(m drill.Member, from, to netip.Addr) []routing.Redirect {
	const anyRoute = 1 // the route number does not matter: only a proxy reads it, and a drill has none
	byNumber := map[int]routing.Redirect{}
	for _, place := range append(slices.Clone(m.Places), drill.Place{Ports: m.Spec.Spec.VirtualPorts()}) {
		for port, number := range place.Ports {
			if own := m.Spec.Spec.Ports[port]; own != 0 && m.Spec.Spec.Sockets[port] == "" {
				byNumber[number] = routing.Redirect{Route: anyRoute, From: netip.AddrPortFrom(from, uint16(number)), Direct: netip.AddrPortFrom(to, uint16(own))}
			}
		}
	}
	if m.Spec.Spec.Launch.Container.HasGateway() {
		byNumber[0] = routing.Redirect{Route: anyRoute, Slot: anyRoute, From: netip.AddrPortFrom(from, 0), Instances: []string{instanceKeyInDrill(m)}}
	}
	return slices.Collect(maps.Values(byNumber))
}
