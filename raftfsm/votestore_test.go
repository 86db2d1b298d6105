package raftfsm

import (
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// tornVotes fails the second write of the second vote.
type tornVotes struct {
	raft.StableStore
	writes int
}

func (s *tornVotes) write(key []byte, do func() error) error {
	if string(key) == voteTermKey || string(key) == voteCandidateKey {
		if s.writes++; s.writes == 4 {
			return errors.New("power cut")
		}
	}
	return do()
}

func (s *tornVotes) Set(key, value []byte) error {
	return s.write(key, func() error { return s.StableStore.Set(key, value) })
}

func (s *tornVotes) SetUint64(key []byte, value uint64) error {
	return s.write(key, func() error { return s.StableStore.SetUint64(key, value) })
}

// It uses a real raft, so it also fails if a later version writes its votes in another order.
func TestTornVoteElectsNobody(t *testing.T) {
	store, config := raft.NewInmemStore(), raft.DefaultConfig()
	config.LocalID, config.LogOutput = "voter", io.Discard
	testkit.Check(t, store.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}))
	address, wire := raft.NewInmemTransport("")
	wire.Connect(address, wire)
	r, err := raft.NewRaft(config, &raft.MockFSM{}, store, &crashSafeVoteStore{StableStore: &tornVotes{StableStore: store}}, raft.NewInmemSnapshotStore(), wire)
	testkit.Check(t, err)
	defer func() { _ = r.Shutdown().Error() }()
	for _, vote := range []struct {
		why, candidate string
		term, log      uint64
		granted        bool
	}{
		{"the first to ask", "a", 2, 1, true},
		{"the second in a term", "b", 2, 1, false},
		{"the write is torn", "b", 3, 1, false},
		{"the earlier candidate lacks an entry", "a", 3, 0, false},
		{"the vote is still free", "b", 3, 1, true},
	} {
		request := raft.RequestVoteRequest{ProtocolVersion: config.ProtocolVersion, Addr: []byte(vote.candidate),
			Term: vote.term, LastLogIndex: vote.log, LastLogTerm: vote.log}
		var answer raft.RequestVoteResponse
		if err := wire.RequestVote(config.LocalID, address, &request, &answer); err != nil || answer.Granted != vote.granted {
			t.Errorf("%s: granted %v, %v", vote.why, answer.Granted, err)
		}
	}
}
