package raftfsm

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft offers to handle heartbeats outside its main goroutine, so that they need not wait for a follower's disk. But that handler also
// changes the term and the role, while the main goroutine may be appending a proposal (hashicorp/raft issue 695). A deposed leader's entry then gets
// its successor's term, and raft mistakes it for the successor's entry at that index.
//
// So only the main goroutine changes anything. A heartbeat that would change only the time of the last contact is answered in this file, and passed
// to the main goroutine afterwards.

// preAnsweredHeartbeats tracks the heartbeats that the transport answered before raft's main goroutine processed them.
type preAnsweredHeartbeats struct {
	unseen chan raft.RPC // buffers one heartbeat for raft; later ones are dropped, as they add nothing
	latest atomic.Pointer[time.Time]
}

// SetHeartbeatHandler ignores raft's fast-path heartbeat handler, which can corrupt the log: see the comment at the top of this file.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// receiveHeartbeat answers a routine heartbeat at once, and passes any other to raft. It runs on the goroutine of the heartbeat's connection.
func (t *transport) receiveHeartbeat(rpc raft.RPC) {
	answer := routineHeartbeatResponse(t.n.running.Load(), rpc)
	if answer == nil {
		t.deliver(rpc)
		return
	}
	now := time.Now()
	t.early.latest.Store(&now)
	rpc.Respond(answer, nil)

	rpc.RespChan = make(chan raft.RPCResponse, 1) // raft's own response is discarded
	select {
	case t.early.unseen <- rpc:
	default:
	}
}

// routineHeartbeatResponse returns the response that raft would give to a heartbeat from the leader that this server already follows, or nil for any
// other request. Like raft's own response, it proves that this server had not yet voted in a later term.
func routineHeartbeatResponse(r *raft.Raft, rpc raft.RPC) *raft.AppendEntriesResponse {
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

// lastLeaderContact returns when a leader last reached this server. raft.LastContact alone does not advance while raft is writing to the disk.
func (n *Node) lastLeaderContact() time.Time {
	heard := n.raft.LastContact()
	if answered := n.trans.early.latest.Load(); answered != nil && answered.After(heard) {
		return *answered
	}
	return heard
}
