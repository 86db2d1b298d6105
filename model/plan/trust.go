package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Holding is a way in which a node gets the data or the keys of a service. Secrets only go to nodes with instances or replicas.
type Holding int

// Values of Holding: what a node gets of a service.
const (
	HoldTestRestore Holding = iota // the node gets a service's data and secrets for a test restore (a drill or a verification)
	HoldReplica                    // the node gets the live data and the secrets, and runs the service after a failover
	HoldCopy                       // the node gets a snapshot or a WAL chain, with its encryption key
	HoldKey                        // the node gets the encryption key of a service's snapshots
)

// Trust decides which nodes may hold the data and keys of services in one State. It parses a model only to decide about a worker, and caches the
// result. It is not safe for concurrent use.
type Trust struct {
	s                 *state.State
	parse             config.Parser
	composers         map[string]*composer       // the planner of each system, by system name; nil if the system's model cannot be read
	allowedNodesCache map[string]map[string]bool // cached results of nodesAllowedByModel, by component
}

// TrustIn returns a Trust, which decides which nodes may hold a service's data and keys, based on the deployed models.
func TrustIn(parse config.Parser, s *state.State) *Trust {
	return &Trust{s: s, parse: parse, composers: map[string]*composer{}, allowedNodesCache: map[string]map[string]bool{}}
}

// dataAccessRules returns a Trust, which decides which nodes may hold data and keys, based on the new model instead of the deployed one.
func (c *composer) dataAccessRules() *Trust {
	t := TrustIn(config.ParseKnown, c.in.State)
	t.composers[c.in.System] = new(*c)
	return t
}

// Allows reports whether a node may get a component's data or key in the given way. Managers can read everything anyway. A worker gets only what it
// could get by running the service. A dedicated worker gets nothing of other systems.
func (t *Trust) Allows(node, component string, what Holding) bool {
	system, service, _ := state.SplitCustodyKey(component)
	if !t.s.IsMember(node) || !t.s.Nodes.At(node).Accepts(system) {
		return false
	}
	if t.s.Nodes.At(node).Server {
		return true
	}
	switch what {
	case HoldTestRestore:
		return slices.ContainsFunc(t.s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Node == node && !r.Obsolete })
	case HoldReplica, HoldCopy:
		return t.nodesAllowedByModel(component)[node]
	case HoldKey: // A node that had the data keeps the key, because it must still be able to save that data.
		isDue := func(snap state.Snapshot) bool { return !snap.Kind().IsStray() && t.MayHold(node, snap) }
		_, owesCopy := t.s.AwaitedLoss(component, node)
		carrier := t.s.Custody.At(component).Carrier
		hasMirror := state.IsMirror(carrier) && (owesCopy || snapshots.Hosts(t.s, node, carrier))
		return t.s.Keys.At(component).ReadBy(node) || snapshots.Hosts(t.s, node, component) || hasMirror || slices.ContainsFunc(t.s.ComponentSnapshots(component), isDue)
	}
	return false
}

func (t *Trust) nodesAllowedByModel(component string) map[string]bool {
	if nodes, known := t.allowedNodesCache[component]; known {
		return nodes
	}
	nodes := map[string]bool{}
	system, service, _ := state.SplitCustodyKey(component)
	if c := t.composerForSystem(system); c != nil && c.in.Model.Service(service) != nil {
		together := c.servicesSharingNode(c.in.Model.Service(service))
		for _, id := range c.nodes {
			nodes[id] = !slices.ContainsFunc(together, func(s *config.Service) bool { return c.isNodeForbidden(s, id) })
		}
	}
	t.allowedNodesCache[component] = nodes
	return nodes
}

func (t *Trust) composerForSystem(system string) *composer {
	c, known := t.composers[system]
	if !known {
		in, _ := t.s.Intent(system, t.s.Systems.At(system).Intent)
		if m, diags := StoredModel(t.parse, t.s, in); !diags.HasErrors() {
			c = composeParsed(t.s, in, m).composer()
		}
		t.composers[system] = c
	}
	if c != nil && c.bound == nil {
		c.bind()
	}
	return c
}

// servicesSharingNode returns the services whose placement rules also apply to the data of s: a server and its databases, or a volume and its users.
func (c *composer) servicesSharingNode(s *config.Service) []*config.Service {
	if s.Carried {
		s = c.in.Model.Service(s.Container)
	}
	together := slices.Concat(c.colocatedServices(s), c.serverWithHostedServices(s))
	volumes := map[string]bool{}
	for _, v := range together {
		volumes[v.Name] = v.Type == types.Volume
	}
	// A volume is not placed together with users that are undeployed, or that mount it as a host path, but it has their data.
	return append(together, query.FilterServices(c.in.Model.Services, func(user *config.Service) bool {
		return slices.Contains(user.HostPaths, s.Name) || slices.ContainsFunc(user.Binds(), func(b state.Bind) bool { return volumes[b.Shared] })
	})...)
}

// isNodeForbidden reports whether the model or a worker's dedication forbids a node to a service, regardless of installed software and free
// resources.
func (c *composer) isNodeForbidden(s *config.Service, id string) bool {
	n := c.info[id]
	fails := func(k *config.Constraint) bool {
		return inventory.ConstraintViolation(k, n, &config.Budget{Unlimited: true}) != ""
	}
	return !c.in.State.Nodes.At(id).Accepts(c.in.System) || !c.declares(n.Name) || !c.in.pinAllows(s.Name, n.Name) || slices.ContainsFunc(s.Constraints, fails)
}

// MisplacedReplicas returns the nodes that have a replica of a component, but are no longer trusted to get one.
func (t *Trust) MisplacedReplicas(component string) []string {
	return slices.DeleteFunc(t.s.Replication.At(component).Nodes(), func(id string) bool { return !t.s.IsMember(id) || t.Allows(id, component, HoldReplica) })
}

// Readable lists the data, secrets and TLS keys that a node could read, as far as State knows. The lists are sorted.
type Readable struct {
	Data         []string // services whose data the node could read, as SYSTEM/SERVICE
	Secrets      []string // secrets, as SYSTEM/NAME
	Certificates []string // host names whose private TLS key the node has
}

// composeTextInList stands for all sealed texts of a system in a list of secrets.
const composeTextInList = "(the values in its Compose file)"

// ReadableBy returns the data, secrets and keys that are exposed if a node is compromised.
func (t *Trust) ReadableBy(node string) Readable {
	s, n := t.s, t.s.Nodes.At(node)
	data, secrets, hosts := map[string]bool{}, map[string]bool{}, map[string]bool{}
	had := func(component string) {
		for _, key := range append(s.Carried(component), component) {
			data[state.LeaseKeyOf(key)] = true
		}
	}
	for component := range s.Custody.All() {
		if t.Allows(node, component, HoldKey) {
			had(component)
		}
	}
	for _, snap := range s.Snapshots.All() {
		if n.Server || slices.Contains(snap.Holders, node) {
			had(snap.CustodyKey())
		}
	}
	for _, key := range state.SecretsKnownTo(s, node) {
		secrets[key] = true
	}
	for _, r := range s.Instances.Refs("") {
		for name, number := range r.Spec.Secrets { // look up the version of the secret that the instance uses, which may not be the newest
			key := state.SecretKey(r.System, name)
			if version, _ := s.Secrets.At(key).Version(number); version.Readers[node] == nil {
				continue
			}
			if secrets[key] = true; r.Replicates { // For a replica made by an earlier release, only the secrets that were encrypted for the node show that it had the data.
				had(r.CustodyKey())
			}
		}
	}
	for host, need := range certs.CertificateNeeds(s) {
		if gets := n.Server || n.Serves(need.System, need.Ingress); gets && s.Certificates.At(host).Issued.Key != nil {
			hosts[host] = true
		}
	}
	for key := range secrets {
		if system, name, _ := strings.Cut(key, "/"); state.IsSealedText(name) {
			delete(secrets, key)
			secrets[state.SecretKey(system, composeTextInList)] = true
		}
	}
	return Readable{state.SortedKeys(data), state.SortedKeys(secrets), state.SortedKeys(hosts)}
}

// WantedHolders returns the nodes that should store a snapshot. It keeps the current holders that are up and not drained. If the policy wants more,
// it adds managers, and then workers that the model allows. Other zones are preferred only within each of these classes,
// because a worker could lie about its zone. A rendezvous hash breaks ties.
func (t *Trust) WantedHolders(snap state.Snapshot) []string {
	s, component := t.s, snap.CustodyKey()
	copies := s.Policy(snap.System, snap.Service).Copies
	if s.Custody.At(component).Restores(snap) && snapshots.NeedsSecondHolder(s, component) {
		copies = max(copies, 2)
	}
	if snap.Remote != "" { // The backup remote replaces the copy on the service's own node, and all copies once no take-over (failover) would use the snapshot.
		if copies--; !snapshots.ServesNextTakeOver(s, snap) {
			copies = 0
		}
	}
	var wanted []string
	zones := map[string]bool{}
	take := func(id string) {
		wanted = append(wanted, id)
		zones[s.Nodes.At(id).Zone()] = true
	}
	usable := func(id string) bool {
		n, ok := s.Nodes.Get(id)
		return ok && n.Takes() && (snap.Remote == "" || id != s.Custody.At(component).Node)
	}
	holds := func(id string) bool { return slices.Contains(snap.Holders, id) }
	for _, id := range snap.Holders {
		if usable(id) {
			take(id)
		}
	}
	if len(wanted) >= copies {
		return snapshots.WithSecondHolder(s, snap, wanted)
	}
	var rest []string
	for id := range s.Nodes.All() {
		if usable(id) && s.Nodes.At(id).Sick == "" && !holds(id) {
			rest = append(rest, id)
		}
	}
	name := cmp.Or(snap.Archive.Lineage, snap.ID) // all snapshots of a WAL chain go to the nodes with its base backup
	slices.SortFunc(rest, func(a, b string) int {
		return strings.Compare(snapshots.RendezvousRank(name, a), snapshots.RendezvousRank(name, b))
	})
	for _, trusted := range []func(id string) bool{
		func(id string) bool { return s.Nodes.At(id).Server },
		func(id string) bool { return t.Allows(id, component, HoldCopy) },
	} {
		for _, otherZone := range []bool{true, false} {
			for _, id := range rest {
				fits := !otherZone || !zones[s.Nodes.At(id).Zone()]
				if len(wanted) < copies && fits && !slices.Contains(wanted, id) && trusted(id) {
					take(id)
				}
			}
		}
	}
	return wanted
}

// MayHold reports whether a node is entitled to store a snapshot. The node's own claim to hold the snapshot does not count.
func (t *Trust) MayHold(node string, snap state.Snapshot) bool {
	snap.Holders = slices.DeleteFunc(slices.Clone(snap.Holders), func(id string) bool { return id == node })
	return snapshots.Hosts(t.s, node, snap.CustodyKey()) || slices.Contains(t.WantedHolders(snap), node)
}

const maxOtherDrillNodes = 2

// WhyNoDrill returns why a node cannot run a restore drill of members, or "" if it may try. then is the backup's State. A worker only gets the data
// and secrets of services that it ran at the time of the backup, and still runs.
func WhyNoDrill(s, then *state.State, members []state.InstanceSpec, n state.Node) string {
	if n.Down || n.Left || n.Removed {
		return "the node is down"
	}
	trust := TrustIn(config.ParseKnown, s)
	for _, r := range members {
		if couldReadThen := n.Server || r.Node == n.ID; !couldReadThen || !trust.Allows(n.ID, r.CustodyKey(), HoldTestRestore) {
			return fmt.Sprintf("the node is a worker, and is not allowed to receive the data and secrets of %s", r.Service)
		}
		if arch := then.Nodes.At(r.Node).Attributes[state.AttrArch]; (types.Runs(r.Spec.Type) || r.IsImageServer()) && arch != "" && arch != n.Attributes[state.AttrArch] {
			return fmt.Sprintf("%s needs the CPU architecture %s", r.Service, arch)
		}
	}
	return n.TakesNothingNew()
}

// DrillNodes returns the ids of the nodes that should attempt a restore drill, in order: the best equipped ones, and last home, the service's own
// node.
func DrillNodes(s, then *state.State, members []state.InstanceSpec, home string) []string {
	var others []string
	lacks := map[string]int{}
	for id, n := range s.Nodes.All() {
		if id == home || n.Draining || WhyNoDrill(s, then, members, n) != "" {
			continue
		}
		others = append(others, id)
		for _, r := range members {
			if !r.IsImageServer() && !query.NodeAnnounces(n, state.AttrModules, r.Spec.Type) || (r.Spec.Launch.Image || r.Spec.Launch.Nix) && n.Attributes[state.AttrImages] == "no" ||
				r.Spec.Launch.Container.Enabled && !n.RunsContainers() {
				lacks[id]++
			}
		}
	}
	slices.SortFunc(others, func(a, b string) int { return cmp.Or(lacks[a]-lacks[b], cmp.Compare(s.NodeName(a), s.NodeName(b))) })
	others = others[:min(len(others), maxOtherDrillNodes)]
	if n, ok := s.Nodes.Get(home); ok && WhyNoDrill(s, then, members, n) == "" {
		return append(others, home)
	}
	return others
}

// DrillAllowedOn removes from a restore drill the services that a node cannot run, or whose data the node may not receive. s is the current State.
func DrillAllowedOn(d drills.DrillScope, s *state.State, n state.Node) drills.DrillScope {
	return d.WithoutRefused(func(then *state.State, members []state.InstanceSpec) string {
		if why := WhyNoDrill(s, then, members, n); why != "" {
			return "on " + n.Name + ": " + why
		}
		return ""
	})
}

// Verifier returns the node that verifies a snapshot on request: the service's node, or else a holder that is up, or "" if there is none. r is the
// service's instance, with an empty key if the service is not deployed.
func Verifier(s *state.State, snap state.Snapshot) (node string, r state.Instance) {
	for _, o := range s.ServiceInstances(snap.System, snap.Service) {
		if !o.Obsolete && o.Container == snap.Container {
			r = o
		}
	}
	trust := TrustIn(config.ParseKnown, s)
	trusted := slices.DeleteFunc(slices.Clone(snap.Holders), func(id string) bool { return !trust.Allows(id, snap.CustodyKey(), HoldTestRestore) })
	for _, id := range slices.Concat([]string{r.Node}, trusted, snap.Holders) { // Untrusted nodes that store the snapshot are tried last: verifying it gives them no further data.
		if n, ok := s.Nodes.Get(id); ok && !n.Down {
			return id, r
		}
	}
	return "", r
}
