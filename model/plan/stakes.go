package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Stakes holds a system's services and data on the nodes that are up, to estimate the cost of node failures. It is not safe for concurrent use.
type Stakes struct {
	*composer
	voters Voters
	now    time.Time
	// planned is set when judging a plan, which counts the data copies that the snapshot policies will create instead of the existing ones.
	planned bool

	specs             map[string]*state.InstanceSpec // one instance of each service, by service name
	servicesByNode    map[string][]*config.Service   // the services with an instance or a replica on each node, by node id
	dataPaths         map[string]string              // a host path with data of each service, by service name
	antiAffinityPeers map[string][]antiAffinityPeer  // the services that each service must be kept apart from
	usedResources     resourcesByNode
}

// antiAffinityPeer is a service with which another service must not share a node, or the value of a node attribute.
type antiAffinityPeer struct{ service, attribute string }

// StakesOf returns the Stakes of a deployed system. It returns nil if the system has no instance on a node that is up, or its model cannot be read.
func StakesOf(parse config.Parser, s *state.State, system string, voters Voters, now time.Time) *Stakes {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return nil
	}
	x := &Stakes{voters: voters, now: now}
	return x.loadModelAndPlacement(composeParsed(s, in, m), instancesAfterDeployment((&diff.Plan{System: system}), s))
}

// StakesAfter returns the input for estimating the cost of node failures after the plan is carried out and its policies are met, or nil if the system has
// no instances. in has the inputs from which the plan for the model m was made.
func StakesAfter(p *diff.Plan, s *state.State, in state.Intent, m *config.Model, voters Voters, now time.Time) *Stakes {
	then := *s
	for service, policy := range p.Policies {
		then.Policies = then.Policies.Set(p.System+"/"+service, policy)
	}
	instances := instancesAfterDeployment(p, s)
	for _, r := range instances {
		if held := s.Custody.At(r.CustodyKey()); r.Managed && (held.Node != r.Node || held.Carrier != r.Carrier) {
			then.Custody = then.Custody.Set(r.CustodyKey(), state.Custody{Node: r.Node, Carrier: r.Carrier})
		}
	}
	x := &Stakes{voters: voters, now: now, planned: true}
	return x.loadModelAndPlacement(composeParsed(&then, in, m), instances)
}

func instancesAfterDeployment(p *diff.Plan, s *state.State) (all []*state.InstanceSpec) {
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

func (x *Stakes) loadModelAndPlacement(in Compose, instances []*state.InstanceSpec) *Stakes {
	x.composer = in.composer()
	x.where = map[string][]string{}
	x.specs = map[string]*state.InstanceSpec{}
	x.usedResources = resourcesByNode{}
	for _, r := range instances {
		if in.State.Nodes.At(r.Node).Down {
			continue
		}
		x.usedResources.add(r.Node, r.Needs)
		if r.Index == 0 {
			x.specs[r.Service] = r
			x.where[r.Service] = append(x.where[r.Service], r.Node)
		}
	}
	if len(x.specs) == 0 {
		return nil
	}
	if len(x.usedResources) > 0 {
		x.usedResources.addInstanceNeeds(in.State, func(r *state.Instance) bool { return r.System != in.System })
		x.usedResources.addReplicaNeeds(in.State, func(string) bool { return true })
	}
	x.previous = x.where
	x.chooseServerMajorVersions()
	x.bind()
	x.findAntiAffinityPeers()
	x.servicesByNode = map[string][]*config.Service{}
	x.dataPaths = map[string]string{}
	for _, s := range x.services {
		if x.specs[s.Name] != nil {
			x.recordServiceLocation(s)
		}
	}
	return x
}

func (x *Stakes) recordServiceLocation(s *config.Service) {
	if x.planned && s.Replicates() {
		x.assumeReplicasInSync(s)
	}
	for _, id := range slices.Concat(x.where[s.Name], x.in.State.Replication.At(x.in.custodyKeyOf(s)).Nodes()) {
		x.servicesByNode[id] = append(x.servicesByNode[id], s)
	}
	if path := firstWrittenHostPath(s); path != "" {
		x.dataPaths[s.Name] = x.in.Model.Redact(path)
	} else if isHostPath(s) && !s.State.SharedPath {
		x.dataPaths[s.Name] = x.in.Model.Redact(s.HostPath)
	}
}

// assumeReplicasInSync adds the replicas that a server can get to the plan's private copy of State, marked as in sync.
func (x *Stakes) assumeReplicasInSync(s *config.Service) {
	choice := x.replicaPlannerFor(s)
	ids := choice.fillToReplicaCount(choice.replication.Nodes())
	all := state.Replication{Primary: choice.replication.Primary}
	for _, id := range ids[:min(len(ids), s.State.Replicas)] {
		all.Replicas = append(all.Replicas, state.Replica{Node: id, Status: state.Sync})
	}
	x.in.State.Replication = x.in.State.Replication.Set(x.in.custodyKeyOf(s), all)
}

func (x *Stakes) replicaPlannerFor(s *config.Service) *replicaPlanner {
	now := x.in.State.Replication.At(x.in.custodyKeyOf(s))
	now.Primary = x.where[s.Name][0]
	return &replicaPlanner{composer: x.composer, trusted: x.dataAccessRules(), server: s, replication: now, major: query.MajorVersion(*x.specs[s.Name]), taken: x.usedResources, excluded: x.nodeExclusionReasons(s)}
}

func (x *Stakes) findAntiAffinityPeers() {
	x.antiAffinityPeers = map[string][]antiAffinityPeer{}
	oppose := func(service string, others []string, attribute string) {
		for _, other := range others {
			x.antiAffinityPeers[service] = append(x.antiAffinityPeers[service], antiAffinityPeer{other, attribute})
			x.antiAffinityPeers[other] = append(x.antiAffinityPeers[other], antiAffinityPeer{service, attribute})
		}
	}
	byPort := map[int][]string{}
	for _, s := range x.services {
		for _, rule := range s.Apart {
			oppose(s.Name, rule.Services, rule.Attribute)
		}
		for _, port := range x.fixedPortsForPlacement(s) {
			canShare := func(other string) bool {
				return x.canSharePortNumber(x.fixedPortReservation(s, port), x.fixedPortReservation(x.in.Model.Service(other), port))
			}
			oppose(s.Name, slices.DeleteFunc(slices.Clone(byPort[port]), canShare), "")
			byPort[port] = append(byPort[port], s.Name)
		}
	}
}

func (x *Stakes) dataPolicyOf(s *config.Service) state.StatePolicy {
	return x.in.State.Policy(x.in.System, s.Name)
}

// mirrorService returns the system's mirror, or nil if it has none on a node that is up.
func (x *Stakes) mirrorService() *config.Service {
	if disk := x.named[state.MirrorService]; disk != nil && disk.IsMirror() && x.specs[disk.Name] != nil {
		return disk
	}
	return nil
}

// MirrorNodes returns the node ids of the mirror's primary and replica. replica is "" if the mirror has none.
func (x *Stakes) MirrorNodes() (primary, replica string) {
	all := x.in.State.Replication.At(state.MirrorKey(x.in.System))
	return all.Primary, cmp.Or(all.Nodes()...)
}

// failoverUnitOf returns the mirror that stores a service's files, or else the service itself.
func (x *Stakes) failoverUnitOf(s *config.Service) *config.Service {
	if s.Mirrored {
		return cmp.Or(x.mirrorService(), s)
	}
	return s
}

// hasOwnSnapshots reports whether a service is a volume or database with snapshots of its own, rather than as part of a server.
func (x *Stakes) hasOwnSnapshots(s *config.Service) bool {
	return query.IsManaged(s) && !s.Carried && !s.IsMirror() && x.specs[s.Name] != nil && !x.hasOnlyProjectFiles(s)
}

// hasOnlyProjectFiles reports whether a service is a volume that another node would make again from the project's files.
func (x *Stakes) hasOnlyProjectFiles(s *config.Service) bool {
	return !s.Mirrored && x.hasListing(s.Name) && x.in.State.IsUnchangedMount(x.in.custodyKeyOf(s))
}

// hasUnmanagedData reports whether a service has data without snapshots. A server that hosts other services does not count, because the data is
// theirs.
func (x *Stakes) hasUnmanagedData(s *config.Service) bool {
	if s.State == nil || s.State.Managed {
		return false
	}
	g := x.bound[s.Name]
	return g == nil || !slices.ContainsFunc(g.members, func(guest *config.Service) bool { return guest.Container == s.Name })
}

// stopsWithoutLeader reports whether a service runs under a lease, and so stops when the cluster has no leader.
func (x *Stakes) stopsWithoutLeader(s *config.Service) bool {
	r := x.specs[s.Name]
	if x.planned {
		return r.Exclusive && x.leaseTerm(s, x.colocatedServices(s)) != state.Unlimited
	}
	return state.Leased(x.in.State, state.Instance{InstanceSpec: *r})
}

// scheduledCopyInterval returns how often a service's data is copied to another node, or else to a backup remote. 0 means never.
func (x *Stakes) scheduledCopyInterval(s *config.Service) (every time.Duration, isBackup bool) {
	trust := x.dataAccessRules()
	canHold := func(id string) bool {
		n := x.in.State.Nodes.At(id)
		return n.Takes() && n.Sick == "" && !slices.Contains(x.where[s.Name], id) && trust.Allows(id, x.in.custodyKeyOf(s), HoldCopy)
	}
	isCopied := x.dataPolicyOf(s).Copies > 1 && slices.ContainsFunc(x.nodes, canHold)
	if holder := snapshots.SecondHolder(x.in.State, x.in.System, s.Name); holder != "" && canHold(holder) {
		isCopied = true
	}
	_, isBackedUp := snapshots.BackedUpSince(x.in.State, x.in.System, s.Name)
	switch archives := types.Of(s.Type).Archives; {
	case !isCopied && !isBackedUp:
		return 0, false
	case archives && isCopied:
		return snapshots.ArchiveEvery, false
	case archives:
		return snapshots.ArchiveEvery + snapshots.WALBatchWindow, true
	}
	return snapshots.SnapshotInterval(x.in.State, x.in.System, s.Name), !isCopied
}

// Disagreements warns of each server or mirror that would fail over with all its writes, while another volume or database of its application would go
// back to a snapshot. source is the source of the model.
func (x *Stakes) Disagreements(source state.Source) (warnings []string) {
	stores := query.FilterServices(x.services, x.hasOwnSnapshots)
	hasHeir := func(s *config.Service) bool {
		return (s.Replicates() || s.OnMirror()) && state.Heir(x.in.State, x.in.custodyKeyOf(s)).HasAll()
	}
	servers := query.FilterServices(x.services, func(s *config.Service) bool { return s.Replicates() && x.specs[s.Name] != nil && hasHeir(s) })
	if len(servers) == 0 {
		return nil
	}
	goBack := query.FilterServices(stores, func(s *config.Service) bool {
		every, _ := x.scheduledCopyInterval(s)
		return !hasHeir(s) && (every > 0 || x.dataPolicyOf(s).Copies > 1)
	})
	joined := func(s *config.Service) []*config.Service {
		next := slices.Clone(x.clientServicesOf(s.Name))
		for _, name := range query.LinkedServices(s) {
			next = append(next, cmp.Or(x.named[name], s)) // the linked service may be undeployed
		}
		return next
	}
	for _, server := range servers {
		names := query.ServiceNames(goBack)
		if !query.IsComposeProject(source) {
			names = query.Intersect(names, query.ServiceNames(reachableServices([]*config.Service{server}, map[string]bool{}, joined)))
		}
		if len(names) > 0 && server.IsMirror() {
			warnings = append(warnings, fmt.Sprintf("if a node dies, the mirror fails over without losing a write, but %s would go back in time to a snapshot: "+
				"one part of the data may then refer to files or records that the other part lacks. Use a mirror or replicas for all of the data", query.ShortList(names)))
		} else if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("if a node dies, %s fails over without losing a commit, but %s would go back in time to a snapshot: "+
				"database rows may then refer to files or records that no longer exist. More frequent snapshots (the setting every) narrow the gap", server.Name, query.ShortList(names)))
		}
	}
	return warnings
}
