package plan

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides which dependents get virtual addresses, and which of them keep running in a move.

// redirects reports whether virtual addresses work for the programs on a node.
func (c *composer) redirects(node string) bool {
	return c.in.State.Version >= state.NetworkVersion && c.in.State.Nodes.At(node).Redirects()
}

// listener returns the service at whose ports clients reach t: its server for a hosted database, else t itself.
func listener(named map[string]*config.Service, t *config.Service) *config.Service {
	if server := named[t.Container]; server != nil && types.Of(t.Type).HasLogin() {
		return server
	}
	return t
}

// takesAnyInstance reports whether s is a program that does not care on which node it reaches t. Members of one group do
// care: the path of PostgreSQL's socket, for one, has the real port in it.
func (c *composer) takesAnyInstance(s *config.Service, alias string, t *config.Service) bool {
	if t == nil || !types.Runs(s.Type) {
		return false
	}
	together := s == t || c.bound[s.Name] != nil && c.bound[s.Name] == c.bound[t.Name]
	return !together && listener(c.named, t).Listens() && !s.ReadsAny(alias, "all", "node", "id")
}

// isVirtual reports whether dep.ALIAS of s on a node has the virtual address of t. That of a public service stays real,
// because models hand it to outsiders. A server that can fail over has no real address that lasts.
func (c *composer) isVirtual(s *config.Service, node, alias string, t *config.Service) bool {
	if t == nil || !c.redirects(node) {
		return false
	}
	if l := listener(c.named, t); !c.onlyByName(s, l) && (!l.HasClosedPort() && !l.Replicates() || !c.takesAnyInstance(s, alias, t)) {
		return false
	}
	return t.Listens() || len(c.where[t.Name]) > 0 && !slices.ContainsFunc(c.where[t.Name], func(id string) bool { return c.hostedPort(t, id) == 0 })
}

// onlyByName reports whether the real host of t would not lead s there. A container has a loopback device of its own, and its
// undeclared ports are not at its node's host.
func (c *composer) onlyByName(s, t *config.Service) bool {
	onLoopback := func(node string) bool {
		host := c.in.State.Nodes.At(node).Host
		address, _ := netip.ParseAddr(host) // invalid for a name
		return host == "localhost" || address.IsLoopback()
	}
	return t.Listens() && (len(t.Ports) == 0 && types.Runs(s.Type) || s.IsContainer() && slices.ContainsFunc(c.where[t.Name], onLoopback))
}

func (c *composer) virtualPorts(t *config.Service, node string) map[string]int {
	spec := state.Spec{Type: t.Type, Sockets: c.in.sockets(t, node)}
	if spec.Ports, spec.Scopes = c.portNumbers(t, node); t.Run != nil {
		spec.Launch = t.Run.Launch
	}
	maps.Copy(spec.Ports, spec.VirtualPorts())
	return spec.Ports
}

// hostedPort returns the virtual port of a hosted database; 0 if its settings name no port of its server.
func (c *composer) hostedPort(t *config.Service, node string) int {
	server := listener(c.named, t)
	ports, _ := c.portNumbers(server, node)
	return c.virtualPorts(server, node)[serverPort(t.Type, c.settings(t, node), ports)]
}

// serverPort returns which of a server's ports the settings of a database name; "" if none.
func serverPort(typ string, settings map[string]string, ports map[string]int) string {
	for _, name := range state.SortedKeys(ports) {
		if strconv.Itoa(ports[name]) == types.Of(typ).Port(settings) {
			return name
		}
	}
	return ""
}

// Hosted returns a database inside a server service as its clients see it: with the server's port as its own.
func Hosted(s *state.State, r state.InstanceSpec) (_ state.InstanceSpec, ok bool) {
	if r.Guest == "" || !types.Of(r.Spec.Type).HasLogin() {
		return r, false
	}
	for _, on := range r.DependsOn {
		server := s.Specs.At(on)
		port := serverPort(r.Spec.Type, r.Spec.Settings, server.Spec.Ports)
		if server.Service != r.Guest || port == "" {
			continue
		}
		r.Spec.Host, r.Spec.Ports = server.Spec.Host, map[string]int{port: server.Spec.Ports[port]}
		r.Spec.Launch.Own = port + "=" + strconv.Itoa(server.Spec.VirtualPorts()[port])
		if server.Closes(port) {
			r.Network = &state.Network{Closed: []string{port}, Allow: server.Network.Allow, Aliases: r.Aliases()}
		}
		return r, true
	}
	return r, false
}

// virtualScope returns d, the instance of a dependency on a node, at its service's virtual address.
func (c *composer) virtualScope(s *config.Service, alias string, d config.DepScope, node string) *config.DepScope {
	t := c.named[d.Service]
	d.Host, d.Outputs = state.VirtualAddress(state.FullName(c.in.System, t.Name)).String(), maps.Clone(d.Outputs)
	if t.Listens() {
		d.Ports = c.virtualPorts(t, node)
		c.addConnection(s, alias, d, node)
		return &d
	}
	typ, port := types.Of(t.Type), strconv.Itoa(c.hostedPort(t, node))
	settings := maps.Clone(c.settings(t, node))
	settings[types.PostgreSQLPort.String()], settings[types.MySQLPort.String()] = port, port
	d.Outputs[types.LoginURL] = typ.URL(t.Name, s.Name, d.Host, state.SecretPlaceholder(state.LoginSecret(t.Name, s.Name)), settings)
	if d.Outputs[types.ReadURL] != "" {
		if t.Carried {
			settings[types.PostgreSQLPort.String()] = strconv.Itoa(types.ReadPort(c.hostedPort(t, node)))
		}
		d.Outputs[types.ReadURL] = typ.URL(t.Name, s.Name, d.Host, state.SecretPlaceholder(state.LoginSecret(t.Name, s.Name)), settings)
	}
	if d.Outputs[types.LoginPort] != "" {
		d.Outputs[types.LoginPort] = port
	}
	return &d
}

// isFenced reports whether t takes no writes from s once its final snapshot begins. A program has ended by then. The server
// of a hosted database has not, and is only sure to shut out the logins that the cluster made.
func isFenced(s *config.Service, alias string, t *config.Service) bool {
	return t.Listens() || s.ReadsAny(alias, types.LoginURL, types.ReadURL, types.LoginPassword)
}

// followed returns the dependencies of s on a node that it reaches wherever they are, sorted.
func (c *composer) followed(s *config.Service, node string) (services []string) {
	tied := map[string]bool{}
	for alias, name := range s.DependsOn {
		t := c.named[name]
		tied[name] = tied[name] || !c.takesAnyInstance(s, alias, t) || !isFenced(s, alias, t) ||
			(s.ReadsAddress(alias) || !t.Listens()) && !c.isVirtual(s, node, alias, t)
	}
	for _, name := range state.SortedKeys(tied) {
		if !tied[name] {
			services = append(services, name)
		}
	}
	return services
}

// follow lets a process follow the dependencies that it can. A scheduled run does not, because a move would cut it off
// halfway. No instance restarts only to begin or to cease following.
func (c *composer) follow(s *config.Service, r *state.InstanceSpec, deps []state.InstanceSpec) {
	if c.in.State.Version < state.NetworkVersion || r.Update == nil || len(deps) == 0 {
		return
	}
	follower := *r
	if follower.Follows = c.followed(s, r.Node); len(follower.Follows) == 0 {
		return
	}
	deps = c.followCarriers(&follower, deps)
	follower.DependsOn = namesOf(deps, func(d state.InstanceSpec) string {
		if slices.Contains(follower.Follows, d.Service) {
			return d.Place()
		}
		return dependencyEntry(s, d)
	})
	wanted, other := follower, *r
	if !c.redirects(r.Node) || r.IsJob() {
		wanted, other = other, wanted
	}
	if *r = wanted; c.same(other) != nil {
		if old := c.same(wanted); old == nil || old.Obsolete {
			*r = other
		}
	}
}

// same returns the instance in State that r is; nil if r is new.
func (c *composer) same(r state.InstanceSpec) *state.Instance {
	if !slices.ContainsFunc(c.existing[serviceOn{r.Service, r.Node}], func(old *state.Instance) bool { return slices.Equal(old.Follows, r.Follows) }) {
		return nil // without the cost of a key
	}
	return c.in.State.Instances.Ref(c.key(r))
}

// refollow points the followers among the instances of an earlier generation at the places in that generation. Later ones
// may have rewired them.
func refollow(s *state.State, m *config.Model, instances []state.InstanceSpec) {
	c := &composer{in: Compose{State: s, Model: m}, where: map[string][]string{}}
	c.lookUpNodes()
	places := map[serviceOn]string{}
	for _, r := range instances {
		c.where[r.Service], places[serviceOn{r.Service, r.Node}] = append(c.where[r.Service], r.Node), r.Place()
	}
	for _, nodes := range c.where {
		slices.SortFunc(nodes, c.byName)
	}
	for i, r := range instances {
		instances[i].DependsOn = slices.Clone(r.DependsOn)
		for k, on := range r.DependsOn {
			if service, follows := r.Followed(on); follows && len(c.where[service]) > 0 {
				instances[i].DependsOn[k] = places[serviceOn{service, c.preferredNodes(service, r.Node)[0]}]
			}
		}
	}
}

// tellPublicMoves warns if r restarts for the new address of a dependency, and would not if that had a closed port.
func (c *composer) tellPublicMoves(s *config.Service, r state.InstanceSpec) {
	old := c.current(s.Name, r.Node)
	if old == nil || old.Key == r.Key || r.Index > 0 || r.Update == nil || r.IsJob() || old.Spec.Package != r.Spec.Package || !c.redirects(r.Node) {
		return
	}
	for alias, t := range addressed(c.named, s) {
		moves := func(node string) bool {
			was := c.current(t.Name, node)
			return was != nil && !slices.Contains(c.where[t.Name], node) && (!was.Managed || was.Spec.Timeline == c.in.timeline(t.Name, t.Type))
		}
		if l := listener(c.named, t); !l.HasClosedPort() && !l.Replicates() && !c.onlyByName(s, l) && c.takesAnyInstance(s, alias, t) && isFenced(s, alias, t) && slices.ContainsFunc(c.previous[t.Name], moves) {
			c.warnOnce(`%s restarts because the public address of %s changes; to avoid such restarts in later moves, set expose = "cluster" on the port of %s`, s.Name, t.Name, l.Name)
		}
	}
}
