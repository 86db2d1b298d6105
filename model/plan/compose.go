package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Compose turns a model into a manifest, for a given State. It chooses each instance's node and numbers, and evaluates
// its settings. It is deterministic, so the node that shows a plan and the leader that stores it get the same manifest.
type Compose struct {
	State    *state.State
	System   string
	Model    *config.Model
	Packages map[string]string // service -> tree id
	// Schemas has the schemas of the packages with migrations, by service.
	Schemas  map[string]state.Schema
	Excluded []string // services taken out
	// Needed are those of Excluded on which no remaining service may depend. Containers keep running without the others.
	Needed []string
	// Adapt composes for the remaining nodes, with no operator to ask. A service that fits nowhere waits, and is no error.
	Adapt bool
	// IsAutomatic says that the leader adapts by itself, and not for a command such as restart or restore.
	IsAutomatic bool
	// Returns bring the data of services back to snapshots.
	Returns []state.Return
	// Explain names the services whose placement the manifest should explain.
	Explain []string
	// Prefer has the instances whose nodes and numbers a rollback wants back; nil means those of the newest generation.
	Prefer []state.InstanceSpec
	// RollsBack says that Prefer is the target of a rollback, which restarts nothing that is unchanged, and starts nothing that was stopped.
	RollsBack bool
	// Restart names the instances that start anew although nothing about them changed; nil: none.
	Restart *Restart
	// Halt names services to stop (true) or to start again (false). All others stay as they are.
	Halt map[string]bool
	Jobs Jobs
	// Scaled overrides the model's numbers of instances, by service.
	Scaled map[string]int
	// JustDown has the ids of down nodes that may be back in a moment. No healthy instance is replaced because of them.
	JustDown []string
	// Memory steers instances that need a new node.
	Memory MemoryUse
	// Only names the services that a deployment is about; none means all. Other jobs do not run again.
	Only []string
	// NoStart halts the new containers of those services.
	NoStart bool
	// Likely has the instances whose nodes the services that are not deployed should get.
	Likely []state.InstanceSpec

	held map[string]state.Reservation // by key: the numbers that a rollback keeps, rather than those of Prefer
}

// composer holds one composition while it is made.
type composer struct {
	in        Compose
	services  []*config.Service   // without the excluded, in name order
	suspended map[string][]string // service -> the pin of its model, while keepPrimariesAfterFailover has replaced that
	decls     map[string]*config.NodeDecl
	info      map[string]inventory.NodeInfo // by node id
	attrs     map[string]map[string]string  // by node id: attributes without their provenance
	previous  map[string][]string           // service -> node ids
	preferred map[string]state.Reservation
	where     map[string][]string          // service -> node ids, which services of a group share
	nodes     []string                     // ids, in name order
	sick      []string                     // ids of the nodes that take nothing new
	awaited   []string                     // ids of the nodes that are down and may come back
	withheld  map[serviceOn]string         // lost instances that get no spare, with the reason
	users     map[string][]*config.Service // see clientServicesOf
	index     map[string]int               // by node id: its place in nodes
	lacking   map[string]map[string]string // by type: nodes that cannot run it, with the reason
	fits      map[string][]string          // by askedOf: the nodes that may take such a service
	moved     map[string]string
	avoided   map[string][]string // by service: the nodes to which its move has failed
	explained []diff.Placement
	detached  []string // the services that have lost a dependency to an undeploy
	named     map[string]*config.Service
	bound     map[string]*group           // by service: what must be on one node
	holds     map[string]hostPathLocation // by service; nil if paths of nodes play no part
	pathUsers []instanceWithHostPaths
	paths     []diff.PathUse
	lastGone  map[string][]*state.InstanceSpec // by service; nil until lastRemovedInstances needs it
	numbers   *allotter
	reserved  map[string]state.Reservation
	instances map[string]map[state.Slot]*state.InstanceSpec // by service
	settled   map[string]map[string]string                  // service/node -> settings; nil while they are evaluated
	existing  map[serviceOn][]*state.Instance               // in State, without savers
	restarts  map[state.Slot]uint64                         // Spec.Restarted of the instances in Compose.Prefer
	versions  map[string]majorVersions                      // by server of type postgresql
	secrets   config.Secrets
	ingresses []state.Ingress
	warnings  []string
	notes     []string
	diags     config.Diagnostics
	used      planLimitUsage
}

// serviceOn names a service on a node.
type serviceOn struct{ service, node string }

// composer returns a composer that knows the services and the nodes.
func (in Compose) composer() *composer {
	in.Model = scaled(in.Model, in.Scaled)
	n := len(in.Model.Services)
	c := &composer{in: in, decls: map[string]*config.NodeDecl{}, reserved: make(map[string]state.Reservation, n), instances: make(map[string]map[state.Slot]*state.InstanceSpec, n),
		settled: make(map[string]map[string]string, n), secrets: secretsOf(in.State, in.System, in.Adapt)}
	c.used = planLimitUsage{steps: config.Budget{Unlimited: in.Adapt}, processes: map[string]int{}}
	c.ingresses = ingressesWithoutExcluded(in.Model, in.Excluded)
	c.choose()
	c.checkNodes()
	c.checkTypes()
	c.checkServersAndMirrors()
	c.checkReplicaConversions()
	c.lookUpNodes()
	return c
}

// Run composes the manifest. If the diagnostics contain errors, the manifest is not valid.
func (in Compose) Run() (diff.Manifest, config.Diagnostics) {
	c := in.composer()
	c.ingresses = in.withAdmittedWorkers(c.ingresses)
	c.warnOfWorkersWithoutIngress()
	c.checkIngresses()
	if c.diags.HasErrors() {
		return diff.Manifest{}, c.diagnosticsToReport()
	}
	c.recall()
	warnings, diags := c.in.changeSchemas(c.services)
	c.warnings, c.diags = append(c.warnings, warnings...), append(c.diags, diags...)
	c.chooseServerMajorVersions()
	c.place()
	c.numbers = newAllotter(in.State, func(r state.Reservation) bool { return r.System == in.System })
	c.numbers.canShare = c.canSharePortNumber
	c.reserve()
	c.checkVirtualAddresses()
	c.checkSubnets()
	if c.diags.HasErrors() {
		return diff.Manifest{}, c.diagnosticsToReport()
	}
	services := dependenciesFirst(c.services)
	for _, s := range services {
		if c.resolve(s); c.shouldAbort() {
			return diff.Manifest{}, c.diagnosticsToReport()
		}
	}
	c.wake(services)
	c.checkEnoughNodesForReplicas()
	m := c.manifest()
	if !in.Adapt {
		c.diags = append(c.diags, ingressConflicts(in.State, in.System, in.Model, m)...)
	}
	return m, c.diagnosticsToReport()
}

func (c *composer) lookUpNodes() {
	c.info, c.index, c.fits, c.lacking = make(map[string]inventory.NodeInfo, c.in.State.Nodes.Len()), map[string]int{}, map[string][]string{}, map[string]map[string]string{}
	c.attrs = map[string]map[string]string{}
	for id, n := range c.in.State.Nodes.All() {
		c.info[id] = inventory.NewNodeInfo(c.in.Model, n)
		c.nodes = append(c.nodes, id)
		if n.TakesNothingNew() != "" {
			c.sick = append(c.sick, id)
		}
		if n.Down && !n.Left && !n.Removed && !n.Draining {
			c.awaited = append(c.awaited, id)
		}
	}
	slices.SortFunc(c.nodes, c.byName)
	for i, id := range c.nodes {
		c.index[id] = i
	}
}

func (c *composer) choose() {
	for _, s := range c.in.Model.Services {
		if !slices.Contains(c.in.Excluded, s.Name) {
			c.services = append(c.services, s)
		}
	}
	for i, s := range c.services {
		keepUsed(c, s)
		c.services[i] = c.withoutUndeployedDependencies(s)
	}
}

// checkNodes verifies that the nodes named in the model are members.
func (c *composer) checkNodes() {
	var names []string
	for _, n := range c.in.State.Nodes.All() {
		names = append(names, n.Name)
	}
	slices.Sort(names)
	for _, d := range c.in.Model.Nodes {
		c.decls[d.Name] = d
		if !c.in.Adapt && !c.shouldAbort() && !slices.Contains(names, d.Name) {
			c.fail(d.Range, fmt.Sprintf("node %q is not a member of the cluster", d.Name), nodeHint(d.Name, names))
		}
	}
	for _, service := range state.SortedKeys(c.in.Model.Distribution.Pin) {
		for _, name := range c.in.Model.Distribution.Pin[service] {
			if !c.in.Adapt && !c.shouldAbort() && !slices.Contains(names, name) {
				c.fail(c.in.Model.Distribution.PinRange[service], fmt.Sprintf("service %q is pinned to node %q, which is not a member of the cluster", service, name), nodeHint(name, names))
			}
		}
	}
}

// checkTypes refuses a service if data of another type exist under its name. They would be mixed with its own data, or replace them.
func (c *composer) checkTypes() {
	if c.in.Adapt {
		return
	}
	for _, s := range c.services {
		for key := range c.in.State.Custody.Prefix(state.CustodyKey(c.in.System, s.Name, "")) {
			_, _, was := state.SplitCustodyKey(key)
			if was == s.Type {
				if summary, hint := c.in.leavesContainer(s); summary != "" {
					c.fail(s.Range, summary, hint)
				}
				continue
			}
			if c.in.mayIgnoreDataOfOtherType(s, key) {
				continue // its files are apart from those of other types
			}
			way := fmt.Sprintf("isonomia undeploy %s --delete-state", s.Name)
			if len(c.in.State.ServiceInstances(c.in.System, s.Name)) == 0 {
				way = fmt.Sprintf("isonomia gc --service %s", s.Name)
			}
			c.fail(s.Range, fmt.Sprintf("service %q has the type %s, but data of the type %s already exists under its name", s.Name, s.Type, was),
				fmt.Sprintf("Give the service another name, or delete the old data first (a last snapshot is kept): %s.", way))
		}
	}
}

func nodeHint(name string, members []string) string {
	if s := suggest.Name(name, members); s != "" {
		return fmt.Sprintf("Did you mean %q?", s)
	}
	return "Members are: " + strings.Join(members, ", ") + "."
}

// recall finds where the services are now, or were in the instances that a rollback prefers.
func (c *composer) recall() {
	n := len(c.services)
	c.previous, c.preferred = make(map[string][]string, n), make(map[string]state.Reservation, n)
	c.existing, c.restarts = make(map[serviceOn][]*state.Instance, n), map[state.Slot]uint64{}
	prefer := func(r state.InstanceSpec) {
		if !r.PerNode || !slices.Contains(c.previous[r.Service], r.Node) {
			c.previous[r.Service] = append(c.previous[r.Service], r.Node)
		}
		for _, res := range instanceReservations(r) {
			c.preferred[res.Key()] = res
		}
	}
	var displaced []*state.Instance
	for r := range c.in.State.SystemRefs(c.in.System) {
		if r.IsDisplaced() {
			displaced = append(displaced, r)
		}
		if on := (serviceOn{r.Service, r.Node}); !r.IsSaver() {
			c.existing[on] = append(c.existing[on], r)
		}
		if c.in.Prefer == nil && !r.Obsolete {
			prefer(r.InstanceSpec)
		}
	}
	for _, r := range displaced {
		c.preferPortsAndIDsOfReplaced(r)
	}
	for _, r := range c.in.Prefer {
		prefer(r)
		c.restarts[r.Slot()] = r.Spec.Restarted
	}
	c.preferLikelyNodes()
}

// instanceReservations returns the numbers that an instance was resolved with.
func instanceReservations(r state.InstanceSpec) []state.Reservation {
	var out []state.Reservation
	for _, name := range state.SortedKeys(r.Spec.Ports) {
		res := state.Reservation{System: r.System, Service: r.Service, Name: name, Resource: "ports", Scope: r.Spec.Scopes[name], Node: r.Node, Number: r.Spec.Ports[name]}
		if res.Scope == state.PortShared {
			res.Node = ""
		}
		out = append(out, res)
	}
	if r.Spec.UID != 0 {
		out = append(out, state.Reservation{System: r.System, Service: r.Service, Resource: "uids", Scope: state.PortShared, Number: r.Spec.UID})
	}
	return append(out, r.Spec.IDs...)
}

// dependenciesFirst returns the services so that each comes after those it depends on. Parse has refused cycles.
func dependenciesFirst(services []*config.Service) []*config.Service {
	byName, done := map[string]*config.Service{}, map[string]bool{}
	for _, s := range services {
		byName[s.Name] = s
	}
	var out []*config.Service
	var visit func(s *config.Service)
	visit = func(s *config.Service) {
		if s == nil || done[s.Name] {
			return
		}
		done[s.Name] = true
		for _, alias := range state.SortedKeys(s.DependsOn) {
			visit(byName[s.DependsOn[alias]])
		}
		for _, name := range s.HostPaths {
			visit(byName[name])
		}
		out = append(out, s)
	}
	for _, s := range services {
		visit(s)
	}
	return out
}

func (c *composer) resolve(s *config.Service) {
	c.instances[s.Name] = map[state.Slot]*state.InstanceSpec{}
	if c.checkAwaitedJobs(s); c.settleJob(s) {
		return
	}
	homes, hasPeers := c.failedNodesByReplacementNode(s), c.isInConnectionCycle(s)
	for _, node := range c.where[s.Name] {
		for index := range c.instancesPerNode(s, node) {
			if c.shouldAbort() {
				return
			}
			problems := len(c.diags)
			r := c.resolveInstance(s, node, index)
			r.Home, r.HasPeers = homes[node], hasPeers
			c.keepEndedJob(r)
			c.instances[s.Name][r.Slot()] = r
			if c.diags[problems:].HasErrors() || !c.allowsSeveralPerNode(s, r) {
				break
			}
		}
	}
}

func (c *composer) resolveInstance(s *config.Service, node string, index int) *state.InstanceSpec {
	deps := c.dependencies(s, node)
	r := state.InstanceSpec{System: c.in.System, Service: s.Name, Node: node, Container: s.Type, Spec: c.spec(s, node, index), PerNode: s.PerNode != 0, Index: index,
		DependsOn: namesOf(deps, keyOf), After: slices.Clone(s.ActivatesAfter), Needs: s.Needs}
	for _, program := range s.Requires {
		r.Requires = append(r.Requires, program.String())
	}
	c.resolveHostPaths(s, &r)
	c.checkPublishedAddresses(s, node)
	r.Guest, r.Network = s.Container, s.Network
	r.Replicates, r.Carrier = s.Replicates(), c.in.dataHostKeyOf(s)
	r.Mirrored = s.Mirrored
	r.StartIfUnready = s.StartIfUnready
	r.Managed, r.Job = s.State != nil && s.State.Managed, s.Type == types.Job
	r.Exclusive = c.exclusive(s, node)
	if r.Managed {
		r.Spec.Timeline, r.Copies = c.in.timeline(s.Name, r.Container), copyMode(s.Type)
	}
	if r.Spec.Restarted = c.restarted(r); c.in.Restart.of(r) {
		r.Args = c.in.Restart.Args
	}
	if r.OnDemand = onDemand(s); c.usesFirstEdition() && r.OnDemand == nil {
		c.convertToFirstEdition(s, &r)
	} else if updatesWithoutDowntime(s) && (r.OnDemand != nil || !c.asBefore(&r)) {
		c.forUpdates(s, &r, deps)
	}
	setIndexEnvVariable(&r)
	c.chooseWritableLayer(s, &r)
	c.keepRunningIfDependenciesMove(s, &r, deps)
	c.checkClosedPortAccess(s, node)
	c.checkOnDemand(s, r)
	checkRights(c, s, r)
	checkLocale(c, s, r)
	checkSockets(c, s, r.Spec)
	if r.Key == "" {
		r.Key = c.key(r)
	}
	r.Halted = c.halted(r)
	c.checkLimits(s, r)
	c.warnOfRestartForPublicAddress(s, r)
	return &r
}

func copyMode(typ string) state.CopyMode {
	if types.Of(typ).Live {
		return state.CopiesRunning
	}
	return state.CopiesStopped
}

// key returns the key of an instance. An instance that is already in State keeps its key, even if an earlier release
// computed keys differently. So an upgrade of Isonomia restarts nothing.
func (c *composer) key(r state.InstanceSpec) string {
	if key := c.keyOfReloadableInstance(r); key != "" {
		return key
	}
	id := instanceID(r)
	key := state.InstanceKey(r.Node, id)
	same := c.in.State.Instances.Ref(key)
	if same == nil || same.Obsolete {
		if kept := c.keyDespiteDependencies(r); kept != "" {
			return kept
		}
	}
	if same != nil {
		return key
	}
	for _, old := range c.existing[serviceOn{r.Service, r.Node}] {
		if instanceID(old.InstanceSpec) == id {
			key = old.Key
			if !old.Obsolete {
				break
			}
		}
	}
	return key
}

// dependencies returns the instances that must be active before the instance starts. Of each dependency that is the preferred
// instance, or all of them if its expressions name all.
func (c *composer) dependencies(s *config.Service, node string) []state.InstanceSpec {
	out := c.hostPathsOn(s, node)
	for _, alias := range state.SortedKeys(s.DependsOn) {
		target := s.DependsOn[alias]
		for _, n := range c.usedNodes(s, node, alias, target) {
			out = append(out, c.instance(target, n))
		}
	}
	return out
}

// usedNodes returns the nodes of those instances of target that s on a node knows as dep.ALIAS.
func (c *composer) usedNodes(s *config.Service, node, alias, target string) []string {
	nodes := c.preferredNodes(target, node)
	if !s.UsesAll(alias) && len(nodes) > 1 {
		return []string{c.chooseDependencyNode(serviceOn{s.Name, node}, target, nodes)}
	}
	return nodes
}

// instance returns the first resolved instance of a service on a node, or the zero value.
func (c *composer) instance(service, node string) state.InstanceSpec {
	if r := c.instances[service][state.Slot{Service: service, Node: node}]; r != nil {
		return *r
	}
	return state.InstanceSpec{}
}

// namesOf returns the sorted names of the dependencies, for InstanceSpec.DependsOn.
func namesOf(deps []state.InstanceSpec, name func(state.InstanceSpec) string) []string {
	var out []string
	for _, d := range deps {
		out = append(out, name(d))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func keyOf(r state.InstanceSpec) string { return r.Key }

// preferredNodes orders a service's nodes as seen from a node: the same one, then the same zone, then by name.
func (c *composer) preferredNodes(service, from string) []string {
	nodes := slices.Clone(c.where[service])
	zone := c.zone(from)
	rank := func(id string) int {
		switch {
		case id == from:
			return 0
		case zone != "" && c.zone(id) == zone:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return rank(a) - rank(b) })
	return nodes
}

func (c *composer) zone(id string) string { return c.info[id].Attributes[state.AttrZone].Text }

// attributes returns the attributes of a node, for expressions. The caller must not change the map.
func (c *composer) attributes(id string) map[string]string {
	attrs, known := c.attrs[id]
	if !known {
		attrs = inventory.PlainValues(c.info[id].Attributes)
		c.attrs[id] = attrs
	}
	return attrs
}

func (c *composer) scope(s *config.Service, node string) config.Scope {
	n := c.in.State.Nodes.At(node)
	ports, _ := c.portNumbers(s, node)
	sc := config.Scope{Host: c.listenHostOf(s.Name, node), Announced: n.Host, Node: n.Name, Service: s.Name, Ports: ports, IDs: idNumbers(c, s, node), Sockets: c.in.sockets(s, node), Deps: map[string][]config.DepScope{}, NodeAttrs: c.attributes(node),
		State: c.evaluateSelfStateDir(s, node), Files: s.Run != nil && s.Run.Files != nil, Secrets: c.secrets, Budget: &c.used.steps, Credentials: s.Run != nil && len(s.Run.Secrets) > 0, Edition: c.in.Model.Edition}
	for _, links := range []map[string]string{s.ConnectsTo, s.DependsOn} {
		for alias, target := range links {
			sc.Deps[alias] = c.depScopes(s, alias, target, node)
		}
	}
	return sc
}

func (c *composer) depScopes(s *config.Service, alias, target, from string) []config.DepScope {
	user, t := s.Name, c.named[target]
	var out []config.DepScope
	nodes := c.preferredNodes(target, from)
	for _, id := range nodes {
		n := c.in.State.Nodes.At(id)
		ports, _ := c.portNumbers(t, id)
		out = append(out, config.DepScope{Host: c.dependencyHost(serviceOn{user, from}, serviceOn{target, id}), Node: n.Name, Service: target, Ports: ports, IDs: idNumbers(c, t, id), Sockets: c.in.sockets(t, id), Outputs: c.outputs(user, t, id, from)})
		c.addConnectionOutputs(s, alias, out[len(out)-1], id)
	}
	chosen := 0
	if len(nodes) > 1 {
		chosen = slices.Index(nodes, c.chooseDependencyNode(serviceOn{user, from}, target, nodes))
		out[chosen].Chosen = true
	}
	if len(nodes) > 0 && c.usesVirtualAddress(s, from, alias, t) {
		out[chosen].Virtual = c.withVirtualAddress(s, alias, out[chosen], nodes[chosen])
	}
	return out
}

// outputs returns the outputs of t's instance on node id, as service user on node from sees them. Local outputs need the same node.
func (c *composer) outputs(user string, t *config.Service, id, from string) map[string]string {
	typ := types.Of(t.Type)
	if len(typ.Outputs) == 0 {
		return nil
	}
	settings := c.settings(t, id)
	if needsPassword(t.Type, settings) {
		settings = maps.Clone(settings)
		if settings == nil {
			settings = map[string]string{}
		}
		settings[typ.Password.String()] = state.SecretPlaceholder(state.MadeSecret(t.Name))
	}
	all := typ.Values(t.Name, c.dataDirOnNode(t, id), settings)
	if c.usesFirstEdition() {
		delete(all, "password") // like logins, this output came later
	} else if typ.HasLogin() {
		all[types.LoginURL] = typ.URL(t.Name, user, c.dependencyHost(serviceOn{user, from}, serviceOn{t.Name, id}), state.SecretPlaceholder(state.LoginSecret(t.Name, user)), settings)
	}
	for _, o := range typ.Outputs {
		if (id != from || t.Carried) && o.Local {
			delete(all, o.Name)
		}
	}
	return all
}

// settings returns the settings of the container on the node, overridden by those of the service. The result is cached.
func (c *composer) settings(s *config.Service, node string) map[string]string {
	key := s.Name + "/" + node
	if done, ok := c.settled[key]; ok {
		if done == nil {
			c.fail(s.Range, fmt.Sprintf("the settings of service %q depend on themselves, through a cycle of connects_to", s.Name), "Remove one connects_to entry from the cycle, or replace the reference with a literal value.")
		}
		return done
	}
	out := map[string]string{}
	if !s.IsImageServer() {
		maps.Copy(out, inventory.PlainValues(c.info[node].Containers[s.Type]))
	}
	if len(s.Settings) > 0 {
		c.settled[key] = nil
		sc := c.scope(s, node)
		for _, k := range state.SortedKeys(s.Settings) {
			out[k] = c.string(s.Settings[k], sc)
		}
	}
	if s.Replicates() {
		out = c.postgresServerSettings(s, node, out)
	} else if s.Carried {
		c.connectDatabaseToOwnServer(s, node, out)
	}
	c.settled[key] = out
	return out
}

func (c *composer) spec(s *config.Service, node string, index int) state.Spec {
	sc := c.scope(s, node)
	sc.Index = selfIndexValue(s, index)
	ports, scopes := c.portNumbers(s, node)
	uid := c.reserved[state.Reservation{System: c.in.System, Service: s.Name, Resource: "uids"}.Key()].Number
	system := config.SystemOf(sc.NodeAttrs)
	pkg, _ := s.PackageFor(system, c.in.Packages)
	sp := state.Spec{Type: s.Type, Package: pkg, Uses: uses(c, s, system), Host: sc.Host, Ports: ports, Scopes: scopes, UID: uid, Sockets: sc.Sockets, Schema: c.in.schema(s),
		HostPath: s.HostPath}
	for _, resource := range s.IDs {
		if resource != "uids" {
			sp.IDs = append(sp.IDs, c.reserved[c.in.idOf(s, resource, node).Key()])
		}
	}
	if len(s.Packages) > 0 && sp.Package == "" {
		c.fail(s.Range, fmt.Sprintf("the request does not include the package (the files) of service %q", s.Name), "Deploy with the isonomia command, which packs and uploads the files.")
	}
	if s.Run != nil {
		sp.Command = c.strings(s.Run.Command, sc)
		sp.Env = c.stringMap(s.Run.Env, sc)
		sp.Files = c.files(s, sc)
		sp.Dir = c.string(s.Run.Dir, sc)
		sp.User, sp.Grace, sp.StartWait = s.Run.User, s.Run.Grace, s.Run.StartWait
		sp.Launch = s.Run.Launch
	}
	if s.Replicates() {
		sp.Grace = postgresShutdownTimeout
	}
	c.resolveVolumes(s, &sp)
	if h := s.Health; h != nil {
		sp.Health = &state.HealthSpec{HTTP: h.HTTP, TCP: h.TCP, Command: c.strings(h.Command, sc), Port: h.Port,
			Interval: h.Interval, Timeout: h.Timeout, RestartAfter: h.RestartAfter, Retries: h.Retries, StartPeriod: h.StartPeriod}
		if h.Request != nil {
			sp.Health.Host, sp.Health.Headers = h.Request.Host, h.Request.Headers
		}
	}
	if settings := c.settings(s, node); len(settings) > 0 {
		sp.Settings = settings
	}
	var diags config.Diagnostics
	sp.Secrets, diags = given(s, sp, c.secrets, !c.usesFirstEdition())
	c.diags = append(c.diags, diags...)
	return sp
}

// files returns the texts that an instance is given as files.
func (c *composer) files(s *config.Service, sc config.Scope) map[string]string {
	files := c.stringMap(s.Run.Files, sc)
	if len(files) == 0 {
		return nil
	}
	at, size := s.Run.Files.Range(), 0
	for _, name := range state.SortedKeys(files) {
		if size += len(files[name]); !config.ValidFile(name) {
			c.fail(at, fmt.Sprintf("%q is not a valid name for a file of service %q", name, s.Name), `Use a path relative to self.files, such as "conf/web.conf".`)
		}
	}
	switch {
	case size > config.MaxFiles && s.Run.Launch.Templates != "":
		c.fail(at, fmt.Sprintf("the templates of service %q total %d KB, more than the limit of %d KB", s.Name, (size+1023)>>10, config.MaxFiles>>10), config.TemplatesHint)
	case size > config.MaxFiles:
		c.fail(at, fmt.Sprintf("the files of service %q total %d KB, more than the limit of %d KB", s.Name, (size+1023)>>10, config.MaxFiles>>10), "Move the files that are the same on every node into the service's package.")
	}
	return files
}

func (c *composer) strings(e hcl.Expression, sc config.Scope) []string {
	if e == nil {
		return nil
	}
	v, diags := config.EvalStrings(e, sc)
	c.diags = append(c.diags, diags...)
	return v
}

func (c *composer) stringMap(e hcl.Expression, sc config.Scope) map[string]string {
	if e == nil {
		return nil
	}
	v, diags := config.EvalStringMap(e, sc)
	c.diags = append(c.diags, diags...)
	return v
}

func (c *composer) string(e hcl.Expression, sc config.Scope) string {
	if e == nil {
		return ""
	}
	v, diags := config.EvalString(e, sc)
	c.diags = append(c.diags, diags...)
	return v
}

func (c *composer) manifest() diff.Manifest {
	m := diff.Manifest{ConnectsTo: connectionsOf(c.services), OfCompose: c.in.Model.IsCompose(), Counters: c.numbers.moved, Policies: policies(c.services), Returns: c.in.Returns, Moves: c.in.Model.Distribution.Moves, Warnings: c.warnings, Notes: c.notes, Moved: c.moved, Placements: c.explained, Paths: c.paths}
	for _, s := range c.services {
		if s.All || s.State != nil && !s.State.Managed {
			m.NodeBound = append(m.NodeBound, s.Name)
		}
	}
	var all []*state.InstanceSpec // the specs themselves are too large to be sorted
	for _, byNode := range c.instances {
		all = slices.AppendSeq(all, maps.Values(byNode))
	}
	slices.SortFunc(all, func(a, b *state.InstanceSpec) int { return strings.Compare(a.Key, b.Key) })
	m.Instances = slices.Grow(m.Instances, len(all))
	for _, r := range all {
		m.Instances = append(m.Instances, *r)
	}
	c.in.haltWaitingForStoppedJobs(m.Instances)
	c.setReservationProtocols(m.Instances)
	m.Reserve, m.Release = reservationChanges(c.in, c.reserved)
	m.Digest = DigestInstances(m.Instances, query.SortedValues(c.reserved))
	diff.Publish(&m, c.ingresses)
	return m
}

func policies(services []*config.Service) map[string]state.StatePolicy {
	out := map[string]state.StatePolicy{}
	for _, s := range services {
		if s.State != nil && s.State.Managed {
			out[s.Name] = *s.State
		}
	}
	return out
}

func (c *composer) warn(format string, args ...any) {
	c.warnings = append(c.warnings, fmt.Sprintf(format, args...))
}

// note adds a line to the plan, for a fact that needs no action.
func (c *composer) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(c.notes, text) {
		c.notes = append(c.notes, text)
	}
}

func (c *composer) fail(where hcl.Range, summary, hint string) {
	c.diags = append(c.diags, config.Problem(where, summary, hint))
}

// exclusive reports whether the service's instance on a node must be the only one that runs. It must if the model says so, if its
// state is managed, or if it works on the files of an exclusive service.
func (c *composer) exclusive(s *config.Service, node string) bool {
	if s.All || s.Instances > 1 || isHostPath(s) { // a host path never fails over, so it needs no lease
		return false
	}
	if s.Exclusive != nil {
		return *s.Exclusive
	}
	if s.State != nil && s.State.Managed {
		return true
	}
	return slices.ContainsFunc(localUses(c.named, s), func(u localUse) bool {
		return !u.closed && !u.reads && !u.network && c.instance(u.target.Name, node).Exclusive
	})
}
