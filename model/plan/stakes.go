package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Stakes is what one system has on the nodes that are up. It is not safe for concurrent use.
type Stakes struct {
	*composer
	voters Voters
	now    time.Time
	// planned says that the copies count which the policies promise, and not those that exist.
	planned bool

	specs     map[string]*state.InstanceSpec // by service: one of its instances
	hosted    map[string][]*config.Service   // by node id: those with an instance or a replica there
	dataPaths map[string]string              // by service: a path of its node that has data
	rivals    map[string][]rival             // by service
	taken     nodeNeeds
}

// rival is a service with which another cannot share a node, or the value of a node's attribute.
type rival struct{ service, attribute string }

// StakesOf returns the stakes of a deployed system; nil if it has none, or its model cannot be read.
func StakesOf(parse config.Parser, s *state.State, system string, voters Voters, now time.Time) *Stakes {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return nil
	}
	x := &Stakes{voters: voters, now: now}
	return x.gather(composeParsed(s, in, m), (&Plan{System: system}).instancesAfter(s))
}

// Stakes returns those of the system once the plan is carried out and its policies are met; nil if it has none. in has the
// inputs with which the model m was composed.
func (p *Plan) Stakes(s *state.State, in state.Intent, m *config.Model, voters Voters, now time.Time) *Stakes {
	then := *s
	for service, policy := range p.Policies {
		then.Policies = then.Policies.Set(p.System+"/"+service, policy)
	}
	instances := p.instancesAfter(s)
	for _, r := range instances {
		if held := s.Custody.At(r.CustodyKey()); r.Managed && (held.Node != r.Node || held.Carrier != r.Carrier) {
			then.Custody = then.Custody.Set(r.CustodyKey(), state.Custody{Node: r.Node, Carrier: r.Carrier})
		}
	}
	x := &Stakes{voters: voters, now: now, planned: true}
	return x.gather(composeParsed(&then, in, m), instances)
}

func (p *Plan) instancesAfter(s *state.State) (all []*state.InstanceSpec) {
	halted := map[string]bool{}
	for _, h := range p.Halts {
		halted[h.Instance] = h.On
	}
	for r := range s.SystemRefs(p.System) {
		if _, gone := slices.BinarySearch(p.Gone, r.Key); gone || r.Obsolete {
			continue
		}
		spec := &r.InstanceSpec
		if stops, changes := halted[r.Key]; changes {
			spec = new(*spec)
			if spec.Halted = ""; stops {
				spec.Halted = r.Service
			}
		}
		all = append(all, spec)
	}
	for i := range p.Added {
		all = append(all, &p.Added[i])
	}
	return all
}

func (x *Stakes) gather(in Compose, instances []*state.InstanceSpec) *Stakes {
	x.composer = in.composer()
	x.where = map[string][]string{}
	x.specs = map[string]*state.InstanceSpec{}
	x.taken = nodeNeeds{}
	for _, r := range instances {
		if in.State.Nodes.At(r.Node).Down {
			continue
		}
		x.taken.add(r.Node, r.Needs)
		if r.Index == 0 {
			x.specs[r.Service] = r
			x.where[r.Service] = append(x.where[r.Service], r.Node)
		}
	}
	if len(x.specs) == 0 {
		return nil
	}
	if len(x.taken) > 0 {
		x.taken.addInstances(in.State, func(r *state.Instance) bool { return r.System != in.System })
		x.taken.addReplicas(in.State, func(string) bool { return true })
	}
	x.previous = x.where
	x.chooseVersions()
	x.bind()
	x.findRivals()
	x.hosted = map[string][]*config.Service{}
	x.dataPaths = map[string]string{}
	for _, s := range x.services {
		if x.specs[s.Name] != nil {
			x.locate(s)
		}
	}
	return x
}

// locate notes the nodes and the path on which a service relies.
func (x *Stakes) locate(s *config.Service) {
	if x.planned && s.Replicates() {
		x.assumeReplicas(s)
	}
	for _, id := range slices.Concat(x.where[s.Name], x.in.State.Replication.At(x.in.component(s)).Nodes()) {
		x.hosted[id] = append(x.hosted[id], s)
	}
	if path := dataPath(s); path != "" {
		x.dataPaths[s.Name] = x.in.Model.Redact(path)
	}
}

// assumeReplicas writes the replicas that a server can get into the plan's own copy of State, as in sync.
func (x *Stakes) assumeReplicas(s *config.Service) {
	choice := x.replicasOf(s)
	ids := choice.filled(choice.now.Nodes())
	all := state.Replication{Primary: choice.now.Primary}
	for _, id := range ids[:min(len(ids), s.State.Replicas)] {
		all.Replicas = append(all.Replicas, state.Replica{Node: id, Status: state.Sync})
	}
	x.in.State.Replication = x.in.State.Replication.Set(x.in.component(s), all)
}

func (x *Stakes) replicasOf(s *config.Service) *replicaChoice {
	now := x.in.State.Replication.At(x.in.component(s))
	now.Primary = x.where[s.Name][0]
	return &replicaChoice{composer: x.composer, trusted: x.trust(), server: s, now: now, major: majorOf(*x.specs[s.Name]), taken: x.taken, excluded: x.exclusions(s)}
}

func (x *Stakes) findRivals() {
	x.rivals = map[string][]rival{}
	oppose := func(service string, others []string, attribute string) {
		for _, other := range others {
			x.rivals[service] = append(x.rivals[service], rival{other, attribute})
			x.rivals[other] = append(x.rivals[other], rival{service, attribute})
		}
	}
	byPort := map[int][]string{}
	for _, s := range x.services {
		for _, rule := range s.Apart {
			oppose(s.Name, rule.Services, rule.Attribute)
		}
		for _, port := range x.portsToPlace(s) {
			canShare := func(other string) bool {
				return x.canShareNumber(x.fixedPort(s, port), x.fixedPort(x.in.Model.Service(other), port))
			}
			oppose(s.Name, slices.DeleteFunc(slices.Clone(byPort[port]), canShare), "")
			byPort[port] = append(byPort[port], s.Name)
		}
	}
}

func (x *Stakes) policy(s *config.Service) state.StatePolicy {
	return x.in.State.Policy(x.in.System, s.Name)
}

// mirror returns the system's mirror; nil if it has none on a node that is up.
func (x *Stakes) mirror() *config.Service {
	if disk := x.named[state.MirrorService]; disk != nil && disk.IsMirror() && x.specs[disk.Name] != nil {
		return disk
	}
	return nil
}

// MirrorNodes returns the ids of the mirror's primary and replica. The latter is "" if there is no such pair.
func (x *Stakes) MirrorNodes() (primary, replica string) {
	all := x.in.State.Replication.At(state.MirrorKey(x.in.System))
	return all.Primary, cmp.Or(all.Nodes()...)
}

// failsOverWith returns the mirror whose files a service uses, or else the service.
func (x *Stakes) failsOverWith(s *config.Service) *config.Service {
	if s.Mirrored {
		return cmp.Or(x.mirror(), s)
	}
	return s
}

// isStore reports whether a service has data with snapshots, which are not part of a server's.
func (x *Stakes) isStore(s *config.Service) bool {
	return isManaged(s) && !s.Carried && !s.IsMirror() && x.specs[s.Name] != nil
}

// hasUnmanagedData leaves out a container, whose data are those of its guests.
func (x *Stakes) hasUnmanagedData(s *config.Service) bool {
	if s.State == nil || s.State.Managed {
		return false
	}
	g := x.bound[s.Name]
	return g == nil || !slices.ContainsFunc(g.members, func(guest *config.Service) bool { return guest.Container == s.Name })
}

// isLeased reports whether a service stops when there is no leader.
func (x *Stakes) isLeased(s *config.Service) bool {
	r := x.specs[s.Name]
	if x.planned {
		return r.Exclusive && x.leaseTerm(s, x.placedWith(s)) != state.Unlimited
	}
	return state.Leased(x.in.State, state.Instance{InstanceSpec: *r})
}

// promisedCopy returns how often the policy brings a store's data to another node, or else to a remote; 0 = never.
func (x *Stakes) promisedCopy(s *config.Service) (every time.Duration, isBackup bool) {
	canHold := func(id string) bool {
		n := x.in.State.Nodes.At(id)
		return n.Takes() && n.Sick == "" && !slices.Contains(x.where[s.Name], id)
	}
	isCopied := x.policy(s).Copies > 1 && slices.ContainsFunc(x.nodes, canHold)
	if holder := SecondHolder(x.in.State, x.in.System, s.Name); holder != "" && canHold(holder) {
		isCopied = true
	}
	_, isBackedUp := backedUpSince(x.in.State, x.in.System, s.Name)
	switch archives := types.Of(s.Type).Archives; {
	case !isCopied && !isBackedUp:
		return 0, false
	case archives && isCopied:
		return ArchiveEvery, false
	case archives:
		return ArchiveEvery + walGathering, true
	}
	return SnapshotInterval(x.in.State, x.in.System, s.Name), !isCopied
}
