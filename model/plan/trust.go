package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Holding is a way in which a node has the data or the keys of a service. Secrets go only with instances and replicas.
type Holding int

// Holdings.
const (
	HoldTestRestore Holding = iota // the data, restored with the secrets for a drill or a verification
	HoldReplica                    // the live data and the secrets; the service itself after a failover
	HoldCopy                       // a snapshot or a chain, with its key
	HoldKey                        // the key of the snapshots
)

// Trust decides which nodes may hold the data and keys of services in one State. It reads a model only where a worker
// is in question, and then once. It is not safe for concurrent use.
type Trust struct {
	s         *state.State
	parse     config.Parser
	composers map[string]*composer       // by system; nil if its model cannot be read
	admits    map[string]map[string]bool // results of admitted
}

// TrustIn returns the Trust of the deployed models.
func TrustIn(parse config.Parser, s *state.State) *Trust {
	return &Trust{s: s, parse: parse, composers: map[string]*composer{}, admits: map[string]map[string]bool{}}
}

// trust returns the Trust of the model that is being composed.
func (c *composer) trust() *Trust {
	t := TrustIn(config.ParseKnown, c.in.State)
	t.composers[c.in.System] = new(*c)
	return t
}

// Allows reports whether a node may be given something of a component. Managers can read everything anyway. A worker gets
// only what it could get by running the service, and copies that could not be made otherwise. A dedicated worker gets
// nothing of other systems.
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
	case HoldReplica:
		return t.admitted(component)[node]
	case HoldCopy:
		return t.admitted(component)[node] || t.lacksHolders(component, t.s.PolicyOf(component).Copies)
	case HoldKey: // a node that had the data must still be able to save them
		isDue := func(snap state.Snapshot) bool { return !snap.Kind().IsStray() && t.MayHold(node, snap) }
		_, owesCopy := t.s.AwaitedLoss(component, node)
		carrier := t.s.Custody.At(component).Carrier
		hasMirror := state.IsMirror(carrier) && (owesCopy || Hosts(t.s, node, carrier))
		return t.s.Keys.At(component).ReadBy(node) || Hosts(t.s, node, component) || hasMirror || slices.ContainsFunc(t.s.ComponentSnapshots(component), isDue)
	}
	return false
}

// lacksHolders reports whether the cluster has fewer trusted nodes than a component has copies. A node that is down counts:
// a key cannot be taken back once its reboot is over. A manager that the model has no use for may be drained for good.
func (t *Trust) lacksHolders(component string, copies int) bool {
	trusted := 0
	for id, n := range t.s.Nodes.Refs("") {
		if n.Left || n.Removed {
			continue
		}
		if offersRoom := n.Server && !n.Draining; offersRoom || t.admitted(component)[id] {
			trusted++
		}
	}
	return trusted < copies
}

// admitted returns the nodes on which the model lets a component's data be, by id.
func (t *Trust) admitted(component string) map[string]bool {
	if nodes, known := t.admits[component]; known {
		return nodes
	}
	nodes := map[string]bool{}
	system, service, _ := state.SplitCustodyKey(component)
	if c := t.composerOf(system); c != nil && c.in.Model.Service(service) != nil {
		together := c.sharingNode(c.in.Model.Service(service))
		for _, id := range c.nodes {
			nodes[id] = !slices.ContainsFunc(together, func(s *config.Service) bool { return c.keepsOff(s, id) })
		}
	}
	t.admits[component] = nodes
	return nodes
}

func (t *Trust) composerOf(system string) *composer {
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

// sharingNode returns the services whose rules bind the data of s: a server and its databases, a volume and its users.
func (c *composer) sharingNode(s *config.Service) []*config.Service {
	if s.Carried {
		s = c.in.Model.Service(s.Container)
	}
	return slices.Concat(c.placedWith(s), c.withDatabases(s))
}

// keepsOff reports whether the model or a worker's dedication forbids a node to a service, whatever is installed or free there.
func (c *composer) keepsOff(s *config.Service, id string) bool {
	n := c.info[id]
	fails := func(k *config.Constraint) bool { return violated(k, n, &config.Budget{Unlimited: true}) != "" }
	return !c.in.State.Nodes.At(id).Accepts(c.in.System) || !c.declares(n.Name) || !c.in.pinAllows(s.Name, n.Name) || slices.ContainsFunc(s.Constraints, fails)
}

// MisplacedReplicas returns the nodes that have a replica which they would not be given now.
func (t *Trust) MisplacedReplicas(component string) []string {
	return slices.DeleteFunc(t.s.Replication.At(component).Nodes(), func(id string) bool { return !t.s.IsMember(id) || t.Allows(id, component, HoldReplica) })
}

// Readable is what a node could read, as far as State knows. The lists are sorted.
type Readable struct {
	Data         []string // SYSTEM/SERVICE
	Secrets      []string // SYSTEM/NAME
	Certificates []string // hosts, for their keys
}

// ReadableBy returns what is exposed if a node was broken into.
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
		for name, number := range r.Spec.Secrets { // the value in use may not be the newest
			key := state.SecretKey(r.System, name)
			if version, _ := s.Secrets.At(key).Version(number); version.Readers[node] == nil {
				continue
			}
			if secrets[key] = true; r.Replicates { // a replica of an earlier release left no other trace
				had(r.CustodyKey())
			}
		}
	}
	for host, need := range CertificateNeeds(s) {
		if gets := n.Server || n.Serves(need.System, need.Ingress); gets && s.Certificates.At(host).Issued.Key != nil {
			hosts[host] = true
		}
	}
	return Readable{state.SortedKeys(data), state.SortedKeys(secrets), state.SortedKeys(hosts)}
}
