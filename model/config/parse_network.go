package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Values of the attribute expose.
const (
	ExposeCluster = "cluster"
	ExposePublic  = "public"
)

const (
	maxNetworkNames = 64  // in one list of aliases or of allowed systems
	maxHostName     = 253 // RFC 1035
)

// networkAttribute notes where the model first has an attribute that older releases cannot parse.
func (p *parser) networkAttribute(a *attribute) *attribute {
	if a != nil && p.model.NetworkAttribute.Name == "" {
		p.model.NetworkAttribute = Named{a.name, a.nameAt}
	}
	return a
}

func (p *parser) exposeOf(a *attribute) string {
	return p.read.oneOf(p.networkAttribute(a), []string{ExposeCluster, ExposePublic}, "", "expose cannot be %q")
}

// defaultExpose reads expose at the top of a model, which one of the files may give.
func (p *parser) defaultExpose(given []*attribute) {
	for i, a := range given {
		if i > 0 {
			p.rep.fail(a.nameAt, "Remove one of the two settings: expose at the top level applies to all files of the model.", "the model sets expose twice")
		}
		a.expr = p.read.named(a.expr)
		p.model.Expose = p.exposeOf(a)
	}
}

// exposure reads who may connect to a port.
func (p *parser) exposure(d *serviceDecl, port *Port, c content) {
	expose, allow := c.has("expose"), c.has("allow")
	if port.Expose = p.model.Expose; expose != nil {
		port.Expose = p.exposeOf(expose)
	}
	if port.Expose == "" && d.Replicates() {
		port.Expose = ExposeCluster
	}
	systems := p.allowedSystems(allow)
	switch {
	case port.Protocol == ProtocolUnix:
		if expose != nil || allow != nil {
			p.rep.fail(port.Range, "Remove expose and allow.", "port %q is a Unix socket, which can be reached only on its own node", port.Name)
		}
	case port.Expose == ExposeCluster:
		n := d.network()
		at, _ := slices.BinarySearch(n.Closed, port.Name)
		n.Closed = slices.Insert(n.Closed, at, port.Name)
		if len(systems) > 0 {
			if n.Allow == nil {
				n.Allow = map[string][]string{}
			}
			n.Allow[port.Name] = systems
		}
	case len(systems) > 0:
		p.rep.fail(allow.nameAt, `Write expose = "cluster", or remove allow.`, "port %q is public, so everybody can connect and allow would have no effect", port.Name)
	}
}

func (d *serviceDecl) network() *state.Network {
	if d.Network == nil {
		d.Network = &state.Network{}
	}
	return d.Network
}

func (p *parser) networkNames(a *attribute) []located {
	names := p.read.stringsOf(p.networkAttribute(a), nil)
	if len(names) > maxNetworkNames {
		p.rep.fail(a.nameAt, "Remove some of the names.", "%s has %d names; the limit is %d", a.name, len(names), maxNetworkNames)
		return nil
	}
	return names
}

func (p *parser) allowedSystems(a *attribute) (systems []string) {
	for _, name := range p.networkNames(a) {
		if !state.ValidSystem(name.text) {
			p.rep.fail(name.at, `List the names of other systems in this cluster, not IP addresses: allow = ["monitoring"].`, "%.80q cannot be the name of a system", name.text)
		}
		systems = append(systems, name.text)
	}
	slices.Sort(systems)
	return slices.Compact(systems)
}

// checkAliases gives the services their aliases and networks. In a system, each name leads to one service.
func (p *parser) checkAliases() {
	owners := map[string]string{}
	for _, s := range p.model.Services {
		d := p.services[s.Name]
		p.joinNetworks(d)
		for _, alias := range d.aliases {
			if alias.text = strings.ToLower(alias.text); alias.text == d.Name || owners[alias.text] == d.Name {
				continue
			}
			if why, hint := p.badAlias(d, alias.text, owners[alias.text]); why != "" {
				p.rep.fail(alias.at, hint, "%.80q cannot be an alias of service %q: %s", alias.text, d.Name, why)
				continue
			}
			owners[alias.text] = d.Name
			n := d.network()
			n.Aliases = append(n.Aliases, alias.text)
			slices.Sort(n.Aliases)
		}
	}
}

func (p *parser) joinNetworks(d *serviceDecl) {
	for _, name := range d.networks {
		if !d.isContainer {
			p.rep.fail(name.at, `Add isolation = "container" to the service.`, "the attribute networks is only for containers")
			return
		}
		p.addNetwork(&d.network().Networks, name)
	}
}

func (p *parser) addNetwork(sorted *[]string, name located) {
	if len(name.text) > maxHostName || !isDottedName(name.text) {
		p.rep.fail(name.at, "Use letters, digits, dots, hyphens and underscores.", "%.80q cannot be the name of a network", name.text)
	}
	if at, known := slices.BinarySearch(*sorted, name.text); !known {
		*sorted = slices.Insert(*sorted, at, name.text)
	}
}

// ofGateway returns an attribute that only the gateway of a container can carry out.
func (p *parser) ofGateway(d *serviceDecl, a *attribute) *attribute {
	if a != nil && !d.isContainer {
		p.rep.fail(a.nameAt, `Add isolation = "container" to the service.`, "%s is only for containers", a.name)
	}
	return p.nodePathsAttribute(a)
}

// reach reads what a container reaches beyond its system.
func (p *parser) reach(d *serviceDecl, c content) {
	for _, name := range p.networkNames(p.ofGateway(d, c.has("shared_networks"))) {
		p.addNetwork(&d.network().Shared, name)
	}
	if p.read.boolOf(p.ofGateway(d, c.has("internal")), false) {
		d.network().Internal = true
	}
}

// publication reads the protocols and addresses of a port.
func (p *parser) publication(d *serviceDecl, port *Port, a *attribute) {
	if p.ofGateway(d, a) == nil {
		return
	}
	var items []string
	for _, x := range p.networkNames(a) {
		switch e, ok := state.ParseEndpoint(x.text); {
		case !ok:
			p.rep.fail(x.at, `Write "tcp", "udp", or a protocol together with an address of the node: "192.0.2.1/udp".`, "a port cannot be published at %.80q", x.text)
		case port.Expose == ExposeCluster && !e.Address.IsLoopback():
			p.rep.fail(x.at, `Write expose = "public", or remove publish.`, `port %q is closed by expose = "cluster", so it cannot be published`, port.Name)
		}
		items = append(items, x.text)
	}
	switch {
	case len(items) == 0:
		p.rep.fail(a.nameAt, `To close the port to outside clients, write expose = "cluster" instead.`, "the attribute publish lists no protocol")
	case port.Assign == state.PortShared:
		p.rep.fail(a.nameAt, "Remove publish, or set assign to a port number.", "port %q is shared, so all nodes accept connections for it, and it cannot have publish", port.Name)
	}
	n := d.network()
	if slices.Sort(items); n.Publish == nil {
		n.Publish = map[string]state.Publication{}
	}
	n.Publish[port.Name] = state.Publication(strings.Join(slices.Compact(items), " "))
}

// extraHost turns NAME=ADDRESS into a line of a hosts file. Docker also takes a colon, and brackets.
func (r *reader) extraHost(x located) string {
	name, address, ok := strings.Cut(x.text, "=")
	if !ok {
		name, address, _ = strings.Cut(x.text, ":")
	}
	address = strings.Trim(address, "[]")
	if ip, err := netip.ParseAddr(address); err != nil && address != state.HostGateway || ip.Zone() != "" || len(name) > maxHostName || !isDottedName(name) {
		r.rep.fail(x.at, `Write a name and an IP address, as in "legacy=10.0.0.7", or "NAME=host-gateway".`, "%.80q cannot be an extra host", x.text)
	}
	return address + " " + name
}

// badAlias returns why a service cannot have an alias; "" if it can. owner is the service that has it already.
func (p *parser) badAlias(d *serviceDecl, alias, owner string) (why, hint string) {
	const another = "Choose another name for the alias, or remove the alias."
	_, parent, _ := strings.Cut(alias, ".")
	switch {
	case !isHostName(alias):
		return "the alias is not a valid host name", "Use a to z and 0 to 9. Hyphens, underscores and dots are allowed, but not at the beginning or end."
	case alias == "localhost" || strings.HasSuffix(parent, "."+state.Domain):
		return "the name is reserved", another
	case p.services[alias] != nil:
		return "a service already has that name", another
	case p.services[parent] != nil:
		return fmt.Sprintf("names of this form belong to the instances of %q", parent), another
	case owner != "":
		return fmt.Sprintf("the name is an alias of %q already", owner), another
	case !d.Listens() && !d.isContainer && d.Container == "":
		return "the service has no port", `Add port "main" {}, or remove aliases.`
	}
	return "", ""
}

// isHostName allows underscores, which the names in Compose files have.
func isHostName(name string) bool {
	isBad := func(label string) bool { return !state.ValidName(strings.ReplaceAll(label, "_", "-")) }
	return len(name) <= maxHostName && strings.Trim(name, "0123456789.") != "" && !slices.ContainsFunc(strings.Split(name, "."), isBad)
}

// Listens reports whether the service has a port that is no Unix socket. A container need not declare its ports.
func (s *Service) Listens() bool {
	return s.IsContainer() && s.Type != types.Job || slices.ContainsFunc(s.Ports, func(p *Port) bool { return p.Protocol != ProtocolUnix })
}

// HasClosedPort reports whether one of the service's ports has expose = "cluster".
func (s *Service) HasClosedPort() bool { return s.Network != nil && len(s.Network.Closed) > 0 }
