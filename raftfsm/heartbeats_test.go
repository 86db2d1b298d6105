package raftfsm

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// sendHeartbeat bypasses the sender's raft, so that a test can choose the term.
func sendHeartbeat(t *testing.T, from, to *member, term uint64) raft.AppendEntriesResponse {
	t.Helper()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from.id), Addr: []byte(from.id)}
	heartbeat := raft.AppendEntriesRequest{RPCHeader: header, Term: term}
	var answer raft.AppendEntriesResponse
	testkit.Check(t, from.trans.NetworkTransport.AppendEntries(raft.ServerID(to.id), raft.ServerAddress(to.id), &heartbeat, &answer))
	return answer
}

// A proposal has passed submit's check of the role, and its goroutine is delayed. Meanwhile a heartbeat brings a later term.
// The entry must not get that term: its real leader has another entry at that index, and raft would take the two for equal.
func TestDeposedLeaderWritesNothingInTheNewTerm(t *testing.T) {
	t.Parallel()
	c := grown(t, 3, nil)
	entry, err := codec.EncodeCommands([]state.Command{set("key", "late")})
	testkit.Check(t, err)
	for round := range 5 {
		old := c.leader()
		c.propose(old, set("key", "before"))
		term, last := old.raft.CurrentTerm()+10, old.raft.LastIndex()

		sendHeartbeat(t, c.others(old)[0], old, term)
		_, _ = old.write(raft.Log{Data: entry}) // it may fail; only the log matters

		var written raft.Log
		if old.stores.logs.GetLog(last+1, &written) == nil && written.Term == term {
			t.Fatalf("in round %d the deposed leader wrote an entry in a term that it never led", round)
		}
		c.await("a later leader", func() string {
			for _, m := range c.live() {
				if m.IsLeader() && m.raft.CurrentTerm() > term {
					return ""
				}
			}
			return "none yet"
		})
	}
}

// Otherwise a leader would lose its lease whenever the disks of its followers are slow.
func TestFollowerAnswersHeartbeatsWhileItWrites(t *testing.T) {
	t.Parallel()
	c, disks := sickCluster(t)
	leader := c.leader()
	follower := c.others(leader)[0]
	c.same()
	stall := make(chan struct{})
	defer close(stall)
	disks[follower.id].set(stall, nil)
	c.propose(leader, set("key", "value"))
	c.await("the stall shows", func() string {
		if follower.DiskStall() == 0 {
			return "not yet"
		}
		return ""
	})

	term, before := follower.raft.CurrentTerm(), follower.lastLeaderContact()
	if answer := sendHeartbeat(t, leader, follower, term); !answer.Success || answer.Term != term || answer.LastLog != follower.raft.LastIndex() {
		t.Errorf("in term %d the answer is %+v", term, answer)
	}
	if !follower.lastLeaderContact().After(before) {
		t.Error("the heartbeat does not count as a contact with the leader")
	}
}
