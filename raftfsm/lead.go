package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Lead runs f whenever this node leads, until ctx ends or the node is closed. Before f runs, a Barrier applies all that
// earlier leaders committed. f's context ends with the leadership of that term, and two runs of f never overlap. If f
// returns while the node still leads, it runs again after one heartbeat timeout.
func (n *Node) Lead(ctx context.Context, f func(ctx context.Context, term uint64)) {
	for ctx.Err() == nil && !isClosed(n.dead) {
		r, changed := n.roles.look()
		if !r.Leading || n.Err() != nil {
			wait.Until(ctx, time.Time{}, n.dead, changed)
			continue
		}
		n.leadTerm(ctx, r.Term, f)
		if now, changed := n.roles.look(); now == r {
			wait.For(ctx, n.cfg.Timing.Heartbeat, n.dead, changed)
		}
	}
}

// termKey is the context key for the term of a Lead function.
type termKey struct{}

func (n *Node) leadTerm(ctx context.Context, term uint64, f func(ctx context.Context, term uint64)) {
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, termKey{}, term))
	defer cancel(nil)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		n.whileLeading(ctx, term)
		cancel(ErrNotLeader)
	}()
	err := n.barrier(ctx, term)
	if err == nil {
		f(ctx, term)
	} else if ctx.Err() == nil {
		n.log.Info("the raft leader could not start its background tasks yet, and will retry", "term", term, "reason", err)
	}
	cancel(nil)
	<-watched
}

// whileLeading returns when this node's leadership of the term ends, or ctx does.
func (n *Node) whileLeading(ctx context.Context, term uint64) {
	for {
		r, changed := n.roles.look()
		if !r.Leading || r.Term != term {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-n.machine.stop:
			return
		case <-n.dead:
			return
		}
	}
}

// watchLeadership notices pauses of a leader, and hands leadership over when this server should not lead. It ends with
// the node.
func (n *Node) watchLeadership() {
	for {
		r, changed := n.roles.look()
		if r.Leading {
			n.leadWatched(r.Term)
			continue
		}
		select {
		case <-changed:
		case <-n.dead:
			return
		}
	}
}

func (n *Node) leadWatched(term uint64) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	handed := make(chan struct{}) // closed when the last try to hand over ended
	close(handed)
	for {
		n.pauses.beat(term, time.Now())
		r, changed := n.roles.look()
		if !r.Leading || r.Term != term {
			return
		}
		if (!n.Eligible() || n.fitness() == Reluctant && n.handover.successor(healthy) != "") && isClosed(handed) {
			handed = make(chan struct{})
			go n.handover.run(handed)
		}
		select {
		case <-ticker.C:
		case <-changed:
		case <-n.dead:
			return
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

var errNobody = errors.New("no other voter is healthy and caught up")

func healthy(n state.Node) bool { return n.Sick == "" }

// TransferLeadership hands leadership to the healthy voter with the longest log. If all are sick it takes a sick one,
// unless this node is Reluctant. It returns when this node no longer leads.
func (n *Node) TransferLeadership(ctx context.Context) error {
	r, _ := n.roles.look()
	if !r.Leading {
		return &NotLeaderError{Leader: r.Leader}
	}
	to := n.handover.successor(healthy)
	if to == "" && n.fitness() != Reluctant {
		to = n.handover.successor(func(state.Node) bool { return true })
	}
	if to == "" {
		return errNobody
	}
	if err := n.handover.to(ctx, to); err != nil {
		return fmt.Errorf("transfer leadership to %s: %w", to, err)
	}
	return nil
}
