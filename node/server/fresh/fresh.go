// Package fresh delays API requests while State is briefly out of date, just after an agent has started here or on
// another node. So a script can restart an agent and continue at once.
package fresh

import (
	"context"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	patience = 3 * time.Second        // the longest delay; without a quorum the local State is used after that
	look     = 100 * time.Millisecond // how often gossip is looked at
	// readsToReturn is the time in which a new agent connects and reports back, measured in reads. It adds to patience.
	readsToReturn = 4
)

// Replica is this node's copy of State.
type Replica interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Read(context.Context) (*state.State, error) // State as new as the leader's
}

// Start is the period from an agent's start until its State has caught up and no longer marks this node as away.
type Start struct{ over chan struct{} }

// Begin returns a Start that is not over.
func Begin() Start { return Start{make(chan struct{})} }

// Follow waits until State has caught up, or for patience, and then ends the Start. Call it once.
func (s Start) Follow(ctx context.Context, r Replica, node string) {
	s.FollowUntil(ctx, r, node, func() bool { return true })
}

// FollowUntil is Follow that also waits for a condition, within the same patience.
func (s Start) FollowUntil(ctx context.Context, r Replica, node string, ready func() bool) {
	defer close(s.over)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, _ = Read(ctx, r, func(id string) bool { return id == node })
	for ctx.Err() == nil && !ready() {
		wait.For(ctx, look/10)
	}
}

// Hold returns a handler that delays requests until the Start is over. /v1/version is not delayed.
func (s Start) Hold(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/version" {
			wait.Until(r.Context(), time.Time{}, s.over)
		}
		h.ServeHTTP(w, r)
	})
}

// Read returns State as new as the leader's. It waits briefly while State marks a reachable node as away, because that
// node's agent has just started. It also waits while the leader is about to raise the version of State, as in a new cluster.
// Until then a request could be refused as if a node had an old release.
func Read(ctx context.Context, r Replica, there func(node string) bool) (*state.State, error) {
	changed, stop := r.Watch()
	defer stop()
	began := time.Now()
	for {
		asked := time.Now()
		s, err := r.Read(ctx)
		end := began.Add(patience + min(readsToReturn*time.Since(asked), patience))
		if err != nil || !returns(s, there) && !reconcile.UpgradeDue(s) || time.Now().After(end) || ctx.Err() != nil {
			return s, err
		}
		wait.For(ctx, look, changed)
	}
}

func returns(s *state.State, there func(node string) bool) bool {
	for id, n := range s.Nodes.All() {
		if n.Away > 0 && !n.Down && there(id) {
			return true
		}
	}
	return false
}
