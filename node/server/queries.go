package server

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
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
	out := n.cfg.Observer.Overview(r.Context(), s, systems, stale)
	out.Systems = slices.DeleteFunc(out.Systems, func(st api.Status) bool { // hide undeployed systems
		return len(st.Instances) == 0 && !slices.ContainsFunc(st.Problems, func(p api.Problem) bool { return p.System != "" })
	})
	return out.Assessed(), nil
}

func (n *Server) getStatus(r *http.Request) (any, error) {
	s, stale, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	st := n.cfg.Observer.Overview(r.Context(), s, []string{cluster.SystemOf(r.URL.Query().Get("system"))}, stale).Systems[0]
	st.DrainedReplicas, st.FailedDrains = view.DrainedReplicas(s, st.System), view.FailedDrains(s, st.System)
	if r.URL.Query().Get("traffic") != "" {
		view.AddTraffic(s, st.Instances, n.cfg.Observer.Ways(r.Context(), s))
	}
	return st, nil
}

func (n *Server) getPorts(r *http.Request) (any, error) {
	s := n.cluster.State()
	unanswered, ways := n.cfg.Observer.NotAnswering(r.Context(), s, "", 0), n.cfg.Observer.Ways(r.Context(), s)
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
		writeError(w, explain(r.Context(), err))
		return
	}
	changed, stop := n.cluster.Raft.Watch()
	defer stop()
	lines := newLines(w)
	for r.Context().Err() == nil {
		s, began := n.cluster.State(), time.Now()
		ev := n.cfg.Observer.WatchEvent(r.Context(), s, system, uint64(number))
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

const minChangeEventInterval = 200 * time.Millisecond // pause between two events, so that a burst of changes becomes one event

// getChanges streams a line whenever the answer to an API query may have changed.
func (n *Server) getChanges(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	applied, stop := n.cluster.Raft.Watch()
	defer stop()
	observed, out := n.watchHealth(ctx), newLines(w)
	var last api.ChangeEvent
	for changed := true; ctx.Err() == nil && access.MaySee(ctx, n.cluster.State(), ""); { // revoking the caller's access ends the stream
		ev := n.cfg.Observer.ChangeEvent()
		ev.Changed = changed || ev.Index != last.Index || ev.Leader != last.Leader || ev.Stale != last.Stale
		if ev.Changed || ev.At.Sub(last.At) >= api.ChangesHeartbeat {
			if last = ev; out.send(ev) != nil {
				return
			}
			wait.For(ctx, minChangeEventInterval)
		}
		changed = false
		select {
		case <-observed:
			changed = true
		case <-applied:
		case <-time.After(api.ChangesHeartbeat - time.Since(last.At)):
		case <-ctx.Done():
		}
	}
}

func (n *Server) watchHealth(ctx context.Context) <-chan struct{} {
	look := func() (sum uint64, next time.Time) {
		digests, next := n.cfg.Observer.PollHealth(context.WithoutCancel(ctx)) // the poll is not cancellable, because other clients share its result
		for system, digest := range digests {
			if access.MaySee(ctx, n.cluster.State(), system) {
				sum += digest
			}
		}
		return sum, next
	}
	changed := make(chan struct{}, 1)
	sum, next := look()
	go func() {
		for wait.Until(ctx, next); ctx.Err() == nil; wait.Until(ctx, next) {
			before := sum
			if sum, next = look(); sum != before {
				wait.Wake(changed)
			}
		}
	}()
	return changed
}
