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
	maxNetworkNames  = 64  // most entries in one list of aliases or of allowed systems
	maxDNSNameLength = 253 // the limit of RFC 1035
)

// trackNetworkAttribute returns a, and records it if it is the model's first networking attribute.
func (p *parser) trackNetworkAttribute(a *attribute) *attribute {
	if a != nil && p.model.NetworkAttribute.Name == "" {
		p.model.NetworkAttribute = Named{a.name, a.nameAt}
	}
	return a
}

func (p *parser) readExposeValue(a *attribute) string {
	return p.read.oneOf(p.trackNetworkAttribute(a), []string{ExposeCluster, ExposePublic}, "", "expose cannot be %q")
}

// readDefaultExpose reads the top-level expose attribute, which at most one of the model's files may set.
func (p *parser) readDefaultExpose(given []*attribute) {
	for i, a := range given {
		if i > 0 {
			p.rep.fail(a.nameAt, "Remove one of the two settings: expose at the top level applies to all files of the model.", "the model sets expose twice")
		}
		a.expr = p.read.named(a.expr)
		p.model.Expose = p.readExposeValue(a)
	}
}

// readPortExposure reads the attributes expose and allow, which say who may connect to a port.
func (p *parser) readPortExposure(d *serviceDecl, port *Port, c content) {
	expose, allow := c.has("expose"), c.has("allow")
	if port.Expose = p.model.Expose; expose != nil {
		port.Expose = p.readExposeValue(expose)
	}
	if port.Expose == "" && d.Replicates() {
		port.Expose = ExposeCluster
	}
	systems := p.readAllowedSystems(allow)
	switch {
	case port.Protocol == ProtocolUnix:
		if expose != nil || allow != nil {
			p.rep.fail(port.Range, "Remove expose and allow.", "port %q is a Unix socket, which can be reached only on its own node", port.Name)
		}
	case port.Expose == ExposeCluster:
		n := d.ensureNetworkSettings()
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

func (d *serviceDecl) ensureNetworkSettings() *state.Network {
	if d.Network == nil {
		d.Network = &state.Network{}
	}
	return d.Network
}

func (p *parser) readNetworkNames(a *attribute) []located {
	names := p.read.stringsOf(p.trackNetworkAttribute(a), nil)
	if len(names) > maxNetworkNames {
		p.rep.fail(a.nameAt, "Remove some of the names.", "%s has %d names; the limit is %d", a.name, len(names), maxNetworkNames)
		return nil
	}
	return names
}

func (p *parser) readAllowedSystems(a *attribute) (systems []string) {
	for _, name := range p.readNetworkNames(a) {
		if !state.ValidSystem(name.text) {
			p.rep.fail(name.at, `List the names of other systems in this cluster, not IP addresses: allow = ["monitoring"].`, "%.80q cannot be the name of a system", name.text)
		}
		systems = append(systems, name.text)
	}
	slices.Sort(systems)
	return slices.Compact(systems)
}

// assignAliasesAndNetworks gives each service its DNS aliases and networks, and checks that each name in the system refers to only one service.
func (p *parser) assignAliasesAndNetworks() {
	owners := map[string]string{}
	for _, s := range p.model.Services {
		d := p.services[s.Name]
		p.joinNetworks(d)
		p.checkSubnets(d)
		for _, alias := range d.aliases {
			if alias.text = strings.ToLower(alias.text); alias.text == d.Name || owners[alias.text] == d.Name {
				continue
			}
			if why, hint := p.explainInvalidAlias(d, alias.text, owners[alias.text]); why != "" {
				p.rep.fail(alias.at, hint, "%.80q cannot be an alias of service %q: %s", alias.text, d.Name, why)
				continue
			}
			owners[alias.text] = d.Name
			n := d.ensureNetworkSettings()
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
		p.addNetwork(&d.ensureNetworkSettings().Networks, name)
	}
}

func (p *parser) addNetwork(sorted *[]string, name located) {
	if len(name.text) > maxDNSNameLength || !isDottedName(name.text) {
		p.rep.fail(name.at, "Use letters, digits, dots, hyphens and underscores.", "%.80q cannot be the name of a network", name.text)
	}
	if at, known := slices.BinarySearch(*sorted, name.text); !known {
		*sorted = slices.Insert(*sorted, at, name.text)
	}
}

// requireContainer returns a, and reports an error unless d is a container. Only a container's network gateway can enforce such an attribute.
func (p *parser) requireContainer(d *serviceDecl, a *attribute) *attribute {
	if a != nil && !d.isContainer {
		p.rep.fail(a.nameAt, `Add isolation = "container" to the service.`, "%s is only for containers", a.name)
	}
	return a
}

// readExternalAccess reads shared_networks and internal, which control what a container can reach outside its system.
func (p *parser) readExternalAccess(d *serviceDecl, c content) {
	for _, name := range p.readNetworkNames(p.requireContainer(d, c.has("shared_networks"))) {
		p.addNetwork(&d.ensureNetworkSettings().Shared, name)
	}
	if p.read.boolOf(p.requireContainer(d, c.has("internal")), false) {
		d.ensureNetworkSettings().Internal = true
	}
}

func (p *parser) readPortPublication(d *serviceDecl, port *Port, a *attribute) {
	if p.requireContainer(d, a) == nil {
		return
	}
	var items []string
	for _, x := range p.readNetworkNames(a) {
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
	n := d.ensureNetworkSettings()
	if slices.Sort(items); n.Publish == nil {
		n.Publish = map[string]state.Publication{}
	}
	n.Publish[port.Name] = state.Publication(strings.Join(slices.Compact(items), " "))
}

// readExtraHost turns NAME=ADDRESS into a line of /etc/hosts. Like Docker, it also accepts a colon as the separator, and brackets around the address.
func (r *reader) readExtraHost(x located) string {
	name, address, ok := strings.Cut(x.text, "=")
	if !ok {
		name, address, _ = strings.Cut(x.text, ":")
	}
	address = strings.Trim(address, "[]")
	if ip, err := netip.ParseAddr(address); err != nil && address != state.HostGateway || ip.Zone() != "" || len(name) > maxDNSNameLength || !isDottedName(name) {
		r.rep.fail(x.at, `Write a name and an IP address, as in "legacy=10.0.0.7", or "NAME=host-gateway".`, "%.80q cannot be an extra host", x.text)
	}
	return address + " " + name
}

// explainInvalidAlias returns why a service cannot have an alias, or "" if it can. owner is the service that already has the alias, if any.
func (p *parser) explainInvalidAlias(d *serviceDecl, alias, owner string) (why, hint string) {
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

// isHostName reports whether name is a valid DNS name. It allows underscores, because names in Compose files contain them.
func isHostName(name string) bool {
	isBad := func(label string) bool { return !state.ValidName(strings.ReplaceAll(label, "_", "-")) }
	return len(name) <= maxDNSNameLength && strings.Trim(name, "0123456789.") != "" && !slices.ContainsFunc(strings.Split(name, "."), isBad)
}

// Listens reports whether the service has a network port, not just Unix sockets. A container other than a job always counts, since it need not
// declare ports.
func (s *Service) Listens() bool {
	return s.IsContainer() && s.Type != types.Job || slices.ContainsFunc(s.Ports, func(p *Port) bool { return p.Protocol != ProtocolUnix })
}

// HasClosedPort reports whether one of the service's ports has expose = "cluster".
func (s *Service) HasClosedPort() bool { return s.Network != nil && len(s.Network.Closed) > 0 }
