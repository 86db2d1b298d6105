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

// This file decides which services reach a dependency at its virtual address, and which of them keep running when the dependency moves.

func (c *composer) supportsVirtualAddresses(node string) bool {
	return c.in.State.Nodes.At(node).Redirects()
}

// listeningService returns the service at whose ports clients reach t: the server of a hosted database, or else t itself.
func listeningService(named map[string]*config.Service, t *config.Service) *config.Service {
	if server := named[t.Container]; server != nil && types.Of(t.Type).HasLogin() {
		return server
	}
	return t
}

// canUseDependencyOnAnyNode reports whether s is a program that does not care on which node it reaches its dependency t. Services that must share a node do
// care: for example, the path of PostgreSQL's socket contains the real port.
func (c *composer) canUseDependencyOnAnyNode(s *config.Service, alias string, t *config.Service) bool {
	if t == nil || !types.Runs(s.Type) {
		return false
	}
	together := s == t || c.bound[s.Name] != nil && c.bound[s.Name] == c.bound[t.Name]
	return !together && listeningService(c.named, t).Listens() && !s.ReadsAny(alias, "all", "node", "id")
}

// usesVirtualAddress reports whether dep.ALIAS of s on a node has the virtual address of t. A public service keeps its real address, because models
// pass it to outsiders. A server that can fail over has no stable real address.
func (c *composer) usesVirtualAddress(s *config.Service, node, alias string, t *config.Service) bool {
	if t == nil || !c.supportsVirtualAddresses(node) {
		return false
	}
	if l := listeningService(c.named, t); !c.isReachableOnlyByName(s, l) && (!l.HasClosedPort() && !l.Replicates() || !c.canUseDependencyOnAnyNode(s, alias, t)) {
		return false
	}
	return t.Listens() || len(c.where[t.Name]) > 0 && !slices.ContainsFunc(c.where[t.Name], func(id string) bool { return c.hostedDatabasePort(t, id) == 0 })
}

// isReachableOnlyByName reports whether s could not reach t at t's real host. A container has its own loopback device, and its undeclared ports are
// not available at its node's address.
func (c *composer) isReachableOnlyByName(s, t *config.Service) bool {
	onLoopback := func(node string) bool {
		host := c.in.State.Nodes.At(node).Host
		address, _ := netip.ParseAddr(host) // a host name gives the zero address, which is not a loopback address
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

// hostedDatabasePort returns the virtual port of a hosted database, or 0 if its settings name no port of its server.
func (c *composer) hostedDatabasePort(t *config.Service, node string) int {
	server := listeningService(c.named, t)
	ports, _ := c.portNumbers(server, node)
	return c.virtualPorts(server, node)[serverPortName(t.Type, c.settings(t, node), ports)]
}

// serverPortName returns the name of the server's port that a database's settings refer to, or "" if there is none.
func serverPortName(typ string, settings map[string]string, ports map[string]int) string {
	for _, name := range state.SortedKeys(ports) {
		if strconv.Itoa(ports[name]) == types.Of(typ).Port(settings) {
			return name
		}
	}
	return ""
}

// Hosted returns a database that lives in a server service as its clients see it, with the server's port as its own.
func Hosted(s *state.State, r state.InstanceSpec) (_ state.InstanceSpec, ok bool) {
	if r.Guest == "" || !types.Of(r.Spec.Type).HasLogin() {
		return r, false
	}
	for _, on := range r.DependsOn {
		server := s.Specs.At(on)
		port := serverPortName(r.Spec.Type, r.Spec.Settings, server.Spec.Ports)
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

// withVirtualAddress returns the values of the dependency d, an instance on a node, with its service's virtual address instead of the real one.
func (c *composer) withVirtualAddress(s *config.Service, alias string, d config.DepScope, node string) *config.DepScope {
	t := c.named[d.Service]
	d.Host, d.Outputs = state.VirtualAddress(state.FullName(c.in.System, t.Name)).String(), maps.Clone(d.Outputs)
	if t.Listens() {
		d.Ports = c.virtualPorts(t, node)
		c.addConnectionOutputs(s, alias, d, node)
		return &d
	}
	typ, port := types.Of(t.Type), strconv.Itoa(c.hostedDatabasePort(t, node))
	settings := maps.Clone(c.settings(t, node))
	settings[types.PostgreSQLPort.String()], settings[types.MySQLPort.String()] = port, port
	d.Outputs[types.LoginURL] = typ.URL(t.Name, s.Name, d.Host, state.SecretPlaceholder(state.LoginSecret(t.Name, s.Name)), settings)
	if d.Outputs[types.ReadURL] != "" {
		if t.Carried {
			settings[types.PostgreSQLPort.String()] = strconv.Itoa(types.ReadPort(c.hostedDatabasePort(t, node)))
		}
		d.Outputs[types.ReadURL] = typ.URL(t.Name, s.Name, d.Host, state.SecretPlaceholder(state.LoginSecret(t.Name, s.Name)), settings)
	}
	if d.Outputs[types.LoginPort] != "" {
		d.Outputs[types.LoginPort] = port
	}
	return &d
}

// rejectsWritesDuringMove reports whether t accepts no writes from s once t's final snapshot before a move begins. A program has exited by then. The
// server of a hosted database has not, and is only certain to lock out the logins that the cluster created.
func rejectsWritesDuringMove(s *config.Service, alias string, t *config.Service) bool {
	return t.Listens() || s.ReadsAny(alias, types.LoginURL, types.ReadURL, types.LoginPassword)
}

// dependenciesMovableWithoutRestart returns the sorted dependencies that s on a node can reach wherever they run, so that s need not restart when they move.
func (c *composer) dependenciesMovableWithoutRestart(s *config.Service, node string) (services []string) {
	tied := map[string]bool{}
	for alias, name := range s.DependsOn {
		t := c.named[name]
		tied[name] = tied[name] || !c.canUseDependencyOnAnyNode(s, alias, t) || !rejectsWritesDuringMove(s, alias, t) ||
			(s.ReadsAddress(alias) || !t.Listens()) && !c.usesVirtualAddress(s, node, alias, t)
	}
	for _, name := range state.SortedKeys(tied) {
		if !tied[name] {
			services = append(services, name)
		}
	}
	return services
}

// keepRunningIfDependenciesMove lets a process keep running when a dependency that it can reach on any node moves. Scheduled runs are excluded,
// because a move would interrupt them. No instance restarts only to turn this on or off.
func (c *composer) keepRunningIfDependenciesMove(s *config.Service, r *state.InstanceSpec, deps []state.InstanceSpec) {
	if r.Update == nil || len(deps) == 0 {
		return
	}
	follower := *r
	if follower.Follows = c.dependenciesMovableWithoutRestart(s, r.Node); len(follower.Follows) == 0 {
		return
	}
	deps = c.addServerDependencies(&follower, deps)
	follower.DependsOn = namesOf(deps, func(d state.InstanceSpec) string {
		if slices.Contains(follower.Follows, d.Service) {
			return d.Place()
		}
		return dependsOnEntry(s, d)
	})
	wanted, other := follower, *r
	if !c.supportsVirtualAddresses(r.Node) || r.IsJob() {
		wanted, other = other, wanted
	}
	if *r = wanted; c.identicalInstance(other) != nil {
		if old := c.in.State.Instances.Ref(c.key(wanted)); old == nil || old.Obsolete {
			*r = other
		}
	}
}

// identicalInstance returns the instance in State that is identical to r, or nil if r is new.
func (c *composer) identicalInstance(r state.InstanceSpec) *state.Instance {
	if !slices.ContainsFunc(c.existing[serviceOn{r.Service, r.Node}], func(old *state.Instance) bool { return slices.Equal(old.Follows, r.Follows) }) {
		return nil // no existing instance can match, so avoid the cost of hashing a key
	}
	return c.in.State.Instances.Ref(c.key(r))
}

// restoreDependencyPlacements resets an earlier generation's instances to the dependency placements that they had then. Later generations may have
// changed those placements without a restart.
func restoreDependencyPlacements(s *state.State, m *config.Model, instances []state.InstanceSpec) {
	dropLaterDependencies(s, m, instances)
	relinkHostPaths(s, m, instances)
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

// warnOfRestartForPublicAddress warns if r restarts because a dependency gets a new address, which a cluster-only port would have avoided.
func (c *composer) warnOfRestartForPublicAddress(s *config.Service, r state.InstanceSpec) {
	old := c.currentInstance(s.Name, r.Node)
	if old == nil || old.Key == r.Key || r.Index > 0 || r.Update == nil || r.IsJob() || old.Spec.Package != r.Spec.Package || !c.supportsVirtualAddresses(r.Node) {
		return
	}
	for alias, t := range dependenciesReadByAddress(c.named, s) {
		moves := func(node string) bool {
			was := c.currentInstance(t.Name, node)
			return was != nil && !slices.Contains(c.where[t.Name], node) && (!was.Managed || was.Spec.Timeline == c.in.timeline(t.Name, t.Type))
		}
		if l := listeningService(c.named, t); !l.HasClosedPort() && !l.Replicates() && !c.isReachableOnlyByName(s, l) && c.canUseDependencyOnAnyNode(s, alias, t) && rejectsWritesDuringMove(s, alias, t) && slices.ContainsFunc(c.previous[t.Name], moves) {
			c.warnOnce(`%s restarts because the public address of %s changes; to avoid such restarts in later moves, set expose = "cluster" on the port of %s`, s.Name, t.Name, l.Name)
		}
	}
}
