package routing

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// claim is a redirect with its right to the address, which several routes may want during a deployment.
type claim struct {
	Redirect
	strength  strength
	contested bool // no redirect is better than one to the wrong service
}

// strength is the sum of the reasons for a claim.
type strength int

const (
	isWanted strength = 1 << iota
	isRunning
	isVirtualPort
)

func (b *builder) claim(redirect Redirect, host netip.Addr, port int, by strength) {
	redirect.From = netip.AddrPortFrom(host, uint16(port))
	switch held, taken := b.claims[redirect.From]; {
	case !taken || by > held.strength:
		b.claims[redirect.From] = claim{Redirect: redirect, strength: by}
	case by == held.strength && held.Route != redirect.Route:
		held.contested = true
		b.claims[redirect.From] = held
	}
}

// redirect leads the ports of a virtual address to a route, and for the route of one node also the real address.
func (b *builder) redirect(virtual netip.Addr, route Route, instances []*state.Instance) {
	redirect := Redirect{Route: route.ID, Systems: route.Systems, Direct: b.direct(route, instances), Apart: b.apart(instances, route.Port)}
	for _, r := range instances {
		var by strength
		if !r.Obsolete {
			by += isWanted
		}
		if r.Phase.Alive() {
			by += isRunning
		}
		if !b.sharesNumber(r, route.Port) { // else the name leads to the container as for an undeclared port, with both protocols
			b.claim(redirect, virtual, r.Spec.VirtualPorts()[route.Port], by+isVirtualPort)
			b.claim(redirect, virtual, r.Spec.Ports[route.Port], by)
		}
		if r.Guest != "" && defaultDatabasePort(r) != 0 { // the real address is its server's
			b.claim(redirect, virtual, defaultDatabasePort(r), by)
			continue
		}
		if route.Node == "" || b.s.Version < state.NetworkVersion || !b.seesClientAddresses(r) && !r.Closes(route.Port) {
			continue
		}
		for _, host := range b.addresses(b.s.AnnouncedHost(r.InstanceSpec)) {
			// What stays on this machine needs no encryption. But the keeper of another node there admits only its own services.
			stays := host.IsLoopback() || slices.Contains(b.addresses(b.s.ListenHost(b.local.Node)), host)
			if !stays || r.Node != b.local.Node && r.Closes(route.Port) {
				b.claim(redirect, host, r.Spec.Ports[route.Port], by)
			}
		}
	}
}

// sharesNumber reports whether the address of a container's port leads one protocol to another service.
func (b *builder) sharesNumber(r *state.Instance, port string) bool {
	return hasOwnNetwork(r) && r.Spec.Scopes[port] == state.PortFixed && len(b.s.NumberHolders("ports", r.Spec.Ports[port], r.Node)) > 1
}

// staysHere reports whether connections may go past the proxy. Those for an instance which leaves the node may not: its address
// would hold them for a successor that never comes.
func (b *builder) staysHere(route Route, instances []*state.Instance) bool {
	if len(route.Upstreams) == 0 || route.Upstreams[0].Node != b.local.Node {
		return false
	}
	here := filterInstances(instances, func(r *state.Instance) bool { return r.Node == b.local.Node })
	holds := len(route.Upstreams) == 1 && !slices.ContainsFunc(here, isReplicated) // such a server binds its port itself
	return route.Node != "" || !leave(here) && (!route.Upstreams[0].LastResort || holds)
}

// direct returns the local address for connections that stay here.
func (b *builder) direct(route Route, instances []*state.Instance) netip.AddrPort {
	if !b.staysHere(route, instances) {
		return netip.AddrPort{}
	}
	host, port, _ := net.SplitHostPort(route.Upstreams[0].Address) // route has joined them
	number, _ := strconv.ParseUint(port, 10, 16)
	if addresses := b.addresses(host); len(addresses) == 1 {
		return netip.AddrPortFrom(addresses[0], uint16(number))
	}
	return netip.AddrPort{}
}

func (b *builder) addresses(host string) []netip.Addr {
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address.Unmap()}
	}
	return b.local.Hosts[host]
}

// closePorts lists the closed addresses of this node: those of its instances, the shared ports of all, and its former ports.
func (b *builder) closePorts() {
	type address struct {
		host string
		port int
	}
	holders := map[address][]*state.Instance{}
	for _, r := range b.s.Instances.Refs("") {
		for name, port := range r.Spec.Ports {
			at := address{r.Spec.Host, port}
			if r.Node != b.local.Node {
				at.host = b.s.ListenHost(b.local.Node)
			}
			if r.Spec.Sockets[name] == "" && (r.Node == b.local.Node || b.answersHere(r, name)) {
				holders[at] = append(holders[at], r)
			}
		}
	}
	for _, at := range slices.SortedFunc(maps.Keys(holders), func(x, y address) int { return cmp.Or(x.port-y.port, cmp.Compare(x.host, y.host)) }) {
		if systems := b.admitted(holders[at], func(r *state.Instance) string { return state.PortName(*r, at.port) }); systems != nil {
			b.table.Closed = append(b.table.Closed, ClosedPort{Host: at.host, Port: at.port, Systems: systems, Apart: b.apartFromServer(holders[at])})
		}
	}
}

// admitted returns who may connect to a port that several instances have. Those that run decide, so a deployment which fails
// shuts out no client. While none runs, the wanted ones do.
func (b *builder) admitted(instances []*state.Instance, port func(*state.Instance) string) Systems {
	deciding := filterInstances(instances, func(r *state.Instance) bool { return r.Phase.Alive() })
	if len(deciding) == 0 && !leave(instances) {
		deciding = filterInstances(instances, func(r *state.Instance) bool { return !r.Obsolete })
	} else if len(deciding) == 0 {
		deciding = instances
	}
	var systems Systems
	for _, r := range deciding {
		if !r.Closes(port(r)) {
			return nil
		}
		systems = slices.Concat(systems, r.Admitted(port(r)), b.neighbours(r.System, r.Service))
	}
	slices.Sort(systems)
	return slices.Compact(systems)
}
