package raftfsm

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

var (
	errSilent     = errors.New("this server must not be the raft leader: its disk is stalled, or its raft library is stuck")
	errIneligible = errors.New("this server is not eligible to be the raft leader")
	errGivenUp    = errors.New("this node has stopped sending to that raft server")
	errNoAnswer   = errors.New("no answer from the server that was chosen as the next raft leader")
)

// transport is raft's network transport with nine additions:
//
//   - It records which server answered this leader, when, and how far its log goes. raft does not expose that.
//   - It sends no heartbeats while the disk is stalled, so that the others elect a leader that can write.
//   - It refuses votes while the server may have forgotten entries that it acknowledged: see voteGuard.
//   - It refuses leadership while the server is not Eligible, and asks for votes only if mayCampaign allows it.
//   - It delays redundant heartbeats. raft sends one every 25 to 50 ms, and each wakes two idle processes.
//   - After a failed request for entries it delays the next until the server answers a heartbeat. This avoids raft's
//     back-off, which grows to 10 s and continues when the server is back.
//   - It sends the commit index without delay: see commits.
//   - It gives way to a better candidate: see preVoteTieBreaker.
//   - It lets no heartbeat change the term outside raft's main goroutine: see preAnsweredHeartbeats.
type transport struct {
	*raft.NetworkTransport
	pace    time.Duration // longest gap between requests to a responsive server
	n       *Node
	rivals  preVoteTieBreaker
	votes   *voteGuard
	commits *commits
	early   preAnsweredHeartbeats
	rpcs    chan raft.RPC
	done    chan struct{} // closed by Close
	once    sync.Once

	mu      sync.Mutex // guards what follows
	peers   map[raft.ServerID]contact
	lost    map[raft.ServerID]contact // term and time of the last failed request for entries; deleted at the next answer
	back    chan struct{}             // closed when a server in lost answers
	pursued func(id raft.ServerID, term uint64) bool
	answer  chan struct{} // closed at the next answer of a server; nil while nobody waits for one
	waiting int           // number of callers that need heartbeats without delay
	hurry   chan struct{} // closed when waiting increases
}

// contact is the last answer that this leader got from a server.
type contact struct {
	term uint64
	sent time.Time // when the answered request was sent: the answer proves nothing about a later time
	last uint64    // index of its last log entry, committed or not
	took time.Duration
	slow time.Time // time of the last slow answer
}

// slowFor is how long a server counts as slow after an answer that took long.
const slowFor = 2 * time.Second

// newTransport wraps raft's network transport. Requests are not pipelined (MaxRPCsInFlight 1). raft's pipeline can
// deadlock when a server refuses an entry, and heartbeats hide that (hashicorp/raft issue 612). This has no measurable
// cost: up to 64 waiting entries go into the next request.
func newTransport(n *Node, log hclog.Logger) *transport {
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.streams, MaxPool: 3, MaxRPCsInFlight: 1, Timeout: n.cfg.Timing.RPC, Logger: log, MsgpackUseNewTimeFormat: true})
	t := &transport{NetworkTransport: inner, pace: n.cfg.Timing.maxHeartbeatGap(), n: n, votes: n.votes,
		rpcs: make(chan raft.RPC), done: make(chan struct{}), hurry: make(chan struct{}), back: make(chan struct{}),
		peers: map[raft.ServerID]contact{}, lost: map[raft.ServerID]contact{}}
	t.commits = newCommits(t.done, t.tellCommit)
	t.early.unseen = make(chan raft.RPC, 1)
	inner.SetHeartbeatHandler(t.receiveHeartbeat)
	go t.receive()
	return t
}

// receive passes requests on to raft, except those that this server must refuse.
func (t *transport) receive() {
	in := t.NetworkTransport.Consumer()
	for {
		select {
		case <-t.done:
			return
		case rpc := <-in:
			if !t.refuses(rpc) {
				t.deliver(rpc)
			}
		case rpc := <-t.early.unseen:
			t.deliver(rpc)
		}
	}
}

// deliver waits until raft's main goroutine takes a request, or the transport is closed.
func (t *transport) deliver(rpc raft.RPC) {
	select {
	case t.rpcs <- rpc:
	case <-t.done:
	}
}

// refuses reports whether this server must refuse a request. If so, it has answered with an error.
func (t *transport) refuses(rpc raft.RPC) bool {
	switch c := rpc.Command.(type) {
	case *raft.TimeoutNowRequest:
		if !t.n.Eligible() || !t.votes.isWhole() {
			rpc.Respond(&raft.TimeoutNowResponse{}, errIneligible)
			return true
		}
	case *raft.RequestVoteRequest:
		if !t.votes.isWhole() {
			rpc.Respond(&raft.RequestVoteResponse{}, errForgotten)
			return true
		}
	case *raft.RequestPreVoteRequest:
		if !t.votes.isWhole() {
			rpc.Respond(&raft.RequestPreVoteResponse{}, errForgotten)
			return true
		}
		t.rivals.recordRivalRequest(c, time.Now())
	case *raft.AppendEntriesRequest:
		t.votes.hear(c.Term)
	case *raft.InstallSnapshotRequest:
		t.votes.hear(c.Term)
	}
	return false
}

// Consumer returns the channel of requests from other servers.
func (t *transport) Consumer() <-chan raft.RPC { return t.rpcs }

// Close ends the transport; connections are closed by their streams.
func (t *transport) Close() error {
	t.once.Do(func() { close(t.done) })
	return t.NetworkTransport.Close()
}

// AppendEntries sends entries or a heartbeat.
func (t *transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.n.silent() {
		return errSilent
	}
	heartbeat := isHeartbeat(req)
	if heartbeat {
		t.hold(id, req.Term)
	} else if !t.regain(id, req.Term) {
		return errGivenUp
	}
	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, addr, req, resp)
	switch {
	case err == nil && resp.Term == req.Term:
		t.note(id, contact{term: req.Term, sent: sent, last: resp.LastLog, took: time.Since(sent)})
		if heartbeat && time.Since(sent) > t.pace {
			t.n.pacer.adjustTimeouts() // the network may just have become slow, and the lease is running out
		}
		if resp.Success && !heartbeat {
			t.commits.acknowledged(id, addr, req)
		}
	case err != nil && !heartbeat:
		t.lose(id, contact{term: req.Term, sent: time.Now()})
	}
	return err
}

// tellCommit sends a request of commits, if this server still leads in its term.
func (t *transport) tellCommit(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest) error {
	t.mu.Lock()
	pursued := t.pursued
	t.mu.Unlock()
	if t.n.silent() || pursued == nil || !pursued(id, req.Term) {
		return errGivenUp
	}
	return t.NetworkTransport.AppendEntries(id, addr, req, &raft.AppendEntriesResponse{})
}

// InstallSnapshot sends a checkpoint.
func (t *transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if !t.regain(id, req.Term) {
		return errGivenUp
	}
	err := t.NetworkTransport.InstallSnapshot(id, addr, req, resp, data)
	if err != nil {
		t.lose(id, contact{term: req.Term, sent: time.Now()})
	}
	return err
}

// pursue sets the function that reports whether this server leads in a term and has id in its configuration. Until then
// regain never waits.
func (t *transport) pursue(pursued func(id raft.ServerID, term uint64) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pursued = pursued
}

// regainLook is how often regain checks whether it still has to wait.
const regainLook = 100 * time.Millisecond

// regain waits, after a failed request, until the server has answered a later one. It returns false if this leader must
// send nothing more to the server in this term.
func (t *transport) regain(id raft.ServerID, term uint64) bool {
	for {
		t.mu.Lock()
		l, lost := t.lost[id]
		back, pursued := t.back, t.pursued
		t.mu.Unlock()
		if !lost || l.term != term || pursued == nil {
			return true
		}
		if !pursued(id, term) {
			return false
		}
		look := time.NewTimer(regainLook)
		select {
		case <-back:
		case <-look.C:
		case <-t.done:
			look.Stop()
			return false
		}
		look.Stop()
	}
}

func (t *transport) lose(id raft.ServerID, c contact) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lost[id] = c
}

// isHeartbeat reports whether a request carries nothing and asks nothing about the log.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && req.LeaderCommitIndex == 0
}

// hold waits until a heartbeat to the server is due. One is due if no request sent within t.pace was answered, or if a
// reader is waiting. One is also due after a recent slow answer, as on a loaded machine, where the lease has no time to
// spare. hold waits at most four times, because raft checks only between heartbeats whether it still leads.
func (t *transport) hold(id raft.ServerID, term uint64) {
	for range 4 {
		left, hurry := t.untilDue(id, term)
		if left <= 0 {
			return
		}
		wait.For(context.Background(), left, hurry, t.done)
	}
}

func (t *transport) untilDue(id raft.ServerID, term uint64) (time.Duration, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.peers[id]
	if t.waiting > 0 || c.term != term || time.Since(c.slow) < slowFor {
		return 0, nil
	}
	return t.pace - time.Since(c.sent), t.hurry
}

// urgent sends heartbeats without delay until done is called.
func (t *transport) urgent() (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting++
	close(t.hurry)
	t.hurry = make(chan struct{})
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.waiting--
	}
}

func (t *transport) note(id raft.ServerID, c contact) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l, lost := t.lost[id]; lost && l.sent.Before(c.sent) {
		delete(t.lost, id)
		close(t.back)
		t.back = make(chan struct{})
	}
	have := t.peers[id]
	if c.slow = have.slow; c.took > t.pace/8 {
		c.slow = time.Now()
	}
	if have.term < c.term || have.term == c.term && have.sent.Before(c.sent) {
		t.peers[id] = c
	}
	if t.answer != nil {
		close(t.answer)
		t.answer = nil
	}
}

// nextAnswer returns a channel that is closed when a server answers this leader.
func (t *transport) nextAnswer() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.answer == nil {
		t.answer = make(chan struct{})
	}
	return t.answer
}

// contact returns the last answer of a server in a term.
func (t *transport) contact(id string, term uint64) (contact, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, ok := t.peers[raft.ServerID(id)]
	return c, ok && c.term == term
}

// RequestVote asks for a vote.
func (t *transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !t.n.mayCampaign() {
		return errIneligible
	}
	t.n.pacer.adjustTimeouts() // raft tells its observers nothing of a new term
	return t.NetworkTransport.RequestVote(id, addr, req, resp)
}

// RequestPreVote asks whether a vote would be given.
func (t *transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !t.n.mayCampaign() {
		return errIneligible
	}
	asked := time.Now()
	t.rivals.recordOwnRequest(req)
	err := t.NetworkTransport.RequestPreVote(id, addr, req, resp)
	if err == nil && resp.Granted {
		t.n.pacer.notePreVoteGranted(asked)
		resp.Granted = !t.rivals.wasOutrankedSince(asked)
	}
	return err
}

// TimeoutNow asks a server to take leadership. raft takes no entries until it has an answer, so the wait is short.
func (t *transport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	done := make(chan error, 1)
	go func() { done <- t.NetworkTransport.TimeoutNow(id, addr, req, &raft.TimeoutNowResponse{}) }()
	select {
	case err := <-done:
		return err
	case <-time.After(t.n.Pace().Election):
		return errNoAnswer
	}
}
