package server

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/parsed"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) getStatus(r *http.Request) (any, error) {
	s, stale, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	st := n.buildStatusOverview(r.Context(), s, []string{cluster.SystemOf(r.URL.Query().Get("system"))}, stale).Systems[0]
	st.DrainedReplicas = view.DrainedReplicas(s, st.System)
	st.StrandedUndeployed = reconcile.UndeployedToTakeOver(parsed.Model, s, st.System)
	if r.URL.Query().Get("traffic") != "" {
		view.AddTraffic(s, st.Instances, n.ways(r.Context(), s))
	}
	return st, nil
}

// status adds what this node knows of the cluster to the status of a system.
func (n *Server) status(s *state.State, system string, seen map[string]agent.Observation, stale bool) api.Status {
	out := view.Status(s, system, seen)
	n.addIngressURLs(s, &out)
	out.Stale, out.Warning = stale, cmp.Or(n.members.faults(s, n.members.gossip()), fewNodes(s))
	out.Sick = n.members.sickNodes(s)
	if l := n.cluster.Raft.Leader(); l != "" {
		out.Leader = s.NodeName(l)
	}
	return out
}

func (n *Server) observeAll(ctx context.Context, s *state.State, instances []state.Instance) map[string]agent.Observation {
	all, _ := n.askObserved(ctx, s, instances, cluster.ObservePatience)
	return all
}

// askObserved also returns the nodes that did not answer.
func (n *Server) askObserved(ctx context.Context, s *state.State, instances []state.Instance, patience time.Duration) (map[string]agent.Observation, map[string]bool) {
	nodes := map[string]bool{}
	for _, r := range instances {
		nodes[r.Node] = true
	}
	maps.DeleteFunc(nodes, func(id string, _ bool) bool {
		absent := s.Nodes.At(id).Down || s.Nodes.At(id).Away > 0
		return !s.Nodes.Has(id) || absent && n.cluster.Raft.Leader() != "" // without a leader, State does not learn of returns
	})
	all, unheard := map[string]agent.Observation{}, map[string]bool{}
	for _, a := range rpc.OnEach(ctx, callObserved.Within(patience), n.cluster.All, slices.Collect(maps.Keys(nodes)), rpc.None{}, tell(n.cfg.Agent.Observed)) {
		if a.Err != nil {
			unheard[a.Node] = true
			n.cfg.Log.Debug("cannot ask another node about its running services", "node", a.Node, "err", a.Err)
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

func (n *Server) getPorts(r *http.Request) (any, error) {
	s := n.cluster.State()
	unanswered, ways := n.notAnswering(r.Context(), s, "", 0), n.ways(r.Context(), s)
	s = s.Still()
	out := []api.Reservation{}
	for key, r := range s.Reservations.All() {
		a := view.Reservation(s, r)
		a.Ways, a.Last = view.Ways(s, r, ways), s.Counters.At(r.Counter())
		a.Reach = view.Reach(s, r)
		a.NotAnswering = slices.Sorted(maps.Keys(unanswered[key]))
		for _, former := range view.LeftBehind(s, r) {
			a.AlsoOn = append(a.AlsoOn, s.NodeName(former.Node))
			a.NotAnswering = slices.AppendSeq(a.NotAnswering, maps.Keys(unanswered[former.Key()]))
		}
		out = append(out, a)
	}
	return slices.DeleteFunc(out, func(a api.Reservation) bool { return !access.MaySee(r.Context(), s, a.System) }), nil
}

// getWatch streams the status whenever State has changed, until the given intent is over.
func (n *Server) getWatch(w http.ResponseWriter, r *http.Request) {
	system := cluster.SystemOf(r.URL.Query().Get("system"))
	number, err := intParam(r, "intent", 0)
	if err != nil {
		writeError(w, err)
		return
	}
	changed, stop := n.cluster.Raft.Watch()
	defer stop()
	lines := newLines(w)
	for r.Context().Err() == nil {
		s, began := n.cluster.State(), time.Now()
		ev := n.watchEvent(r.Context(), s, system, uint64(number))
		if lines.send(ev) != nil || ev.Done {
			return
		}
		// Several changes become one line; the more a line costs, the fewer there are. The last one comes at once.
		next := time.Now().Add(min(max(50*time.Millisecond, watchShare*time.Since(began)), maxWatchRest))
		for r.Context().Err() == nil && time.Now().Before(next) && !view.IsOver(n.cluster.State(), system, uint64(number)) {
			wait.Until(r.Context(), next, changed)
		}
		if n.cluster.State() == s {
			wait.Until(r.Context(), nextLook(s, system), changed)
		}
	}
}

// nextLook returns when a watch looks again although State is the same; zero: never. Only its node knows why an instance
// is slow to start.
func nextLook(s *state.State, system string) time.Time {
	const every = 5 * time.Second
	starts := s.HasInstanceIn(system, state.Starting, func(state.Instance) bool { return true })
	if starts || s.HasInstanceIn(system, state.Active, func(r state.Instance) bool { return r.Trial }) {
		return time.Now().Add(every)
	}
	return time.Time{}
}

// watchShare says how long to rest after a line of a watch, as a multiple of the time that it took to make.
const watchShare = 40

// maxWatchRest bounds that rest: a line may have been slow only because a node did not answer.
const maxWatchRest = 2 * time.Second

func (n *Server) watchEvent(ctx context.Context, s *state.State, system string, number uint64) api.WatchEvent {
	in, ok := view.Watched(s, system, number)
	ev := api.WatchEvent{Status: n.status(s, system, n.observeAll(ctx, s, view.Listed(s, system)), true), Outcome: string(in.Outcome), Why: view.Hinted(s, system, in.Reason),
		Service: in.Failed.Service, Node: in.Failed.Node, Output: in.Failed.Output, Done: view.IsOver(s, system, number)}
	if !ok && s.Systems.At(system).Intent < number {
		ev.Outcome = string(state.Running) // this node has not seen it yet
	}
	if !ev.Done {
		ev.AwaitedNodes = state.AwaitedNodes(s, system)
	}
	if back, ok := plan.WayBackOf(s, system, number); ok && len(back.Services) > 0 {
		ev.WayBack = view.Labels(s, system).In(back.String())
	}
	if ev.Done { // the caller may connect to a shared port at once, on any node
		ev.Status.NotAnswering = describeUnanswered(s, system, n.notAnswering(ctx, s, system, s.Index))
	}
	return ev
}
