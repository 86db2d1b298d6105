package raftfsm

import "github.com/hashicorp/raft"

// The keys under which raft stores its last vote.
const (
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// crashSafeVoteStore writes the candidate of a vote before its term. raft writes the term first (hashicorp/raft issue 661), so a crash between the two writes
// leaves a vote in the new term for an earlier candidate, which raft then grants without comparing logs. With the order reversed, a crash changes
// only the vote of a finished term.
type crashSafeVoteStore struct {
	raft.StableStore
	term uint64 // term of the vote that raft's main goroutine is writing
}

func (s *crashSafeVoteStore) SetUint64(key []byte, value uint64) error {
	if string(key) != voteTermKey {
		return s.StableStore.SetUint64(key, value)
	}
	s.term = value
	return nil
}

func (s *crashSafeVoteStore) Set(key, value []byte) error {
	if err := s.StableStore.Set(key, value); err != nil || string(key) != voteCandidateKey {
		return err
	}
	return s.StableStore.SetUint64([]byte(voteTermKey), s.term)
}
