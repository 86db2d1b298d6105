// Package fresh has people wait while this node's State is older than what they know themselves. That is so for a moment after
// its agent has started, or that of another node. So a script may start an agent anew and go on at once.
package fresh

import (
	"context"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	patience = 3 * time.Second        // for how long anybody waits: without a quorum the answer is what there is
	look     = 100 * time.Millisecond // how often gossip is looked at
)

// Replica is this node's copy of State.
type Replica interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Read(context.Context) (*state.State, error) // State as new as the leader's
}

// Start is the time from the start of an agent until its State is as new as the leader's, and has this node back.
type Start struct{ over chan struct{} }

// Begin returns a Start that is not over.
func Begin() Start { return Start{make(chan struct{})} }

// Follow ends the Start when it is over, or has taken too long. It is to be called once.
func (s Start) Follow(ctx context.Context, r Replica, node string) {
	defer close(s.over)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, _ = Read(ctx, r, func(id string) bool { return id == node })
}

// Hold answers requests when the Start is over. Which program runs is known before.
func (s Start) Hold(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/version" {
			wait.Until(r.Context(), time.Time{}, s.over)
		}
		h.ServeHTTP(w, r)
	})
}

// Read returns State as new as the leader's. It waits a moment for nodes that count as away although they are there: their agents have just started.
func Read(ctx context.Context, r Replica, there func(node string) bool) (*state.State, error) {
	changed, stop := r.Watch()
	defer stop()
	end := time.Now().Add(patience)
	for {
		s, err := r.Read(ctx)
		if err != nil || !returns(s, there) || time.Now().After(end) || ctx.Err() != nil {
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
