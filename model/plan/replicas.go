package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

type replicaPlanner struct {
	*composer
	server      *config.Service
	trusted     *Trust
	replication state.Replication
	major       int
	taken       resourcesByNode   // resources used by everything except this server's replicas
	excluded    map[string]string // why the model excludes each node, by node id
	failing     []string          // nodes whose replica has had a problem for too long
}

// deployedReplicaPlanner returns the replicaPlanner for a deployed server, or nil if there is no such server.
func deployedReplicaPlanner(parse config.Parser, s *state.State, component string) *replicaPlanner {
	system, service, _ := state.SplitCustodyKey(component)
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	r := query.NewestInstance(s, component)
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() || !r.Replicates || m.Service(service) == nil {
		return nil
	}
	c := composeParsed(s, in, m).composer()
	x := &replicaPlanner{composer: c, trusted: c.dataAccessRules(), server: c.in.Model.Service(service), replication: s.Replication.At(component), major: query.MajorVersion(r), taken: resourcesByNode{}}
	x.replication.Primary, x.excluded = cmp.Or(x.replication.Primary, r.Node), c.nodeExclusionReasons(x.server)
	if len(deployedReplicaResourceNeeds(s, r)) > 0 {
		x.taken.addInstanceNeeds(s, func(o *state.Instance) bool {
			isOnIt := o.Mirrored && o.FailoverKey() == component
			return o.Key != r.Key && !isOnIt
		})
		x.taken.addReplicaNeeds(s, func(other string) bool { return other != component })
	}
	for _, replica := range x.replication.Replicas {
		if replica.Problem != "" {
			x.failing = append(x.failing, replica.Node)
		}
	}
	return x
}

// nodeExclusionReasons returns, by node id, why the model keeps a server or its databases off a node. It ignores stickiness and data ownership, which bind
// only the primary, and pins, which Trust checks.
func (c *composer) nodeExclusionReasons(server *config.Service) map[string]string {
	free, m := *c, *c.in.Model
	m.Distribution.Pin, m.Distribution.Sticky = nil, config.StickyNone
	free.in.Model, free.versions, free.used.steps = &m, nil, config.Budget{Unlimited: true}
	free.in.State = WithNodes(c.in.State, func(n state.Node) state.Node { n.Sick, n.Away = "", 0; return n }, c.sick...)
	why := map[string]string{}
	for _, s := range c.serverWithHostedServices(server) {
		stateless := *s
		stateless.State = nil
		for _, id := range c.nodes {
			why[id] = cmp.Or(why[id], free.mismatch(&stateless, id), lackOf(s, c.info[id]))
		}
	}
	return why
}

// reasonNodeCannotHostReplica returns why a node cannot get a replica, or why its replica must be replaced. Otherwise it returns "".
func (x *replicaPlanner) reasonNodeCannotHostReplica(id string) string {
	n := x.in.State.Nodes.At(id)
	replica, has := x.replication.Replica(id)
	switch {
	case n.Left || n.Removed:
		return "the node has left the cluster"
	case n.Down && (n.Fenced || !has):
		return "the node is down"
	case n.Draining:
		return "the node is drained"
	case !n.Accepts(x.in.System):
		return dedicatedWorkerReason
	case x.excluded[id] == "" && !x.trusted.Allows(id, x.in.custodyKeyOf(x.server), HoldReplica):
		return "the node is a worker, and the service is not pinned to it"
	case slices.Contains(x.failing, id):
		return replica.Problem
	case !has && n.TakesNothingNew() != "", n.Sick != "" && replica.Status != state.Sync:
		return n.TakesNothingNew()
	case x.server.HasClosedPort() && !n.Redirects() && x.firewallRejectsNode(x.replication.Primary, id):
		return "the node cannot reach the primary's closed port (open to the cluster only), because that requires an agent with root and BPF"
	}
	why := cmp.Or(x.excluded[id], x.whyDataIncompatibleWithNode(x.server, majorVersions{x.major, x.major}, x.replication.Primary, id), x.portConflict(x.server, id))
	if why != "" || has {
		return why
	}
	needs := x.replicaResourceNeeds(x.server, id)
	for _, name := range state.SortedKeys(needs) {
		if x.nodeResourceCapacity(id, name)-x.taken[id][name] < needs[name] {
			return "the node does not have enough " + name + " left"
		}
	}
	return ""
}

func (x *replicaPlanner) unsuitableNodesWithReasons() (all []diff.NodeReason) {
	for _, id := range x.nodes {
		if why := x.reasonNodeCannotHostReplica(id); why != "" && id != x.replication.Primary {
			all = append(all, diff.NodeReason{Node: id, Why: why})
		}
	}
	return all
}

func (x *replicaPlanner) usableNodes(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == x.replication.Primary || x.reasonNodeCannotHostReplica(id) != "" })
}

// fillToReplicaCount returns the usable nodes among ids, and adds the best other nodes until the policy has enough replicas or none is left.
func (x *replicaPlanner) fillToReplicaCount(ids []string) []string {
	s, pins := x.in.State, x.pinnedNodes(x.server)
	load := map[string]int{}
	for _, all := range s.Replication.All() {
		for _, id := range append(all.Nodes(), all.Primary) {
			load[id]++
		}
	}
	ids = x.usableNodes(ids)
	rank := func(id string) []int {
		near := slices.DeleteFunc(append([]string{x.replication.Primary}, ids...), func(other string) bool { return x.zone(other) != x.zone(id) })
		return []int{zeroIfPreferred(slices.Contains(pins, id)), len(missingExtensions(s, x.major, x.replication.Primary, id)),
			zeroIfPreferred(s.Nodes.At(id).Role() == state.RoleManager), len(near), load[id]}
	}
	for rest := x.usableNodes(x.nodes); len(ids) < x.server.State.Replicas; {
		if rest = slices.DeleteFunc(rest, func(id string) bool { return slices.Contains(ids, id) }); len(rest) == 0 {
			break
		}
		ids = append(ids, slices.MinFunc(rest, func(a, b string) int { return slices.Compare(rank(a), rank(b)) }))
	}
	return ids
}

func zeroIfPreferred(preferred bool) int {
	if preferred {
		return 0
	}
	return 1
}

// switchoverTargetNode returns the node to which the server should switch over: that of its newest instance, or a pinned one. It returns "" for no switchover.
func (x *replicaPlanner) switchoverTargetNode() string {
	s, key := x.in.State, x.in.custodyKeyOf(x.server)
	if held := s.Custody.At(key); x.replication.Promoting || held.NextTimeline() != held.Timeline {
		return ""
	}
	if to := query.NewestInstance(s, key).Node; to != x.replication.Primary && s.IsMember(to) {
		return to
	}
	if pins := x.pinnedNodes(x.server); !slices.Contains(pins, x.replication.Primary) {
		return cmp.Or(x.usableNodes(slices.Concat(query.Intersect(pins, x.replication.Nodes()), pins))...)
	}
	return ""
}

// wantedReplicaNodes returns the nodes that should have replicas now. A replica is removed only once enough others are in sync.
func (x *replicaPlanner) wantedReplicaNodes() []string {
	policy, next, ids := x.server.State, x.switchoverTargetNode(), x.replication.Nodes()
	add := func(id string) {
		if id != "" && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	add(next)
	good := x.fillToReplicaCount(ids)
	for _, id := range good {
		add(id)
	}
	synced := slices.DeleteFunc(query.Intersect(good, x.replication.Nodes(state.Sync)), func(id string) bool { return id == next || x.in.State.Nodes.At(id).Down })
	excess := len(ids) - 2*state.MaxReplicas
	return slices.DeleteFunc(ids, func(id string) bool {
		switch n := x.in.State.Nodes.At(id); {
		case id == next:
			return false
		case len(synced) >= policy.Replicas:
			return !slices.Contains(synced[:policy.Replicas], id)
		case n.Left || n.Removed, x.excluded[id] != "" && len(good) < policy.Replicas && !policy.Strict:
			return true
		case excess > 0 && !slices.Contains(good, id) && !slices.Contains(x.replication.Nodes(state.Sync), id):
			excess--
			return true
		}
		return false
	})
}

// WantedReplicas returns the nodes that should have replicas of a server. failing lists the nodes whose replica has had a problem for too long.
func WantedReplicas(parse config.Parser, s *state.State, component string, failing []string) []string {
	all := s.Replication.At(component)
	if s.Nodes.At(all.Primary).Down { // Without the primary, no new replica could get data, and an existing one may have the only copy.
		return all.Nodes()
	}
	if s.AwaitsConversion(component) { // Keep the replicas, because the primary may fail before its data is converted.
		return all.Nodes()
	}
	system, service, _ := state.SplitCustodyKey(component)
	if s.PolicyOf(component).Replicas == 0 && !slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Replicates && (!r.Obsolete || r.Phase.Alive()) }) {
		return nil
	}
	x := deployedReplicaPlanner(parse, s, component)
	if x == nil || all.Primary == "" || slices.ContainsFunc(all.Replicas, func(x state.Replica) bool { return x.Whole }) || all.Failure != "" {
		return all.Nodes()
	}
	x.failing = failing
	if x.server.IsMirror() {
		return x.wantedMirrorReplica()
	}
	return x.wantedReplicaNodes()
}

// ReplicaObstacles returns the nodes that cannot have a replica of a server, in name order, each with a reason such as
// "the node has PostgreSQL 17, but the data needs version 15".
func ReplicaObstacles(parse config.Parser, s *state.State, component string) []diff.NodeReason {
	if x := deployedReplicaPlanner(parse, s, component); x != nil {
		return x.unsuitableNodesWithReasons()
	}
	return nil
}

func (x *replicaPlanner) describeUnsuitableNodes() string {
	var reasons []string
	all := x.unsuitableNodesWithReasons()
	for _, o := range all[:min(len(all), maxObstacles)] {
		reasons = append(reasons, x.info[o.Node].Name+": "+o.Why)
	}
	return cmp.Or(strings.Join(reasons, "; "), "the cluster has no other node")
}

func (c *composer) checkEnoughNodesForReplicas() {
	if !slices.ContainsFunc(c.services, (*config.Service).Replicates) {
		return
	}
	taken := resourcesByNode{}
	taken.addInstanceNeeds(c.in.State, func(r *state.Instance) bool { return r.System != c.in.System })
	taken.addReplicaNeeds(c.in.State, func(component string) bool { return !strings.HasPrefix(component, c.in.System+"/") })
	for _, slots := range c.instances {
		for _, r := range slots {
			taken.add(r.Node, r.Needs)
		}
	}
	for _, s := range c.services {
		if !s.Replicates() || len(c.where[s.Name]) == 0 {
			continue
		}
		if s.IsMirror() && !c.in.Adapt && c.rejectHostPathsWithMirror(s) {
			continue
		}
		x := &replicaPlanner{composer: c, trusted: c.dataAccessRules(), server: s, replication: c.in.State.Replication.At(c.in.custodyKeyOf(s)), major: c.versions[s.Name].wanted, taken: taken, excluded: c.nodeExclusionReasons(s)}
		x.warnOfMissingExtensions(c.where[s.Name][0])
		x.replication.Primary = c.where[s.Name][0]
		ids := x.fillToReplicaCount(x.replication.Nodes())
		for _, id := range ids[:min(len(ids), s.State.Replicas)] {
			taken.add(id, c.replicaResourceNeeds(s, id))
			x.warnOfMissingExtensions(id)
		}
		for _, id := range x.trusted.MisplacedReplicas(c.in.custodyKeyOf(s)) {
			if x.excluded[id] == "" && s.State.Replicas > 0 {
				c.warn("%s has a replica on the worker %s, which is not in the service's pin: that replica is removed once another replica is in sync", s.Name, c.info[id].Name)
			}
		}
		if len(ids) < s.State.Replicas {
			x.reportReplicaShortage(len(ids))
		}
	}
}

func (x *replicaPlanner) warnOfMissingExtensions(id string) {
	if missing := missingExtensions(x.in.State, x.major, x.replication.Primary, id); len(missing) > 0 && !x.server.IsMirror() {
		x.warn("node %s lacks PostgreSQL extensions that node %s has (%s): install the extensions that %s uses", x.info[id].Name, x.info[x.replication.Primary].Name, query.ShortList(missing), x.server.Name)
	}
}

// reportReplicaShortage rejects a strict server with too few nodes for its replicas. It only warns if the server is not strict, or the deployment has
// not caused the shortage.
func (x *replicaPlanner) reportReplicaShortage(possible int) {
	if x.server.IsMirror() {
		x.reportMissingMirrorReplica()
		return
	}
	s, key := x.server, x.in.custodyKeyOf(x.server)
	was := x.in.State.PolicyOf(key)
	misplaced := x.trusted.MisplacedReplicas(key)
	kept := slices.DeleteFunc(x.replication.Nodes(), func(id string) bool {
		tolerated := slices.Contains(misplaced, id) && x.excluded[id] == ""
		return x.in.State.Nodes.At(id).Takes() && !tolerated
	})
	if !s.State.Strict || x.in.Adapt || was.Strict && possible+len(kept) >= s.State.Replicas {
		x.warn("%s has %s%d, but there are suitable nodes for only %d (%s)", s.Name, x.inLanguage("replicas: ", "replicas = "), s.State.Replicas, possible, x.describeUnsuitableNodes())
		return
	}
	d := config.Problem(s.Range, fmt.Sprintf("service %q is strict with %s%d, but there are suitable nodes for only %d", s.Name, x.inLanguage("replicas: ", "replicas = "), s.State.Replicas, possible), "Add a node, lower replicas, or remove strict.")
	d.Detail = x.describeUnsuitableNodes() + "."
	x.diags = append(x.diags, d)
}
