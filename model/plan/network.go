package plan

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// checkVirtualAddresses rejects two services whose names hash to the same virtual address. Models of earlier releases do not rely on virtual
// addresses, and only get a warning.
func (c *composer) checkVirtualAddresses() {
	if c.in.Adapt {
		return
	}
	type holder struct {
		name   string
		relies bool
	}
	holders := map[netip.Addr]holder{}
	for _, r := range c.in.State.Instances.Refs("") {
		if r.System == c.in.System {
			continue
		}
		if seen, _ := Hosted(c.in.State, r.InstanceSpec); seen.Spec.HasName() {
			name := state.FullName(r.System, r.Service)
			holders[state.VirtualAddress(name)] = holder{name, seen.Network != nil || seen.Spec.Launch.Container.Enabled}
		}
	}
	for _, s := range c.services {
		l := listeningService(c.named, s)
		if !l.Listens() {
			continue
		}
		own := holder{state.FullName(c.in.System, s.Name), s.Network != nil || l.Network != nil || l.IsContainer()}
		address := state.VirtualAddress(own.name)
		switch other, taken := holders[address]; {
		case !taken:
			holders[address] = own
		case own.relies || other.relies:
			c.fail(s.Range, fmt.Sprintf("%s and %s would have the same virtual address, %s", own.name, other.name, address),
				"Rename one of the two services, because the address is a hash of the name. You can keep the old name in aliases.")
		default:
			c.warn("%s and %s have the same virtual address; rename one of the two services before other services connect to them by name", own.name, other.name)
		}
	}
}

// dependenciesReadByAddress yields the alias and the service for each dependency whose address the expressions of s read.
func dependenciesReadByAddress(named map[string]*config.Service, s *config.Service) iter.Seq2[string, *config.Service] {
	return func(yield func(string, *config.Service) bool) {
		for _, links := range []map[string]string{s.DependsOn, s.ConnectsTo} {
			for _, alias := range state.SortedKeys(links) {
				if t := named[links[alias]]; t != nil && s.ReadsAddress(alias) && !yield(alias, t) {
					return
				}
			}
		}
	}
}

// hasOnlyClosedPorts reports whether all network ports of t admit only the cluster's services. If not, its clients may well be using a public port.
func hasOnlyClosedPorts(named map[string]*config.Service, t *config.Service) bool {
	l := listeningService(named, t)
	return l.HasClosedPort() && l.Type != types.SystemdUnit && !slices.ContainsFunc(l.Ports, func(p *config.Port) bool {
		return p.Expose != config.ExposeCluster && p.Protocol != config.ProtocolUnix
	})
}

// closedPortDependencies returns the dependencies with cluster-only ports of a service that runs no program of its own. Its connections are not
// redirected, so it must be on their node.
func closedPortDependencies(named map[string]*config.Service, s *config.Service) (uses []localUse) {
	if types.Runs(s.Type) {
		return nil
	}
	for alias, t := range dependenciesReadByAddress(named, s) {
		if s.DependsOn[alias] != "" && t.Name != s.Container && hasOnlyClosedPorts(named, t) {
			uses = append(uses, localUse{service: s, target: t, alias: alias, closed: true, at: s.Range})
		}
	}
	return uses
}

// checkClosedPortAccess rejects an instance of s on a node if it uses the address of a cluster-only port that would refuse its connections.
func (c *composer) checkClosedPortAccess(s *config.Service, node string) {
	if c.in.Model.NetworkAttribute.Name == "" || types.Runs(s.Type) && c.supportsVirtualAddresses(node) {
		return
	}
	for alias, t := range dependenciesReadByAddress(c.named, s) {
		nodes := c.usedNodes(s, node, alias, t.Name)
		i := slices.IndexFunc(nodes, func(id string) bool { return c.firewallRejectsNode(id, node) })
		if i < 0 || !hasOnlyClosedPorts(c.named, t) {
			continue
		}
		why := "the client's node cannot redirect connections, because that requires an agent with root and BPF"
		if !types.Runs(s.Type) {
			why = fmt.Sprintf("the connections of a service of type %s are not redirected", s.Type)
		}
		summary := fmt.Sprintf("%s on %s cannot reach the closed port of %s on %s: %s", s.Name, c.in.State.NodeName(node), t.Name, c.in.State.NodeName(nodes[i]), why)
		if c.in.Adapt {
			c.warnOnce("%s", summary)
		} else {
			c.fail(s.Range, summary, "Pin both services to the same node, or "+c.inLanguage("publish the port under ports.", `set expose = "public" on the port.`))
		}
	}
}

func (c *composer) firewallRejectsNode(id, from string) bool {
	n := c.in.State.Nodes.At(id)
	host, _ := netip.ParseAddr(n.Host) // a host name does not count as a loopback address
	return n.Redirects() && n.Host != c.in.State.Nodes.At(from).Host && !host.IsLoopback()
}

func (c *composer) warnOnce(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(c.warnings, text) {
		c.warnings = append(c.warnings, text)
	}
}

// listenHostOf returns self.host, the address on which a service listens on a node. Earlier releases always used the node's announced address, which
// behind NAT worked only for services without ports. These keep that address, so that an upgrade does not restart them.
func (c *composer) listenHostOf(service, node string) string {
	announced := c.in.State.Nodes.At(node).Host
	hasIt := func(r *state.Instance) bool { return r.Spec.Host == announced }
	if len(c.named[service].Ports) == 0 && slices.ContainsFunc(c.existing[serviceOn{service, node}], hasIt) {
		return announced
	}
	return c.in.State.ListenHost(node)
}

// dependencyHost returns the address at which user reaches target. A machine behind NAT often cannot reach its own announced address. A service's
// list of its own instances is the same on every node, and agrees with self.address.
func (c *composer) dependencyHost(user, target serviceOn) string {
	switch {
	case user.node != target.node || user == target:
		return c.in.State.Nodes.At(target.node).Host
	case len(c.named[target.service].Ports) == 0:
		return c.listenHostOf(user.service, user.node)
	}
	return c.in.State.ListenHost(target.node)
}
