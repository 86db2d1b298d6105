package server

import (
	"context"
	"hash/maphash"
	"net/http"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
)

const (
	minChangeEventInterval = 200 * time.Millisecond // pause between two events, so that a burst of changes becomes one event

	// Health is not in State, so the nodes are polled for it. The interval grows with the number of nodes and instances.
	minHealthPollInterval = 500 * time.Millisecond
	pollPerNode           = 25 * time.Millisecond
	pollPerInstance       = 500 * time.Microsecond
)

// getChanges streams a line whenever the answer to an API query may have changed.
func (n *Server) getChanges(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	applied, stop := n.cluster.Raft.Watch()
	defer stop()
	observed, out := n.watchHealth(ctx), newLines(w)
	var last api.ChangeEvent
	for changed := true; ctx.Err() == nil && access.MaySee(ctx, n.cluster.State(), ""); { // revoking the caller's access ends the stream
		ev := n.changeEvent()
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

func (n *Server) changeEvent() api.ChangeEvent {
	s := n.cluster.State()
	ev := api.ChangeEvent{At: time.Now(), Index: s.Index, Leader: s.NodeName(n.cluster.Raft.Leader()), Stale: n.cluster.IsStale()}
	if ev.Stale {
		ev.AsOf = n.cluster.LastKnownCurrentAt()
	}
	return ev
}

func (n *Server) watchHealth(ctx context.Context) <-chan struct{} {
	look := func() (sum uint64, next time.Time) {
		digests, next := n.pollHealth(context.WithoutCancel(ctx)) // the poll is not cancellable, because other clients share its result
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
			if sum, next = look(); sum != before && len(changed) == 0 {
				changed <- struct{}{}
			}
		}
	}()
	return changed
}

// healthPollCache caches the last health poll of the nodes. Only clients of getChanges renew it, so no polling happens without them.
type healthPollCache struct {
	mu      sync.Mutex // held during a poll
	digests map[string]uint64
	expires time.Time
}

func (n *Server) pollHealth(ctx context.Context) (digests map[string]uint64, expires time.Time) {
	p := &n.poll
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := n.cluster.State(); !time.Now().Before(p.expires) {
		p.digests = n.healthDigestsBySystem(ctx, s)
		p.expires = time.Now().Add(max(minHealthPollInterval, time.Duration(s.Nodes.Len())*pollPerNode, time.Duration(s.Instances.Len())*pollPerInstance))
	}
	return p.digests, p.expires
}

var healthDigestSeed = maphash.MakeSeed()

// healthDigestsBySystem returns, by system, a hash of the visible facts that are not in State; the key "" is the cluster. It omits what changes all the time:
// round trips, traffic, and the durations in messages.
func (n *Server) healthDigestsBySystem(ctx context.Context, s *state.State) map[string]uint64 {
	var systems []string
	for name := range s.Systems.All() {
		systems = append(systems, name)
	}
	seen, observed := n.collectNodeObservations(ctx, s, systems, cluster.ObservePatience)
	digests := map[string]uint64{}
	add := func(system string, facts ...any) { // the hashes are summed, so that the order of the facts does not matter
		var h maphash.Hash
		h.SetSeed(healthDigestSeed)
		for _, fact := range facts {
			maphash.WriteComparable(&h, fact)
		}
		digests[system] += h.Sum64()
	}
	for _, m := range n.members.list().Members {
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
