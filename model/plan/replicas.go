package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// replicaChoice has what decides on the nodes of one server's replicas.
type replicaChoice struct {
	*composer
	server   *config.Service
	trusted  *Trust
	now      state.Replication
	major    int
	taken    nodeNeeds         // by everything but this server's replicas
	excluded map[string]string // see exclusions
	failing  []string          // nodes whose Problem has lasted
}

// deployedChoice returns the choice for a deployed server; nil if there is none.
func deployedChoice(parse config.Parser, s *state.State, component string) *replicaChoice {
	system, service, _ := state.SplitCustodyKey(component)
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	r := newestOf(s, component)
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() || !r.Replicates || m.Service(service) == nil {
		return nil
	}
	c := composeParsed(s, in, m).composer()
	x := &replicaChoice{composer: c, trusted: c.trust(), server: c.in.Model.Service(service), now: s.Replication.At(component), major: majorOf(r), taken: nodeNeeds{}}
	x.now.Primary, x.excluded = cmp.Or(x.now.Primary, r.Node), c.exclusions(x.server)
	if len(deployedNeeds(s, r)) > 0 {
		x.taken.addInstances(s, func(o *state.Instance) bool {
			isOnIt := o.Mirrored && o.FailoverKey() == component
			return o.Key != r.Key && !isOnIt
		})
		x.taken.addReplicas(s, func(other string) bool { return other != component })
	}
	for _, replica := range x.now.Replicas {
		if replica.Problem != "" {
			x.failing = append(x.failing, replica.Node)
		}
	}
	return x
}

// exclusions returns why the model keeps a server or its databases off nodes. Stickiness and custody bind only the primary,
// and pins are left to Trust.
func (c *composer) exclusions(server *config.Service) map[string]string {
	free, m := *c, *c.in.Model
	m.Distribution.Pin, m.Distribution.Sticky = nil, config.StickyNone
	free.in.Model, free.versions, free.used.steps = &m, nil, config.Budget{Unlimited: true}
	free.in.State = WithNodes(c.in.State, func(n state.Node) state.Node { n.Sick, n.Away = "", 0; return n }, c.sick...)
	why := map[string]string{}
	for _, s := range c.withDatabases(server) {
		stateless := *s
		stateless.State = nil
		for _, id := range c.nodes {
			why[id] = cmp.Or(why[id], free.mismatch(&stateless, id), lackOf(s, c.info[id]))
		}
	}
	return why
}

// obstacle returns why a node gets no replica, or why the one that it has is to be replaced; "" if neither.
func (x *replicaChoice) obstacle(id string) string {
	n := x.in.State.Nodes.At(id)
	replica, has := x.now.Replica(id)
	switch {
	case n.Left || n.Removed:
		return "the node has left the cluster"
	case n.Down && (n.Fenced || !has):
		return "the node is down"
	case n.Draining:
		return "the node is drained"
	case !n.Accepts(x.in.System):
		return dedicatedElsewhere
	case x.excluded[id] == "" && !x.trusted.Allows(id, x.in.component(x.server), HoldReplica):
		return "the node is a worker, and the service is not pinned to it"
	case slices.Contains(x.failing, id):
		return replica.Problem
	case !has && n.TakesNothingNew() != "", n.Sick != "" && replica.Status != state.Sync:
		return n.TakesNothingNew()
	case x.server.HasClosedPort() && !n.Redirects() && x.shutsOut(x.now.Primary, id):
		return "the node cannot reach the primary's closed port (open to the cluster only), because that requires an agent with root and BPF"
	}
	why := cmp.Or(x.excluded[id], x.cannotRead(x.server, majors{x.major, x.major}, x.now.Primary, id), x.portConflict(x.server, id))
	if why != "" || has {
		return why
	}
	needs := x.replicaNeeds(x.server, id)
	for _, name := range state.SortedKeys(needs) {
		if x.capacity(id, name)-x.taken[id][name] < needs[name] {
			return "the node does not have enough " + name + " left"
		}
	}
	return ""
}

func (x *replicaChoice) obstacles() (all []NodeReason) {
	for _, id := range x.nodes {
		if why := x.obstacle(id); why != "" && id != x.now.Primary {
			all = append(all, NodeReason{id, why})
		}
	}
	return all
}

func (x *replicaChoice) usable(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == x.now.Primary || x.obstacle(id) != "" })
}

// filled returns the usable ones of the nodes, and as many more as the policy asks for and the cluster has.
func (x *replicaChoice) filled(ids []string) []string {
	s, pins := x.in.State, x.pinnedNodes(x.server)
	load := map[string]int{}
	for _, all := range s.Replication.All() {
		for _, id := range append(all.Nodes(), all.Primary) {
			load[id]++
		}
	}
	ids = x.usable(ids)
	rank := func(id string) []int {
		near := slices.DeleteFunc(append([]string{x.now.Primary}, ids...), func(other string) bool { return x.zone(other) != x.zone(id) })
		return []int{lastUnless(slices.Contains(pins, id)), len(missingExtensions(s, x.major, x.now.Primary, id)),
			lastUnless(s.Nodes.At(id).Role() == state.RoleManager), len(near), load[id]}
	}
	for rest := x.usable(x.nodes); len(ids) < x.server.State.Replicas; {
		if rest = slices.DeleteFunc(rest, func(id string) bool { return slices.Contains(ids, id) }); len(rest) == 0 {
			break
		}
		ids = append(ids, slices.MinFunc(rest, func(a, b string) int { return slices.Compare(rank(a), rank(b)) }))
	}
	return ids
}

func lastUnless(preferred bool) int {
	if preferred {
		return 0
	}
	return 1
}

// nextPrimary returns the node to which the server is to switch over: that of its successor, or of its pin; "" = none.
func (x *replicaChoice) nextPrimary() string {
	s, key := x.in.State, x.in.component(x.server)
	if held := s.Custody.At(key); x.now.Promoting || held.NextTimeline() != held.Timeline {
		return ""
	}
	if to := newestOf(s, key).Node; to != x.now.Primary && s.IsMember(to) {
		return to
	}
	if pins := x.pinnedNodes(x.server); !slices.Contains(pins, x.now.Primary) {
		return cmp.Or(x.usable(slices.Concat(both(pins, x.now.Nodes()), pins))...)
	}
	return ""
}

// wanted returns the nodes that should have replicas now. A replica goes only once enough others are in sync.
func (x *replicaChoice) wanted() []string {
	policy, next, ids := x.server.State, x.nextPrimary(), x.now.Nodes()
	add := func(id string) {
		if id != "" && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	add(next)
	good := x.filled(ids)
	for _, id := range good {
		add(id)
	}
	synced := slices.DeleteFunc(both(good, x.now.Nodes(state.Sync)), func(id string) bool { return id == next || x.in.State.Nodes.At(id).Down })
	excess := len(ids) - 2*state.MaxReplicas
	return slices.DeleteFunc(ids, func(id string) bool {
		switch n := x.in.State.Nodes.At(id); {
		case id == next:
			return false
		case len(synced) >= policy.Replicas:
			return !slices.Contains(synced[:policy.Replicas], id)
		case n.Left || n.Removed, x.excluded[id] != "" && len(good) < policy.Replicas && !policy.Strict:
			return true
		case excess > 0 && !slices.Contains(good, id) && !slices.Contains(x.now.Nodes(state.Sync), id):
			excess--
			return true
		}
		return false
	})
}

// WantedReplicas returns the nodes that should keep replicas of a server. Those in failing have had a Problem for too long.
func WantedReplicas(parse config.Parser, s *state.State, component string, failing []string) []string {
	all := s.Replication.At(component)
	if s.Nodes.At(all.Primary).Down { // no new replica could be filled, and an old one may have the only data
		return all.Nodes()
	}
	if s.AwaitsConversion(component) { // the primary may die before that is done
		return all.Nodes()
	}
	system, service, _ := state.SplitCustodyKey(component)
	if s.PolicyOf(component).Replicas == 0 && !slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Replicates && (!r.Obsolete || r.Phase.Alive()) }) {
		return nil
	}
	x := deployedChoice(parse, s, component)
	if x == nil || all.Primary == "" || slices.ContainsFunc(all.Replicas, func(x state.Replica) bool { return x.Whole }) || all.Failure != "" {
		return all.Nodes()
	}
	x.failing = failing
	if x.server.IsMirror() {
		return x.wantedPartner()
	}
	return x.wanted()
}

// ReplicaObstacles returns the nodes that cannot have a replica of a server, in name order, each with a reason such as
// "the node has PostgreSQL 17, but the data needs version 15".
func ReplicaObstacles(parse config.Parser, s *state.State, component string) []NodeReason {
	if x := deployedChoice(parse, s, component); x != nil {
		return x.obstacles()
	}
	return nil
}

func (x *replicaChoice) describeObstacles() string {
	var reasons []string
	all := x.obstacles()
	for _, o := range all[:min(len(all), maxObstacles)] {
		reasons = append(reasons, x.info[o.Node].Name+": "+o.Why)
	}
	return cmp.Or(strings.Join(reasons, "; "), "the cluster has no other node")
}

// checkReplicas says which servers will lack replicas.
func (c *composer) checkReplicas() {
	if !slices.ContainsFunc(c.services, (*config.Service).Replicates) {
		return
	}
	taken := nodeNeeds{}
	taken.addInstances(c.in.State, func(r *state.Instance) bool { return r.System != c.in.System })
	taken.addReplicas(c.in.State, func(component string) bool { return !strings.HasPrefix(component, c.in.System+"/") })
	for _, slots := range c.instances {
		for _, r := range slots {
			taken.add(r.Node, r.Needs)
		}
	}
	for _, s := range c.services {
		if !s.Replicates() || len(c.where[s.Name]) == 0 {
			continue
		}
		if s.IsMirror() && !c.in.Adapt && c.refusePathsBeside(s) {
			continue
		}
		x := &replicaChoice{composer: c, trusted: c.trust(), server: s, now: c.in.State.Replication.At(c.in.component(s)), major: c.versions[s.Name].wanted, taken: taken, excluded: c.exclusions(s)}
		x.warnOfExtensions(c.where[s.Name][0])
		x.now.Primary = c.where[s.Name][0]
		ids := x.filled(x.now.Nodes())
		for _, id := range ids[:min(len(ids), s.State.Replicas)] {
			taken.add(id, c.replicaNeeds(s, id))
			x.warnOfExtensions(id)
		}
		for _, id := range x.trusted.MisplacedReplicas(c.in.component(s)) {
			if x.excluded[id] == "" && s.State.Replicas > 0 {
				c.warn("%s has a replica on the worker %s, which is not in the service's pin: that replica is removed once another replica is in sync", s.Name, c.info[id].Name)
			}
		}
		if len(ids) < s.State.Replicas {
			x.tellShortage(len(ids))
		}
	}
}

func (x *replicaChoice) warnOfExtensions(id string) {
	if missing := missingExtensions(x.in.State, x.major, x.now.Primary, id); len(missing) > 0 && !x.server.IsMirror() {
		x.warn("node %s lacks PostgreSQL extensions that node %s has (%s): install the extensions that %s uses", x.info[id].Name, x.info[x.now.Primary].Name, shortList(missing), x.server.Name)
	}
}

// tellShortage refuses a strict server with too few nodes. A shortage that the deployment does not cause must not block it.
func (x *replicaChoice) tellShortage(possible int) {
	if x.server.IsMirror() {
		x.tellNoPartner()
		return
	}
	s, key := x.server, x.in.component(x.server)
	was := x.in.State.PolicyOf(key)
	misplaced := x.trusted.MisplacedReplicas(key)
	kept := slices.DeleteFunc(x.now.Nodes(), func(id string) bool {
		tolerated := slices.Contains(misplaced, id) && x.excluded[id] == ""
		return x.in.State.Nodes.At(id).Takes() && !tolerated
	})
	if !s.State.Strict || x.in.Adapt || was.Strict && possible+len(kept) >= s.State.Replicas {
		x.warn("%s has replicas = %d, but there are suitable nodes for only %d (%s)", s.Name, s.State.Replicas, possible, x.describeObstacles())
		return
	}
	d := config.Problem(s.Range, fmt.Sprintf("service %q is strict with replicas = %d, but there are suitable nodes for only %d", s.Name, s.State.Replicas, possible), "Add a node, lower replicas, or remove strict.")
	d.Detail = x.describeObstacles() + "."
	x.diags = append(x.diags, d)
}
