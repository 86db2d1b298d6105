package raftfsm

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// leaderAnswer is the leader's answer to a reader.
type leaderAnswer struct {
	index uint64       // of the last command that the leader's State holds
	state *state.State // that State, when this node is the leader
}

// Read is a linearizable read. The returned State includes every result that any node returned before the call, and no
// later Read returns an older State. It costs one request to the leader and no log entry. Errors: ErrNoQuorum with the
// last reason when ctx ends.
func (n *Node) Read(ctx context.Context) (*state.State, error) {
	ctx, cancel := n.withDefaultDeadline(ctx)
	defer cancel()
	var read *state.State
	for {
		var a leaderAnswer
		err := n.retry(ctx, func(ctx context.Context, _ role) (err error) {
			a, err = n.readRounds.Join(ctx, n.askLeader)
			return err
		})
		switch {
		case err != nil:
			return nil, fmt.Errorf("read: %w", err)
		case a.state != nil:
			return a.state, nil
		case read != nil && a.index >= read.Index:
			return read, nil
		case read != nil:
			continue
		}
		read, err = n.Wait(ctx, a.index)
		if err != nil || read.Index == a.index {
			return read, err
		}
		// This State is newer than the leader's was: an entry is committed before the leader applies it, and a follower
		// may apply it first. The next reader may get the leader's older index, so the leader must reach this State
		// before we return it.
	}
}

// askLeader asks the leader for the read index, once for all waiting readers of this node.
func (n *Node) askLeader() (leaderAnswer, error) {
	ctx, end := n.beginTry(context.Background(), &n.timeouts.read, 0)
	defer end()
	r, _ := n.roles.look()
	switch {
	case r.Leading:
		s, err := n.askRounds.Join(ctx, n.provenState)
		return leaderAnswer{state: s}, err
	case r.Leader == "":
		return leaderAnswer{}, errNoLeader
	}
	var a leaderAnswer
	err := n.cut(ctx, r, func(ctx context.Context) (err error) {
		a.index, err = n.cfg.LeaderIndex(ctx, r.Leader)
		return err
	})
	if err != nil {
		n.follow.suspect()
		return a, fmt.Errorf("ask %s for the read index: %w", r.Leader, err)
	}
	return a, nil
}

// HandleReadIndex is the leader's side of Config.LeaderIndex. It returns the index of its State once it has proved that
// it still leads. Errors: ErrNotLeader.
func (n *Node) HandleReadIndex(ctx context.Context) (uint64, error) {
	s, err := n.askRounds.Join(ctx, n.provenState)
	if err != nil {
		return 0, err
	}
	return s.Index, nil
}

// provenState runs on the leader. It returns a State that includes every result that any leader has returned, and that
// every later leader will have.
//
// It takes State first, then waits until a majority of the voters answers a later request of this term. Those voters
// had not voted in a later term, so there was no other leader when State was taken. A lease would not be safe: a
// delayed transfer request from an earlier leader gets a voter elected at once. The first read of a term commits a
// Barrier, because State may lack entries that an earlier leader committed.
func (n *Node) provenState() (*state.State, error) {
	ctx, end := n.beginTry(context.Background(), &n.timeouts.verify, 0)
	defer end()
	r, _ := n.roles.look()
	if !r.Leading || n.Err() != nil {
		return nil, &NotLeaderError{Leader: r.Leader}
	}
	if n.begun.Load() != r.Term {
		if err := n.barrier(ctx, r.Term); err != nil {
			return nil, err
		}
	}
	s, taken := n.State(), time.Now()
	defer n.trans.urgent()()
	// VerifyLeader makes raft send heartbeats at once. Its own answer is not enough: it counts non-voters, and answers
	// to earlier requests. A sole voter needs no heartbeats, and the call would wait for its disk.
	if !n.isSoleVoter() {
		if _, err := await(ctx, n, n.raft.VerifyLeader); err != nil {
			return nil, fmt.Errorf("verify leadership: %w", err)
		}
	}
	if err := n.hearMajority(ctx, r.Term, taken); err != nil {
		return nil, fmt.Errorf("verify leadership: %w", err)
	}
	return s, nil
}

// barrier commits an entry in the term, so that State holds everything that was committed before it.
func (n *Node) barrier(ctx context.Context, term uint64) error {
	if _, err := await(ctx, n, func() raft.Future { return n.raft.Barrier(enqueueTime) }); err != nil {
		return fmt.Errorf("commit a barrier: %w", err)
	}
	r, _ := n.roles.look()
	if !r.Leading || r.Term != term {
		return &NotLeaderError{Leader: r.Leader}
	}
	n.begun.Store(term)
	return nil
}

// hearMajority waits until a majority of the voters, this server included, has answered a request of this term that was
// sent after the given time.
func (n *Node) hearMajority(ctx context.Context, term uint64, after time.Time) error {
	heard := func(id string) bool {
		c, ok := n.trans.contact(id, term)
		return id == n.cfg.ID || ok && c.sent.After(after)
	}
	for {
		answer := n.trans.nextAnswer()
		r, changed := n.roles.look()
		switch {
		case !r.Leading || r.Term != term:
			return &NotLeaderError{Leader: r.Leader}
		case majority(n.configuration(), heard):
			return nil
		}
		select {
		case <-answer:
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-n.dead:
			return ErrClosed
		}
	}
}

// majority reports whether such returns true for more than half of the voters.
func majority(servers []raft.Server, such func(id string) bool) bool {
	voters, are := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voters++; such(string(s.ID)) {
			are++
		}
	}
	return are > voters/2
}
