package agent

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// bootPatience is how long a starting agent asks its peers before it starts services from its journal.
	bootPatience = 5 * time.Second
	// quorumPatience is how long a read may take before the node counts as offline.
	quorumPatience = 2 * time.Second
	quorumEvery    = time.Second
)

// contact says whether this node reaches a quorum.
type contact int

const (
	booting contact = iota
	online
	offline
)

// quorum tracks this node's contact.
type quorum struct {
	claims atomic.Int32 // that wait for an answer

	mu      sync.Mutex
	contact contact
	whileOn context.Context // ends when the node goes offline
	end     context.CancelFunc
}

func (q *quorum) get() contact {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.contact
}

// set reports whether the contact has changed.
func (q *quorum) set(c contact) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case c == q.contact:
		return false
	case c == online:
		q.whileOn, q.end = context.WithCancel(context.Background())
	case q.end != nil:
		q.end()
	}
	q.contact = c
	return true
}

// forClaim returns a context that ends when the node goes offline. Clients may be waiting for the claimed instance.
func (q *quorum) forClaim(ctx context.Context) (_ context.Context, done func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.whileOn == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(q.whileOn, cancel)
	q.claims.Add(1)
	return ctx, func() {
		q.claims.Add(-1)
		stop()
		cancel()
	}
}

// watchQuorum finds out whether the node is offline. It asks the cluster only when there is a doubt.
func (a *Agent) watchQuorum(ctx context.Context) {
	a.awaitQuorum(ctx, a.askPeers)
	for ctx.Err() == nil {
		if wait.For(ctx, quorumEvery); a.quorum.claims.Load() > 0 || a.cfg.Leader != nil && a.cfg.Leader() == "" {
			a.awaitQuorum(ctx, func(context.Context) {})
		}
	}
}

// awaitQuorum returns when State has caught up with the cluster. If that takes too long, the node goes offline meanwhile, after first.
func (a *Agent) awaitQuorum(ctx context.Context, first func(context.Context)) {
	reading, caughtUp := context.WithCancel(ctx)
	var meanwhile sync.WaitGroup
	meanwhile.Go(func() {
		if wait.For(reading, quorumPatience); reading.Err() == nil {
			first(reading)
		}
		if reading.Err() == nil && a.quorum.set(offline) {
			a.wake()
			a.cfg.Log.Warn("this node cannot reach a quorum of the cluster; its services keep running unchanged", "index", a.cfg.Replica.State().Index)
			a.cfg.Emit(api.Event{Kind: "offline", Message: "no quorum is reachable: this node keeps its services running, except those whose lease expires"})
		}
	})
	for ctx.Err() == nil && !a.catchUp(ctx) {
		wait.For(ctx, leasePause)
	}
	caughtUp()
	meanwhile.Wait()
	if ctx.Err() == nil && a.quorum.set(online) {
		a.wake()
	}
}

func (a *Agent) catchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err := a.cfg.Replica.Read(ctx)
	return err == nil
}

// askPeers uses the rest of bootPatience. A peer may know, even without a quorum, that a service was taken over.
func (a *Agent) askPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, bootPatience-quorumPatience)
	defer cancel()
	if permits := a.terms.permits.currentRecords(); len(permits) > 0 && a.cfg.NewerState != nil {
		if s := a.cfg.NewerState(ctx); s != nil {
			a.markRevoked(s, permits)
		}
	}
	<-ctx.Done()
}

func (a *Agent) markRevoked(s *state.State, permits reconcile.Permits) {
	a.terms.mu.Lock()
	a.terms.ahead = s // the keeper stops what has outlived the previous agent
	a.terms.mu.Unlock()
	var keys []string
	for key := range permits {
		if _, revoked := permits.Term(s, a.cfg.Node, key); revoked {
			keys = append(keys, key)
		}
	}
	if err := a.terms.permits.recordClaimLogIndex(keys, s.Index); err != nil {
		a.cfg.Log.Error("cannot mark local data as outdated after another node took over its services", "services", keys, "err", err)
	}
}

// isOffline reports whether the node can claim nothing.
func (a *Agent) isOffline() bool {
	return a.quorum.get() == offline || a.cfg.Replica.State().Nodes.At(a.cfg.Node).Down
}

// offlineTurn is turn for a node that is offline.
func (a *Agent) offlineTurn(ctx context.Context) time.Time {
	busy, logged := a.own.busyKeys(), a.cfg.Replica.State()
	if self := logged.Nodes.At(a.cfg.Node); self.ID == "" || self.Removed || self.Left {
		return time.Time{}
	}
	a.cfg.States.UseKey(logged)
	a.observe(ctx, reconcile.AsServed(logged, a.cfg.Node, a.known(logged, busy)))
	known := a.known(logged, busy)
	if reconcile.Behind(logged, known) {
		return time.Time{}
	}
	s := reconcile.AsServed(logged, a.cfg.Node, known)
	a.instances.served.Store(s)
	a.arrange(ctx, s)
	steps, wake := reconcile.NextOffline(s, a.cfg.Node, known, time.Now())
	for _, st := range steps {
		if a.own.reserve(st.Key(), st.Kind) {
			a.start(ctx, s, st, 0)
		}
	}
	return wake
}

// endUnwell stops an instance that does not work, so that it is repaired. Only a leader could start a second one beside it.
func (a *Agent) endUnwell(ctx context.Context, s *state.State, r state.Instance, why string) {
	a.cfg.emit("restarting", r.InstanceSpec, "%s", why)
	err := a.instances.stopInPlace(ctx, a.instances.of(s, r.InstanceSpec, r.Claim))
	a.own.revive(r.InstanceSpec, err)
	a.own.answered(r.Key, false)
}
