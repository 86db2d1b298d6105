package routing

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// redirectClaim is one route's bid for a redirect address. During a deployment several routes may want one address; the highest priority wins.
type redirectClaim struct {
	Redirect
	priority  redirectPriority
	contested bool // two routes have equal priority, so neither gets the redirect, which might lead to the wrong service
}

// redirectPriority is the sum of the flags below, and ranks competing redirectClaims.
type redirectPriority int

const (
	priorityWantedInstance redirectPriority = 1 << iota
	priorityRunningInstance
	priorityVirtualPort
)

func (b *routingTableBuilder) claimRedirect(redirect Redirect, host netip.Addr, port int, by redirectPriority) {
	redirect.From = netip.AddrPortFrom(host, uint16(port))
	switch held, taken := b.claims[redirect.From]; {
	case !taken || by > held.priority:
		b.claims[redirect.From] = redirectClaim{Redirect: redirect, priority: by}
	case by == held.priority && held.Route != redirect.Route:
		held.contested = true
		b.claims[redirect.From] = held
	}
}

// addRedirects redirects the ports of a virtual address to a route. For a route to a single node, it also redirects the instances' real address.
func (b *routingTableBuilder) addRedirects(virtual netip.Addr, route Route, instances []*state.Instance) {
	redirect := Redirect{Route: route.ID, Systems: route.Systems, Direct: b.proxyBypassAddress(route, instances), Apart: b.containersDeniedAccess(instances, route.Port)}
	atRealAddress := redirect
	if len(route.Systems) == 0 { // as under Docker, a public port is open at its node's address to every container that can leave its networks
		atRealAddress.Apart = slices.DeleteFunc(slices.Clone(redirect.Apart), func(name string) bool { return !b.isInternal(name) })
	}
	for _, r := range instances {
		var by redirectPriority
		if !r.Obsolete {
			by += priorityWantedInstance
		}
		if r.Phase.Alive() {
			by += priorityRunningInstance
		}
		if !b.sharesPortNumber(r, route.Port) { // a port number shared with another service is left undeclared instead, so that both TCP and UDP reach the container
			b.claimRedirect(redirect, virtual, r.Spec.VirtualPorts()[route.Port], by+priorityVirtualPort)
			b.claimRedirect(redirect, virtual, r.Spec.Ports[route.Port], by)
		}
		if r.Guest != "" && defaultDatabasePort(r) != 0 { // a hosted database's real address belongs to its server, so it is not redirected
			b.claimRedirect(redirect, virtual, defaultDatabasePort(r), by)
			continue
		}
		if route.Node == "" || !b.seesClientAddresses(r) && !r.Closes(route.Port) {
			continue
		}
		for _, host := range b.resolveHost(b.s.AnnouncedHost(r.InstanceSpec)) {
			// Traffic within this machine needs no encryption, and so no redirect. The exception is an access-restricted port of another node on the
			// same machine, which accepts direct connections only from that node's own services.
			stays := host.IsLoopback() || slices.Contains(b.resolveHost(b.s.ListenHost(b.local.Node)), host)
			if !stays || r.Node != b.local.Node && r.Closes(route.Port) {
				b.claimRedirect(atRealAddress, host, r.Spec.Ports[route.Port], by)
			}
		}
	}
}

// sharesPortNumber reports whether another service publishes the same port number as this container, for the other protocol (TCP or UDP).
func (b *routingTableBuilder) sharesPortNumber(r *state.Instance, port string) bool {
	return hasOwnNetwork(r) && r.Spec.Scopes[port] == state.PortFixed && len(b.s.NumberHolders("ports", r.Spec.Ports[port], r.Node)) > 1
}

// canBypassProxy reports whether connections may go straight to a local instance. They may not if the instance is leaving the node, because they
// would wait at its address for a replacement that never starts there.
func (b *routingTableBuilder) canBypassProxy(route Route, instances []*state.Instance) bool {
	if len(route.Upstreams) == 0 || route.Upstreams[0].Node != b.local.Node {
		return false
	}
	here := filterInstances(instances, func(r *state.Instance) bool { return r.Node == b.local.Node })
	holds := len(route.Upstreams) == 1 && !slices.ContainsFunc(here, isReplicated) // a replicated server binds its port itself, so the keeper (process supervisor) cannot queue connections for it
	return route.Node != "" || !allInstancesObsolete(here) && (!route.Upstreams[0].LastResort || holds)
}

// proxyBypassAddress returns the local instance's address if connections may bypass the proxy, and otherwise the zero value.
func (b *routingTableBuilder) proxyBypassAddress(route Route, instances []*state.Instance) netip.AddrPort {
	if !b.canBypassProxy(route, instances) {
		return netip.AddrPort{}
	}
	host, port, _ := net.SplitHostPort(route.Upstreams[0].Address) // splitting cannot fail, because buildRoute made this address
	number, _ := strconv.ParseUint(port, 10, 16)
	if addresses := b.resolveHost(host); len(addresses) == 1 {
		return netip.AddrPortFrom(addresses[0], uint16(number))
	}
	return netip.AddrPort{}
}

func (b *routingTableBuilder) resolveHost(host string) []netip.Addr {
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address.Unmap()}
	}
	return b.local.Hosts[host]
}

// addClosedPorts lists the ports of this node that only certain systems may connect to. It covers local instances, shared ports, and the ports of
// services that have moved away.
func (b *routingTableBuilder) addClosedPorts() {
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
			if r.Spec.Sockets[name] == "" && (r.Node == b.local.Node || b.isPortOpenLocally(r, name)) {
				holders[at] = append(holders[at], r)
			}
		}
	}
	for _, at := range slices.SortedFunc(maps.Keys(holders), func(x, y address) int { return cmp.Or(x.port-y.port, cmp.Compare(x.host, y.host)) }) {
		name := func(r *state.Instance) string { return state.PortName(*r, at.port) }
		if systems := b.systemsAllowedToConnect(holders[at], name); systems != nil {
			b.table.Closed = append(b.table.Closed, ClosedPort{Host: at.host, Port: at.port, Systems: systems, Apart: b.containersDeniedAt(holders[at], name)})
		}
	}
}

// systemsAllowedToConnect returns the systems that may connect to a port of several instances; nil means everybody. It uses the settings of the
// running instances, so that a failed deployment locks out no client, or else those of the instances that are wanted.
func (b *routingTableBuilder) systemsAllowedToConnect(instances []*state.Instance, port func(*state.Instance) string) Systems {
	deciding := filterInstances(instances, func(r *state.Instance) bool { return r.Phase.Alive() })
	if len(deciding) == 0 && !allInstancesObsolete(instances) {
		deciding = filterInstances(instances, func(r *state.Instance) bool { return !r.Obsolete })
	} else if len(deciding) == 0 {
		deciding = instances
	}
	var systems Systems
	for _, r := range deciding {
		if !r.Closes(port(r)) {
			return nil
		}
		systems = slices.Concat(systems, r.Admitted(port(r)), b.systemsSharingNetwork(r.System, r.Service))
	}
	slices.Sort(systems)
	return slices.Compact(systems)
}

// withHostingServerPort gives a database inside a server service that server's port, so that the database gets its own route. The server's route is not
// enough: during a move, the new server runs before the database has arrived.
func withHostingServerPort(s *state.State, r *state.Instance) *state.Instance {
	if r.Guest == "" {
		return r
	}
	seen := *r
	seen.InstanceSpec, _ = plan.Hosted(s, r.InstanceSpec)
	return &seen
}

func defaultDatabasePort(r *state.Instance) int {
	port, _ := strconv.Atoi(types.Of(r.Spec.Type).Port(nil))
	return port
}
