package observe

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Overview returns the status and the problems of systems.
func (n *Observer) Overview(ctx context.Context, s *state.State, systems []string, stale bool) api.Overview {
	seen, observed := n.Collect(ctx, s, systems, cluster.ObservePatience)
	problems := health.Problems(s, seen)
	out := api.Overview{Cluster: s.Cluster.ID, Leader: s.NodeName(seen.Leader), Stale: stale, Systems: []api.Status{}, Problems: view.Problems(s, problems)}
	if stale {
		out.AsOf = n.Cluster.LastKnownCurrentAt()
	}
	for id := range seen.Unheard {
		out.Unanswered = append(out.Unanswered, s.NodeName(id))
	}
	slices.Sort(out.Unanswered)
	out.OtherManagers = view.OtherManagers(s, n.Cluster.Self, func(node state.Node) string { return node.Attributes[access.AttrHTTPS] })
	for _, system := range systems {
		st := n.status(s, system, observed, stale)
		if st.AsOf, st.Unanswered = out.AsOf, out.Unanswered; len(st.Unanswered) > 0 {
			st = st.Assessed()
		}
		st.Problems = slices.DeleteFunc(slices.Clone(out.Problems), func(p api.Problem) bool { return p.System != "" && p.System != system })
		view.AddOutage(&st, s, health.OutageOf(s, system, problems))
		view.AddRemedies(&st, s, seen.Remedies[system])
		view.AddVersions(&st, parsed.Model, s)
		view.AddVolumes(&st, s)
		st.WithoutBackup = view.WithoutBackup(s, system)
		if seen.Leader != "" { // the failure cost needs a leader, because without one State does not know which nodes are up
			st.FailureCost = n.costs.costOf(s, system, plan.VotersIn(s, seen.Voters))
		} else {
			st.OtherManagers = out.OtherManagers
		}
		st.UsedData = view.UsedData(s, system)
		if s.Previews.At(system).IsTemporary() || len(st.Remedies) > 0 && st.FailureCost != nil && len(st.FailureCost.Down) == 0 { // "no service goes down" is no good news if they are down already
			st.FailureCost = nil
		}
		st.NotAnswering = describeUnanswered(s, system, seen.Unanswered)
		out.Systems = append(out.Systems, st)
	}
	return out
}

// failureCostCache caches each system's failure cost, so that polling the status does not parse the model each time.
type failureCostCache struct {
	bySystem sync.Map // values are cachedFailureCost
}

type cachedFailureCost struct {
	inputs failureCostInputs
	at     time.Time
	cost   *api.FailureCost
}

type failureCostInputs struct {
	system state.System
	index  uint64 // State's log index; 0 during a deployment, which changes State all the time
	voters string
}

// failureCostCacheTTL bounds the use of a cached cost, because copies grow old without a change of State.
const failureCostCacheTTL = 10 * time.Second

func (c *failureCostCache) costOf(s *state.State, system string, voters plan.Voters) *api.FailureCost {
	sys, deployed := s.Systems.Get(system)
	if !deployed {
		return nil
	}
	inputs := failureCostInputs{system: sys, voters: strings.Join(voters.Up, " ")}
	if in, _ := s.Intent(system, sys.Intent); in.Outcome != state.Running {
		inputs.index = s.Index
	}
	entry, _ := c.bySystem.Load(system)
	had, _ := entry.(cachedFailureCost)
	if had.inputs != inputs || time.Since(had.at) > failureCostCacheTTL {
		had = cachedFailureCost{inputs, time.Now(), view.CurrentFailureCost(s, system, voters)}
		c.bySystem.Store(system, had)
	}
	return had.cost
}

// status adds what this node knows of the cluster to the status of a system.
func (n *Observer) status(s *state.State, system string, seen map[string]agent.Observation, stale bool) api.Status {
	out := view.Status(s, system, seen)
	n.addIngressURLs(s, &out)
	out.Stale, out.Warning = stale, cmp.Or(n.Members.faults(s, n.Members.gossip()), fewNodes(s))
	out.Sick = n.Members.sickNodes(s)
	if l := n.Cluster.Raft.Leader(); l != "" {
		out.Leader = s.NodeName(l)
	}
	return out
}

func (n *Observer) WatchEvent(ctx context.Context, s *state.State, system string, number uint64) api.WatchEvent {
	in, ok := view.Watched(s, system, number)
	ev := api.WatchEvent{Status: n.status(s, system, n.observeAll(ctx, s, view.Listed(s, system)), true), Outcome: string(in.Outcome), Why: view.Prepare(s, system, in.Reason),
		Service: in.Failed.Service, Node: in.Failed.Node, Output: in.Failed.Output, Done: view.IsOver(s, system, number), RefusedRestarts: view.RefusedRestarts(s, in)}
	if !ok && s.Systems.At(system).Intent < number {
		ev.Outcome = string(state.Running) // this node has not seen it yet
	}
	if !ev.Done {
		ev.AwaitedNodes = state.AwaitedNodes(s, system)
	}
	if back, ok := timelines.WayBackOf(s, system, number); ok && back.MayHaveDamage() {
		ev.WayBack = view.Prepare(s, system, back.String())
	}
	if ev.Done { // the caller may connect to a shared port at once, on any node
		ev.Status.NotAnswering = describeUnanswered(s, system, n.NotAnswering(ctx, s, system, s.Index))
	}
	return ev
}

const (
	// Health is not in State, so the nodes are polled for it. The interval grows with the number of nodes and instances.
	minHealthPollInterval = 500 * time.Millisecond
	pollPerNode           = 25 * time.Millisecond
	pollPerInstance       = 500 * time.Microsecond
)

func (n *Observer) ChangeEvent() api.ChangeEvent {
	s := n.Cluster.State()
	ev := api.ChangeEvent{At: time.Now(), Index: s.Index, Leader: s.NodeName(n.Cluster.Raft.Leader()), Stale: n.Cluster.IsStale()}
	if ev.Stale {
		ev.AsOf = n.Cluster.LastKnownCurrentAt()
	}
	return ev
}

// healthPollCache caches the last health poll of the nodes. Only clients of getChanges renew it, so no polling happens without them.
type healthPollCache struct {
	mu      sync.Mutex // held during a poll
	digests map[string]uint64
	expires time.Time
}

func (n *Observer) PollHealth(ctx context.Context) (digests map[string]uint64, expires time.Time) {
	p := &n.poll
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := n.Cluster.State(); !time.Now().Before(p.expires) {
		p.digests = n.healthDigestsBySystem(ctx, s)
		p.expires = time.Now().Add(max(minHealthPollInterval, time.Duration(s.Nodes.Len())*pollPerNode, time.Duration(s.Instances.Len())*pollPerInstance))
	}
	return p.digests, p.expires
}

var healthDigestSeed = maphash.MakeSeed()

// healthDigestsBySystem returns, by system, a hash of the visible facts that are not in State; the key "" is the cluster. It omits what changes all the time:
// round trips, traffic, and the durations in messages.
func (n *Observer) healthDigestsBySystem(ctx context.Context, s *state.State) map[string]uint64 {
	seen, observed := n.Collect(ctx, s, SystemNames(s), cluster.ObservePatience)
	digests := map[string]uint64{}
	add := func(system string, facts ...any) { // the hashes are summed, so that the order of the facts does not matter
		var h maphash.Hash
		h.SetSeed(healthDigestSeed)
		for _, fact := range facts {
			maphash.WriteComparable(&h, fact)
		}
		digests[system] += h.Sum64()
	}
	for _, m := range n.Members.List().Members {
		add("", m.ID, m.Status, m.Role, m.Address, m.Via)
	}
	for _, p := range health.Problems(s, seen) {
		add(p.System, p.Code, p.Severity, p.Service, p.Node, p.Subject)
	}
	for key, o := range observed {
		if r := s.Instances.Ref(key); r != nil {
			add(r.System, key, o.PID, o.Running, o.Health, o.Trouble, o.Restarts)
		}
	}
	return digests
}
