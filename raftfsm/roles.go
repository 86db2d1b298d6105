package raftfsm

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// role is this server's view of leadership at one moment.
type role struct {
	Leader  string // node id; "" = none known
	Leading bool
	Term    uint64 // a server leads at most once in a term, so (Leading, Term) names one leadership
}

// roles tracks raft's role. On each notification it reads the whole role again, so a lost notification is harmless.
type roles struct {
	id   string
	raft *raft.Raft
	wake chan struct{}
	obs  *raft.Observer

	mu      sync.Mutex
	heard   string // the leader that the followed feed named; "" = none, or no feed
	now     role
	changed chan struct{} // closed when now changes
}

func newRoles(id string, r *raft.Raft) *roles {
	rs := &roles{id: id, raft: r, wake: make(chan struct{}, 1), changed: make(chan struct{})}
	rs.obs = raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			wait.Wake(rs.wake)
		}
		return false
	})
	r.RegisterObserver(rs.obs)
	rs.look()
	return rs
}

func (rs *roles) run(stop <-chan struct{}) {
	defer rs.raft.DeregisterObserver(rs.obs)
	for {
		select {
		case <-rs.wake:
			rs.look()
		case <-stop:
			return
		}
	}
}

// look returns the present role, and a channel that is closed when it changes. It reads the term twice to get a consistent pair.
func (rs *roles) look() (role, <-chan struct{}) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for {
		term := rs.raft.CurrentTerm()
		leading := rs.raft.State() == raft.Leader
		_, leader := rs.raft.LeaderWithID()
		if rs.raft.CurrentTerm() != term {
			continue
		}
		r := role{Leader: string(leader), Leading: leading, Term: term}
		switch {
		case leading:
			r.Leader = rs.id
		case r.Leader == rs.id:
			r.Leader = "" // raft has updated its state but not yet its leader
		case r.Leader == "":
			r.Leader = rs.heard
		}
		if r != rs.now {
			rs.now = r
			close(rs.changed)
			rs.changed = make(chan struct{})
		}
		return r, rs.changed
	}
}

// hear notes the leader that another node named, for a node that is in no raft configuration.
func (rs *roles) hear(leader string) {
	rs.mu.Lock()
	same := rs.heard == leader
	rs.heard = leader
	rs.mu.Unlock()
	if !same {
		rs.look()
	}
}

// Leader returns the node id of the leader, or "" if this node knows none.
func (n *Node) Leader() string {
	r, _ := n.roles.look()
	return r.Leader
}

// IsLeader reports whether this node leads, as far as it knows.
func (n *Node) IsLeader() bool { return n.raft.State() == raft.Leader }
