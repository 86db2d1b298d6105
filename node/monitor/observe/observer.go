// Package observe collects what State does not record: the health, resource use and traffic that only each node knows. It turns that into status,
// problems and metrics.
package observe

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/net/network"
	"github.com/isonomia-mesh/isonomia/node/net/relay"
	"github.com/isonomia-mesh/isonomia/node/net/visitors"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Observer asks the nodes what they see, and answers when they ask this node.
type Observer struct {
	Cluster  *cluster.Client
	Members  *Members
	Agent    *agent.Agent
	Relay    *relay.Relay
	Store    *snapshotstore.Store
	Meter    *usage.Meter
	Visitors *visitors.Watch
	Network  *network.Network

	Dir       string // the data directory
	Version   string // of this program
	Log       *slog.Logger
	GoneSince func(node string) time.Time // returns since when a node has been down or away

	Listener atomic.Pointer[health.Listener] // the state of this node's HTTPS listener, if it has one

	wanted    wantedServicesCache
	costs     failureCostCache
	pressures pressureReports
	fullDisk  fullDiskScan
	endpoints metricsEndpointCache
	poll      healthPollCache
}

// Collect collects the observations of all nodes, asking each only once for all systems. patience is the timeout on a LAN.
func (n *Observer) Collect(ctx context.Context, s *state.State, systems []string, patience time.Duration) (health.Observations, map[string]agent.Observation) {
	seen := n.ObserveCluster(s)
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
	ports.Go(func() { seen.FullDisks = n.askFullDisks(ctx, s, seen.Nodes) })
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
			SnapshotFailure: o.SnapshotFailure, LogTrouble: o.LogTrouble, Done: o.Done, Progressing: o.Progressing, TimesOut: o.TimesOut, Mirror: o.Mirror}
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

// ObserveCluster returns what this node knows about the other nodes without asking them.
func (n *Observer) ObserveCluster(s *state.State) health.Observations {
	seen := health.Observations{Now: time.Now(), Self: n.Cluster.Self, Leader: n.Cluster.Raft.Leader(), LeaderHeard: n.Cluster.LastLeaderContact(), Voters: n.Cluster.Voters(),
		Nodes: map[string]health.Node{}, Instances: map[string]health.Instance{}, Systems: map[string]health.Wanted{}}
	gossip := n.Members.gossip()
	for id, node := range s.Nodes.All() {
		o := health.Node{Sick: n.Members.sickness(node)}
		if id != n.Cluster.Self {
			o.Silent, o.Fault = gossip[id].Status != mesh.StatusAlive && id != seen.Leader, n.Members.FaultOf(node, gossip[id])
		} else if err := n.Cluster.Raft.Err(); err != nil {
			o.Fault = err.Error()
		}
		if sample, ok := n.Cluster.Mesh.Sample(id); ok && sample.HasOffset {
			o.ClockOffset = max(0, sample.Offset.Abs()-sample.RTT/2) // the smallest offset that is consistent with the measurement
		}
		o.GoneSince = n.GoneSince(id)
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
	if c.bySystem == nil {
		c.bySystem = map[string]wantedServicesCacheEntry{}
	}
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

func (n *Observer) observeAll(ctx context.Context, s *state.State, instances []state.Instance) map[string]agent.Observation {
	all, _ := n.askObserved(ctx, s, instances, cluster.ObservePatience)
	return all
}

// askObserved also returns the nodes that did not answer.
func (n *Observer) askObserved(ctx context.Context, s *state.State, instances []state.Instance, patience time.Duration) (map[string]agent.Observation, map[string]bool) {
	nodes := map[string]bool{}
	for _, r := range instances {
		nodes[r.Node] = true
	}
	maps.DeleteFunc(nodes, func(id string, _ bool) bool {
		absent := s.Nodes.At(id).Down || s.Nodes.At(id).Away > 0
		return !s.Nodes.Has(id) || absent && n.Cluster.Raft.Leader() != "" // without a leader, State does not learn of returns
	})
	all, unheard := map[string]agent.Observation{}, map[string]bool{}
	for _, a := range rpc.OnEach(ctx, callObserved.Within(patience), n.Cluster.All, slices.Collect(maps.Keys(nodes)), rpc.None{}, rpc.Tell(n.Agent.Observed)) {
		if a.Err != nil {
			unheard[a.Node] = true
			n.Log.Debug("cannot ask another node about its running services", "node", a.Node, "err", a.Err)
		}
		maps.Copy(all, ownedBy(a.Node, a.Value))
	}
	return all, unheard
}

// ownedBy drops what a node says about the instances of other nodes: a worker is not trusted with those.
func ownedBy(node string, said map[string]agent.Observation) map[string]agent.Observation {
	maps.DeleteFunc(said, func(key string, _ agent.Observation) bool {
		return !strings.HasPrefix(key, state.InstanceKey(node, ""))
	})
	return said
}

func (n *Observer) localHTTPSListenerStatus(context.Context, struct{}) (health.Listener, error) {
	if l := n.Listener.Load(); l != nil {
		return *l, nil
	}
	return health.Listener{}, nil
}

func (n *Observer) askHTTPSListenerStatus(ctx context.Context, s *state.State) (listeners map[string]health.Listener, missing map[string]string) {
	nodes := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool {
		return s.Nodes.At(id).Attributes[access.AttrHTTPS] == "" || n.Cluster.WhyUnresponsive(id) != ""
	})
	if len(nodes) == 0 {
		return nil, nil
	}
	return rpc.OnEach(ctx, callListener, n.Cluster.Present, nodes, struct{}{}, n.localHTTPSListenerStatus).Split()
}

// SystemNames returns the names of all systems.
func SystemNames(s *state.State) (names []string) {
	for name := range s.Systems.All() {
		names = append(names, name)
	}
	return names
}
