package raftfsm

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// raft offers to handle heartbeats outside its main goroutine, so that they need not wait for a follower's disk. But that
// handler also changes the term and the role, while the main goroutine may be appending a proposal (hashicorp/raft issue
// 695). A deposed leader's entry then gets its successor's term, and raft takes it for the successor's entry at that index.
//
// So only the main goroutine changes anything. A heartbeat that would change nothing but the time of the last contact is
// answered here, and reaches the main goroutine afterwards.

// earlyAnswers are the heartbeats that were answered before raft saw them.
type earlyAnswers struct {
	unseen chan raft.RPC // has room for one, which stands for all later ones
	latest atomic.Pointer[time.Time]
}

// SetHeartbeatHandler declines raft's handler.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// receiveHeartbeat runs on the goroutine of the heartbeat's connection.
func (t *transport) receiveHeartbeat(rpc raft.RPC) {
	answer := answerOfAFollower(t.n.running.Load(), rpc)
	if answer == nil {
		t.deliver(rpc)
		return
	}
	now := time.Now()
	t.early.latest.Store(&now)
	rpc.Respond(answer, nil)

	rpc.RespChan = make(chan raft.RPCResponse, 1) // nobody reads raft's own answer
	select {
	case t.early.unseen <- rpc:
	default:
	}
}

// answerOfAFollower returns raft's answer to a heartbeat of the leader that this server already follows, and nil for any
// other request. The answer proves what raft's own does: that this server had not yet voted in a later term.
func answerOfAFollower(r *raft.Raft, rpc raft.RPC) *raft.AppendEntriesResponse {
	heartbeat, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || r == nil {
		return nil
	}
	_, leader := r.LeaderWithID()
	if r.State() != raft.Follower || leader == "" || leader != raft.ServerID(heartbeat.ID) || r.CurrentTerm() != heartbeat.Term {
		return nil
	}
	header := raft.RPCHeader{ProtocolVersion: heartbeat.ProtocolVersion}
	return &raft.AppendEntriesResponse{RPCHeader: header, Term: heartbeat.Term, LastLog: r.LastIndex(), Success: true}
}

// lastContact returns when a leader last reached this server. raft's own time stands still while it writes to the disk.
func (n *Node) lastContact() time.Time {
	heard := n.raft.LastContact()
	if answered := n.trans.early.latest.Load(); answered != nil && answered.After(heard) {
		return *answered
	}
	return heard
}
