package raftfsm

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// inFlight counts the unanswered calls to raft. After its shutdown raft never answers, and the callers would wait for
// ever. So close waits for them before raft is shut down.
type inFlight struct {
	mu     sync.Mutex
	shut   bool
	inside int
	empty  chan struct{} // closed when the last call ends after close; nil while close does not wait
}

func (g *inFlight) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut {
		return false
	}
	g.inside++
	return true
}

func (g *inFlight) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside--; g.inside == 0 && g.empty != nil {
		close(g.empty)
		g.empty = nil
	}
}

// close refuses further calls and waits, for at most longest, until none is in flight.
func (g *inFlight) close(ctx context.Context, longest time.Duration) {
	g.mu.Lock()
	g.shut = true
	if g.inside == 0 {
		g.mu.Unlock()
		return
	}
	empty := make(chan struct{})
	g.empty = empty
	g.mu.Unlock()
	select {
	case <-empty:
	case <-time.After(longest):
	case <-ctx.Done():
	}
}

// await calls raft and waits for the future, until ctx or the node ends. It uses a goroutine, because both the call and
// the future can block.
func await[F raft.Future](ctx context.Context, n *Node, ask func() F) (F, error) {
	type answer struct {
		f   F
		err error
	}
	var none F
	if !n.inFlight.enter() {
		return none, ErrClosed
	}
	done := make(chan answer, 1)
	go func() {
		defer n.inFlight.leave()
		f := ask()
		done <- answer{f, f.Error()}
	}()
	select {
	case a := <-done:
		return a.f, a.err
	case <-ctx.Done():
		return none, ctx.Err()
	case <-n.dead:
		return none, ErrClosed
	}
}
