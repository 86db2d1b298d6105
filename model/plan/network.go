package plan

import (
	"cmp"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// checkNetworkVersion refuses a model that an older member could not compose again as the leader.
func (c *composer) checkNetworkVersion() {
	if a := c.in.Model.NodePathsAttribute; a.Name != "" && c.in.State.Version < state.NodePathsVersion {
		c.fail(a.Range, fmt.Sprintf("the model uses %s, which not all nodes support yet", a.Name), upgradeHint)
		return
	}
	if a := c.in.Model.SidecarAttribute; a.Name != "" && c.in.State.Version < state.SidecarVersion {
		c.fail(a.Range, fmt.Sprintf("the model uses %s, which not all nodes support yet", a.Name), upgradeHint)
		return
	}
	if a := c.in.Model.NetworkAttribute; a.Name != "" && !c.in.Adapt && c.in.State.Version < state.NetworkVersion {
		c.fail(a.Range, fmt.Sprintf("the model uses %s, which not all nodes support yet", a.Name), upgradeHint)
	}
}

// checkVirtualAddresses looks for two services whose names have the same hash. Models of earlier releases do not rely on
// virtual addresses, and get only a warning.
func (c *composer) checkVirtualAddresses() {
	if c.in.Adapt || c.in.State.Version < state.NetworkVersion {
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
		l := listener(c.named, s)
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

// addressed yields the services whose address is in the values of s, with their aliases.
func addressed(named map[string]*config.Service, s *config.Service) iter.Seq2[string, *config.Service] {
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

// isShut reports whether all network ports of t are closed. Otherwise its users may well mean a public one.
func isShut(named map[string]*config.Service, t *config.Service) bool {
	l := listener(named, t)
	return l.HasClosedPort() && l.Type != types.SystemdUnit && !slices.ContainsFunc(l.Ports, func(p *config.Port) bool {
		return p.Expose != config.ExposeCluster && p.Protocol != config.ProtocolUnix
	})
}

// closedUses returns the closed dependencies of a service without a program of its own. Nothing redirects its connections,
// so it must be on their node.
func closedUses(named map[string]*config.Service, s *config.Service) (uses []localUse) {
	if types.Runs(s.Type) {
		return nil
	}
	for alias, t := range addressed(named, s) {
		if s.DependsOn[alias] != "" && t.Name != s.Container && isShut(named, t) {
			uses = append(uses, localUse{service: s, target: t, alias: alias, closed: true, at: s.Range})
		}
	}
	return uses
}

// checkReach refuses an instance of s on a node if it has the address of a closed port that would not admit it.
func (c *composer) checkReach(s *config.Service, node string) {
	if c.in.Model.NetworkAttribute.Name == "" || types.Runs(s.Type) && c.redirects(node) {
		return
	}
	for alias, t := range addressed(c.named, s) {
		nodes := c.usedNodes(s, node, alias, t.Name)
		i := slices.IndexFunc(nodes, func(id string) bool { return c.shutsOut(id, node) })
		if i < 0 || !isShut(c.named, t) {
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
			c.fail(s.Range, summary, `Pin both services to the same node, or set expose = "public" on the port.`)
		}
	}
}

// shutsOut reports whether the closed ports of a node refuse plain connections from another.
func (c *composer) shutsOut(id, from string) bool {
	n := c.in.State.Nodes.At(id)
	host, _ := netip.ParseAddr(n.Host) // a name is no loopback address
	return n.Redirects() && n.Host != c.in.State.Nodes.At(from).Host && !host.IsLoopback()
}

func (c *composer) warnOnce(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(c.warnings, text) {
		c.warnings = append(c.warnings, text)
	}
}

// rewire records what changes in the network of an instance that stays.
func (p *Plan) rewire(old, r state.InstanceSpec) {
	if sameJSON(old.Network, r.Network) && (len(r.Follows) == 0 || slices.Equal(old.DependsOn, r.DependsOn)) {
		return
	}
	p.Rewires = append(p.Rewires, state.Rewire{Instance: r.Key, Network: r.Network, DependsOn: r.DependsOn})
	if reasons := networkChanges(old, r); len(reasons) > 0 {
		p.Changes = append(p.Changes, Change{Action: ActChange, Service: r.Service, Node: r.Node, Index: r.ShownIndex(), Reasons: reasons})
	}
}

func networkChanges(old, r state.InstanceSpec) (reasons []string) {
	for _, port := range state.SortedKeys(r.Spec.Ports) {
		now := r.Publication(port)
		if published := now != "" || !r.Closes(port); published && old.Spec.Ports[port] != 0 && now != old.Publication(port) {
			reasons = append(reasons, fmt.Sprintf("port %s is published for %s", port, strings.ReplaceAll(cmp.Or(string(now), "tcp udp"), " ", ", ")))
		}
		switch systems := r.Admitted(port); {
		case old.Spec.Ports[port] == 0 || slices.Equal(old.Admitted(port), systems):
		case systems == nil:
			reasons = append(reasons, fmt.Sprintf("port %s becomes public", port))
		default:
			reasons = append(reasons, fmt.Sprintf("port %s accepts connections only from the services of %s", port, strings.Join(systems, ", ")))
		}
	}
	if !slices.Equal(old.Aliases(), r.Aliases()) {
		reasons = append(reasons, "its aliases changed")
	}
	if old.IsInternal() != r.IsInternal() {
		reasons = append(reasons, fmt.Sprintf("internal changed to %v", r.IsInternal()))
	}
	if !slices.Equal(old.Networks(), r.Networks()) || !slices.Equal(old.SharedNetworks(), r.SharedNetworks()) {
		reasons = append(reasons, "its networks changed")
	}
	return reasons
}

// comparedDependencies returns the DependsOn of r, whose generation is given, without the differences from its predecessor or
// successor that are no reason for a restart.
func comparedDependencies(r, other state.InstanceSpec, generation specs) []string {
	r.Follows = both(r.Follows, other.Follows)
	entries := slices.Clone(r.FixedDependencies())
	for i, on := range entries {
		if d := generation[on]; d != nil && slices.Contains(other.Follows, d.Service) {
			entries[i] = d.Place()
		}
	}
	return entries
}
