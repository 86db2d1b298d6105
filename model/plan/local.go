package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A group is a set of services that are connected by local outputs. A local output is valid on its instance's node
// only, so its user must run there. If each member has one instance, the group is placed as a unit. Otherwise each
// member goes where the services that it uses are.
type group struct {
	members []*config.Service // dependencies first
	uses    []localUse        // by name of the user, of what it uses, and place
	single  bool
}

// localUse is an expression of a service that reads a local output of another.
type localUse struct {
	service, target *config.Service
	alias, output   string
	closed          bool // it reads no local output, but the address of a closed port: see closedPortDependencies
	reads           bool // it mounts a volume, and cannot change it
	path            bool // both mount one path of the node
	network         bool // it runs in the network namespace of the target
	at              hcl.Range
}

func (u localUse) String() string {
	if u.closed {
		return "a closed port"
	}
	if u.network {
		return "the network"
	}
	if u.target.Type == types.Volume || u.target.IsMirror() || u.path {
		return "the data"
	}
	if u.output == "" {
		return "the container"
	}
	return fmt.Sprintf("dep.%s.%s", u.alias, u.output)
}

// wayOut ends a hint with how the two services could be on different nodes.
func (c *composer) wayOut(u localUse) string {
	if u.closed {
		return c.inLanguage("publish the port under ports.", `set expose = "public" on the port.`) + " A closed port is one that accepts connections only from inside the cluster."
	}
	if u.network {
		return "give each service a network of its own."
	}
	if u.target.IsMirror() {
		return "remove the setting mirror, because all mirrored data of a system must be on the same node."
	}
	if u.target.Type == types.Volume {
		return "remove the volume, which exists on only one node. Several instances can share the volume on that node if you set " +
			c.inLanguage("deploy.replicas, and no placement that spreads them.", "per_node and exclusive = false.")
	}
	return "do not use an output that is valid on only one node, such as the path of a socket or file."
}

// localUses returns a service's uses of local outputs, one for each service that it uses.
func localUses(named map[string]*config.Service, s *config.Service) []localUse {
	out := mountedSharedVolumes(named, s)
	if host := named[s.Container]; host != nil {
		out = append(out, localUse{service: s, target: host, at: s.Range})
	}
	if owner := named[networkOwnerOf(s)]; owner != nil {
		out = append(out, localUse{service: s, target: owner, network: true, at: s.Range})
	}
	if disk := named[state.MirrorService]; s.OnMirror() && disk != nil {
		out = append(out, localUse{service: s, target: disk, at: s.Range})
	}
	target := func(alias string) *config.Service { return named[s.DependsOn[alias]] }
	some := false
	for alias := range s.DependsOn {
		some = some || target(alias) != nil && len(types.Of(target(alias).Type).Outputs) > 0
	}
	if !some {
		return append(out, closedPortDependencies(named, s)...)
	}
	for _, e := range s.Expressions() {
		for _, t := range e.Variables() {
			alias, output, at, ok := config.LocalOutput(t, target)
			if ok {
				out = append(out, localUse{service: s, target: target(alias), alias: alias, output: output, at: at})
			}
		}
	}
	out = append(out, closedPortDependencies(named, s)...)
	slices.SortStableFunc(out, func(a, b localUse) int { return strings.Compare(a.target.Name, b.target.Name) })
	return slices.CompactFunc(out, func(a, b localUse) bool { return a.target == b.target })
}

// bind finds the groups.
func (c *composer) bind() {
	c.bound, c.named = map[string]*group{}, map[string]*config.Service{}
	for _, s := range c.services {
		c.named[s.Name] = s
	}
	for _, s := range c.services {
		for _, u := range localUses(c.named, s) {
			c.join(u)
		}
	}
	c.tieServicesToHostPaths()
	if len(c.bound) == 0 {
		return
	}
	order := map[string]int{}
	for i, s := range dependenciesFirst(c.services) {
		order[s.Name] = i
	}
	done := map[*group]bool{}
	for _, g := range c.bound {
		if done[g] {
			continue
		}
		done[g] = true
		slices.SortStableFunc(g.uses, func(a, b localUse) int { return strings.Compare(a.service.Name, b.service.Name) })
		slices.SortFunc(g.members, func(a, b *config.Service) int { return order[a.Name] - order[b.Name] })
		g.single = !slices.ContainsFunc(g.members, func(s *config.Service) bool { return s.All || s.Instances != 1 })
	}
}

// join puts the two services of a use into one group.
func (c *composer) join(u localUse) {
	a, b := c.groupOf(u.service), c.groupOf(u.target)
	if len(a.members) < len(b.members) { // the smaller one moves
		a, b = b, a
	}
	if a != b {
		a.members, a.uses = append(a.members, b.members...), append(a.uses, b.uses...)
		for _, m := range b.members {
			c.bound[m.Name] = a
		}
	}
	a.uses = append(a.uses, u)
}

func (c *composer) groupOf(s *config.Service) *group {
	if c.bound[s.Name] == nil {
		c.bound[s.Name] = &group{members: []*config.Service{s}}
	}
	return c.bound[s.Name]
}

// placeOrder returns the services in the order of placement. Members of groups that are not placed as a unit come last, dependencies first.
func (c *composer) placeOrder() []*config.Service {
	many := func(s *config.Service) bool { return c.bound[s.Name] != nil && !c.bound[s.Name].single }
	if !slices.ContainsFunc(c.services, many) {
		return c.services
	}
	out := slices.DeleteFunc(slices.Clone(c.services), many)
	for _, s := range dependenciesFirst(c.services) {
		if many(s) {
			out = append(out, s)
		}
	}
	return out
}

// heaviest returns the services, with those that already have state first.
func (in Compose) heaviest(services []*config.Service) []*config.Service {
	if len(services) == 1 {
		return services
	}
	out := slices.Clone(services)
	slices.SortStableFunc(out, func(a, b *config.Service) int {
		return cmp.Compare(min(len(in.home(b)), 1), min(len(in.home(a)), 1))
	})
	return out
}

// leavesContainer refuses a change of container that would leave a service's data behind. The caller has found such data.
// It returns a summary ("" if none) and a hint.
func (in Compose) leavesContainer(s *config.Service) (summary, hint string) {
	if in.dataHostKeyOf(s) != "" || in.State.Custody.At(in.custodyKeyOf(s)).Carrier != "" {
		return in.checkMoveBetweenDataHosts(s)
	}
	where := func(host string) string {
		if host == "" {
			return "the node's own database server"
		}
		return fmt.Sprintf("service %q", host)
	}
	for _, old := range in.State.ServiceInstances(in.System, s.Name) {
		if !old.Obsolete && old.Managed && old.Carrier == "" && old.Guest != s.Container && old.Container == s.Type {
			return fmt.Sprintf("the data of service %q is in %s, but the model now puts the service in %s", s.Name, where(old.Guest), where(s.Container)),
				fmt.Sprintf("Take a snapshot (isonomia snapshot %s), deploy the service under another name, and restore the snapshot into the new service.", s.Name)
		}
	}
	return "", ""
}

// apart reports a diagnostic, or a warning in an adaptation, for a group that has no node.
func (c *composer) apart(g *group) {
	u := g.uses[0]
	for _, x := range g.uses {
		if len(query.Intersect(c.fitting(x.service), c.fitting(x.target))) == 0 {
			u = x
			break
		}
	}
	summary := fmt.Sprintf("no node may run both service %q and service %q, which must share a node because the first uses %s of the second", u.service.Name, u.target.Name, u)
	if c.in.Adapt {
		c.warn("%s; %s and %s wait until one node can run both", summary, u.service.Name, u.target.Name)
		return
	}
	d := config.Problem(u.at, summary, "Pin both services to the same node, or "+c.wayOut(u))
	d.Detail = fmt.Sprintf("%s is available only on the node of %s. %s may run on: %s. %s may run on: %s.", u, u.target.Name,
		u.service.Name, c.in.nodeNames(c.fitting(u.service)), u.target.Name, c.in.nodeNames(c.fitting(u.target)))
	if len(g.members) > 2 {
		var all []string
		for _, s := range g.members {
			all = append(all, s.Name)
		}
		d.Detail += " All of these services must be on the same node: " + strings.Join(all, ", ") + "."
	}
	d.Related = []config.Range{c.in.placedBy(u.service), c.in.placedBy(u.target)}
	c.diags = append(c.diags, d)
}

// placedBy returns where the model says what nodes a service may have.
func (in Compose) placedBy(s *config.Service) config.Range {
	if at, ok := in.Model.Distribution.PinRange[s.Name]; ok {
		return config.Noted(at, "where %s may run", s.Name)
	}
	return config.Noted(s.Range, "%s", s.Name)
}

func (in Compose) nodeNames(ids []string) string {
	var out []string
	for _, id := range ids {
		out = append(out, in.State.NodeName(id))
	}
	return strings.Join(out, ", ")
}

// checkGroups verifies that each instance is on the node of the local outputs that it uses. In an adaptation, other instances wait.
func (c *composer) checkGroups() {
	for _, s := range c.placeOrder() {
		for _, u := range localUses(c.named, s) {
			c.checkUse(u)
		}
	}
}

func (c *composer) checkUse(u localUse) {
	var stay []string
	for _, id := range c.where[u.service.Name] {
		n := c.in.State.Nodes.At(id)
		switch {
		case !slices.Contains(c.where[u.target.Name], id) && c.in.Adapt:
			c.warn("%s waits for %s on %s", u.service.Name, u.target.Name, n.Name)
			continue
		case !slices.Contains(c.where[u.target.Name], id):
			d := config.Problem(u.at, fmt.Sprintf("service %q would run on %s, where %q does not run, but %s needs %s on the same node to use %s", u.service.Name, n.Name, u.target.Name, u.service.Name, u.target.Name, u),
				"Give both services the same number of instances, or "+c.wayOut(u))
			d.Detail = fmt.Sprintf("%s is available only on the node of %s.", u, u.target.Name)
			d.Related = []config.Range{c.in.placedBy(u.service), c.in.placedBy(u.target)}
			c.diags = append(c.diags, d)
		case n.Attributes[state.DataAttribute] == "" && needsData(u.target.Type, u.output):
			c.fail(u.at, fmt.Sprintf("the value of %s is not known, because node %s has not announced its data directory", u, n.Name), "Upgrade the agent on that node, or wait until the node has connected to the cluster.")
		}
		stay = append(stay, id)
	}
	c.where[u.service.Name] = stay
}

func needsData(typ, name string) bool {
	o, ok := types.Of(typ).Output(name)
	return ok && o.Below != ""
}
