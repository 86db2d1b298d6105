package raftfsm

import (
	"bytes"
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// rivals prevents split votes. Two candidates whose requests for pre-votes cross would grant each other's, and then
// each vote for itself. That is common where a round trip is a third of the election timeout. So the one with the
// shorter log, or else the lower id, sits this round out.
type rivals struct {
	mu        sync.Mutex
	own       raft.RequestPreVoteRequest // this server's last
	outranked time.Time                  // when a better candidate for the same term asked
}

func (r *rivals) ask(own *raft.RequestPreVoteRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = *own
}

func (r *rivals) hear(other *raft.RequestPreVoteRequest, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rank := cmp.Or(cmp.Compare(other.LastLogTerm, r.own.LastLogTerm), cmp.Compare(other.LastLogIndex, r.own.LastLogIndex),
		bytes.Compare(other.ID, r.own.ID))
	if other.Term == r.own.Term && rank > 0 {
		r.outranked = now
	}
}

func (r *rivals) outrankedSince(asked time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outranked.After(asked)
}
