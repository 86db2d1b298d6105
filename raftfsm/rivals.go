package raftfsm

import (
	"bytes"
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// preVoteTieBreaker prevents split votes. Two candidates whose pre-vote requests cross would grant each other's, and then each vote for itself. That
// is common when a round trip takes a third of the election timeout. So the candidate with the shorter log, or else the lower id, skips this round.
type preVoteTieBreaker struct {
	mu        sync.Mutex
	own       raft.RequestPreVoteRequest // this server's latest pre-vote request
	outranked time.Time                  // when a better candidate last asked for a pre-vote in the same term
}

func (r *preVoteTieBreaker) recordOwnRequest(own *raft.RequestPreVoteRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = *own
}

func (r *preVoteTieBreaker) recordRivalRequest(other *raft.RequestPreVoteRequest, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rank := cmp.Or(cmp.Compare(other.LastLogTerm, r.own.LastLogTerm), cmp.Compare(other.LastLogIndex, r.own.LastLogIndex),
		bytes.Compare(other.ID, r.own.ID))
	if other.Term == r.own.Term && rank > 0 {
		r.outranked = now
	}
}

func (r *preVoteTieBreaker) wasOutrankedSince(asked time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outranked.After(asked)
}
