package server

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/parsed"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) getSystems(r *http.Request) (any, error) {
	s, stale, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	var systems []string
	for name := range s.Systems.All() {
		if access.MaySee(r.Context(), s, name) {
			systems = append(systems, name)
		}
	}
	out := n.buildStatusOverview(r.Context(), s, systems, stale)
	out.Systems = slices.DeleteFunc(out.Systems, func(st api.Status) bool { // hide undeployed systems
		return len(st.Instances) == 0 && !slices.ContainsFunc(st.Problems, func(p api.Problem) bool { return p.System != "" })
	})
	return out.Assessed(), nil
}

// collectNodeObservations collects the observations of all nodes, asking each only once for all systems. patience is the timeout on a LAN.
func (n *Server) collectNodeObservations(ctx context.Context, s *state.State, systems []string, patience time.Duration) (health.Observations, map[string]agent.Observation) {
	seen := n.observeCluster(s)
	var instances []state.Instance
	for _, system := range systems {
		instances = append(instances, s.SystemInstances(system)...)
		seen.Systems[system] = n.wanted.wantedBySystem(s, system)
	}
	only := "" // the system to ask about; empty means all systems
	if len(systems) == 1 {
		only = systems[0]
	}
	var ports sync.WaitGroup
	ports.Go(func() { seen.Unanswered, seen.Unheard = n.askUnanswered(ctx, s, only, 0, patience) })
	var silent, silentProxies map[string]string
	ports.Go(func() { seen.Listeners, silent = n.askHTTPSListenerStatus(ctx, s) })
	ports.Go(func() { seen.Proxies, silentProxies = n.fetchProxyStatuses(ctx, s) })
	ports.Go(func() { seen.Visits = n.askIngressReachability(ctx, seen.Leader) })
	var untallied []string
	ports.Go(func() {
		seen.Requests, untallied = n.sumRequestCounts(ctx, health.TallyQuery{System: only, Ages: health.RequestAges()}, patience)
	})
	ports.Go(func() { n.fetchPressureReports(ctx, s, cluster.MemberIDs(s), patience) })
	observed, unheard := n.askObserved(ctx, s, instances, patience)
	ports.Wait()
	maps.Copy(seen.Unheard, unheard)
	for _, id := range slices.Concat(state.SortedKeys(silent), state.SortedKeys(silentProxies), untallied) {
		seen.Unheard[id] = true
	}
	seen.Pressures = n.pressures.all()
	for key, o := range observed {
		seen.Instances[key] = health.Instance{Running: o.Running, Unhealthy: o.Health == "degraded", Trouble: o.Trouble, Restarts: o.Restarts, Started: o.Since,
			SnapshotFailure: o.SnapshotFailure, Done: o.Done, Progressing: o.Progressing, TimesOut: o.TimesOut, Mirror: o.Mirror}
	}
	seen.Lags, seen.ReplicaObstacles = view.Lags(s, observed), reasonsForMissingReplicas(s)
	seen.MisplacedReplicas = misplacedReplicas(s)
	seen.Remedies = outageRemediesBySystem(s, seen)
	return seen, observed
}

func outageRemediesBySystem(s *state.State, seen health.Observations) map[string][]health.Remedy {
	if seen.Leader == "" { // without a leader, State does not know which nodes are up, and no remedy could be applied
		return nil
	}
	bySystem := map[string][]health.Remedy{}
	for system := range seen.Systems {
		bySystem[system] = health.Remedies(parsed.Model, s, system, seen.Now)
	}
	return bySystem
}

// buildStatusOverview returns the status and the problems of systems.
func (n *Server) buildStatusOverview(ctx context.Context, s *state.State, systems []string, stale bool) api.Overview {
	seen, observed := n.collectNodeObservations(ctx, s, systems, cluster.ObservePatience)
	problems := health.Problems(s, seen)
	out := api.Overview{Cluster: s.Cluster.ID, Leader: s.NodeName(seen.Leader), Stale: stale, Systems: []api.Status{}, Problems: view.Problems(s, problems)}
	if stale {
		out.AsOf = n.cluster.LastKnownCurrentAt()
	}
	for id := range seen.Unheard {
		out.Unanswered = append(out.Unanswered, s.NodeName(id))
	}
	slices.Sort(out.Unanswered)
	for _, system := range systems {
		st := n.status(s, system, observed, stale)
		st.AsOf, st.Unanswered = out.AsOf, out.Unanswered
		st.Problems = slices.DeleteFunc(slices.Clone(out.Problems), func(p api.Problem) bool { return p.System != "" && p.System != system })
		view.AddOutage(&st, health.OutageOf(s, system, problems))
		view.AddRemedies(&st, s, seen.Remedies[system])
		view.AddVersions(&st, parsed.Model, s)
		if seen.Leader != "" { // the failure cost needs a leader, because without one State does not know which nodes are up
			st.FailureCost = n.costs.costOf(s, system, plan.VotersIn(s, seen.Voters))
		}
		st.NotAnswering = describeUnanswered(s, system, seen.Unanswered)
		out.Systems = append(out.Systems, st)
	}
	return out
}

// observeCluster returns what this node knows about the other nodes without asking them.
func (n *Server) observeCluster(s *state.State) health.Observations {
	seen := health.Observations{Now: time.Now(), Self: n.cluster.Self, Leader: n.cluster.Raft.Leader(), LeaderHeard: n.cluster.LastLeaderContact(), Voters: n.cluster.Voters(),
		Nodes: map[string]health.Node{}, Instances: map[string]health.Instance{}, Systems: map[string]health.Wanted{}}
	gossip := n.members.gossip()
	for id, node := range s.Nodes.All() {
		o := health.Node{Sick: n.members.sickness(node)}
		if id != n.cluster.Self {
			o.Silent, o.Fault = gossip[id].Status != mesh.StatusAlive && id != seen.Leader, n.cfg.FaultOf(node, gossip[id])
		} else if err := n.cluster.Raft.Err(); err != nil {
			o.Fault = err.Error()
		}
		if sample, ok := n.cluster.Mesh.Sample(id); ok && sample.HasOffset {
			o.ClockOffset = max(0, sample.Offset.Abs()-sample.RTT/2) // the smallest offset that is consistent with the measurement
		}
		if n.cfg.GoneSince != nil {
			o.GoneSince = n.cfg.GoneSince(id)
		}
		seen.Nodes[id] = o
	}
	return seen
}

// wantedServicesCache caches what each system's model asks for, so that status parses a model only once per generation.
type wantedServicesCache struct {
	mu       sync.Mutex
	bySystem map[string]wantedServicesCacheEntry
}

type wantedServicesCacheEntry struct {
	system state.System
	index  uint64
	wanted health.Wanted
}

func (c *wantedServicesCache) wantedBySystem(s *state.State, system string) health.Wanted {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sys, had := s.Systems.At(system), c.bySystem[system]; had.system != sys || had.wanted.DependsOnNodes() && had.index != s.Index {
		c.bySystem[system] = wantedServicesCacheEntry{sys, s.Index, health.WantedBy(parsed.Model, s, system)}
	}
	return c.bySystem[system].wanted
}

// reasonsForMissingReplicas returns why other nodes cannot hold a replica. That needs the model, so it covers only servers that have too few replicas.
func reasonsForMissingReplicas(s *state.State) map[string][]string {
	found := map[string][]string{}
	for component, all := range s.Replication.All() {
		if len(all.Replicas) >= s.PolicyOf(component).Replicas {
			continue
		}
		for _, o := range plan.ReplicaObstacles(parsed.Model, s, component) {
			if _, has := all.Replica(o.Node); !has && s.IsMember(o.Node) {
				found[component] = append(found[component], s.NodeName(o.Node)+" can have none ("+o.Why+")")
			}
		}
	}
	return found
}

func misplacedReplicas(s *state.State) map[string][]string {
	found, trust := map[string][]string{}, plan.TrustIn(parsed.Model, s)
	for component := range s.Replication.All() {
		found[component] = trust.MisplacedReplicas(component)
	}
	return found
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
