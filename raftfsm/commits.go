package raftfsm

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commits sends the leader's commit index to the other raft servers without delay. raft itself sends it only with the
// next entries or after Timing.Commit, and callers on those servers would wait that long.
//
// commits sends the same empty AppendEntries request that raft sends when idle. The request names an entry that the
// server has acknowledged in this term, and its commit index is never beyond that entry.
type commits struct {
	send func(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest) error
	done <-chan struct{}

	mu       sync.Mutex // guards what follows
	index    uint64     // last index that is committed and applied here
	replicas map[raft.ServerID]*replica
}

// replica records how much of the log another raft server has acknowledged.
type replica struct {
	addr      raft.ServerAddress
	req       raft.AppendEntriesRequest // the request to send; its previous entry is the last acknowledged one
	committed uint64                    // commit index that was sent to the server
	telling   bool
}

// commitPause is how long to wait for further entries, which would carry the commit index anyway.
const commitPause = 2 * time.Millisecond

func newCommits(done <-chan struct{}, send func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest) error) *commits {
	return &commits{send: send, done: done, replicas: map[raft.ServerID]*replica{}}
}

// applied notes how far this server's log is committed.
func (c *commits) applied(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index = max(c.index, index)
	for id, r := range c.replicas {
		c.tellSoon(id, r)
	}
}

// acknowledged notes that a follower has the entries of req.
func (c *commits) acknowledged(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.replicas[id]
	if r == nil || r.req.Term < req.Term {
		r = &replica{}
		c.replicas[id] = r
	}
	index, term := req.PrevLogEntry, req.PrevLogTerm
	if n := len(req.Entries); n > 0 {
		index, term = req.Entries[n-1].Index, req.Entries[n-1].Term
	}
	if r.req.Term > req.Term || index < r.req.PrevLogEntry {
		return // a late answer to an older request
	}
	r.addr, r.req = addr, *req
	r.req.Entries, r.req.PrevLogEntry, r.req.PrevLogTerm = nil, index, term
	r.committed = max(r.committed, min(req.LeaderCommitIndex, index))
	c.tellSoon(id, r)
}

// committedFor returns the highest commit index that may be sent to r. Called with mu held.
func (c *commits) committedFor(r *replica) uint64 { return min(c.index, r.req.PrevLogEntry) }

// tellSoon tells a follower of newly committed entries. Called with mu held.
func (c *commits) tellSoon(id raft.ServerID, r *replica) {
	if r.telling || c.committedFor(r) <= r.committed {
		return
	}
	r.telling = true
	go c.tell(id, r)
}

func (c *commits) tell(id raft.ServerID, r *replica) {
	for {
		pause := time.NewTimer(commitPause)
		select {
		case <-pause.C:
		case <-c.done:
			pause.Stop()
			return
		}
		c.mu.Lock()
		req, addr, news := r.req, r.addr, c.committedFor(r)
		if news <= r.committed || c.replicas[id] != r {
			r.telling = false
			c.mu.Unlock()
			return
		}
		r.committed = news // if this request is lost, raft sends the index later
		c.mu.Unlock()
		req.LeaderCommitIndex = news
		if c.send(id, addr, &req) != nil {
			c.mu.Lock()
			r.telling = false
			c.mu.Unlock()
			return
		}
	}
}
