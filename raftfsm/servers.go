package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// Server is a raft server of the configuration, as this node sees it. Only a leader knows the health of others.
type Server struct {
	ID        string
	Voter     bool
	Leader    bool
	Healthy   bool          // answered this leader recently; a non-leader sets it only for itself and the leader
	CaughtUp  bool          // its log ends where the leader's does, give or take caughtUpWithin
	Contact   time.Duration // age of the last request that it answered; 0 = never answered, or it is this node
	LastIndex uint64        // of its log; 0 = not known
}

// caughtUpWithin is how many entries a server may lag and still become a voter. It allows for entries in flight.
const caughtUpWithin = 128

// deadAfter is how long a voter may be silent before it counts as dead, in heartbeat timeouts: 2 s on a LAN. That is
// twice the time of an election, so a pause that raft survives replaces nobody.
const deadAfter = 8

// Servers returns the raft configuration, in the order in which servers were added. A follower returns the list that
// its server sent last.
func (n *Node) Servers() []Server {
	r, _ := n.roles.look()
	if !n.isServer() || n.follow.wasRemoved() {
		return n.follow.servers(r.Leader)
	}
	last := n.raft.LastIndex()
	var list []Server
	for _, s := range n.configuration() {
		v := Server{ID: string(s.ID), Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == r.Leader}
		switch {
		case v.ID == n.cfg.ID:
			v.Healthy, v.CaughtUp, v.LastIndex = true, true, last
		case r.Leading:
			n.judge(&v, r.Term, last)
		default:
			v.Healthy = v.Leader
		}
		list = append(list, v)
	}
	return list
}

// servers returns the raft servers that the followed server listed last.
func (f *following) servers(leader string) []Server {
	var list []Server
	for _, s := range f.lastTold().Servers {
		list = append(list, Server{ID: s.ID, Voter: s.Voter, Leader: s.ID == leader, Healthy: s.ID == leader})
	}
	return list
}

// judge fills in the leader's view of another server. After the start of a term or a pause, a voter counts as healthy
// until it has had time to answer.
func (n *Node) judge(s *Server, term, last uint64) {
	silent := deadAfter*n.cfg.Timing.Heartbeat + n.Slack(s.ID)
	since := n.pauses.beat(term, time.Now())
	if s.Voter && time.Since(since) < silent {
		s.Healthy = true
	}
	c, ok := n.trans.contact(s.ID, term)
	if !ok {
		return
	}
	s.Contact, s.LastIndex = time.Since(c.sent), c.last
	s.Healthy = s.Healthy || s.Contact < silent
	s.CaughtUp = s.Contact < silent && c.last+caughtUpWithin >= last
}

func (n *Node) configuration() []raft.Server {
	return n.raft.GetConfiguration().Configuration().Servers // answered from a copy: no waiting, no error
}

// Stats has the figures of a raft server for status and metrics.
type Stats struct {
	Leader         string
	Leading        bool
	Voter          bool
	Term           uint64
	StateIndex     uint64 // of the last command in State
	CommitIndex    uint64
	Servers        []Server
	LeaderContact  time.Duration // since this follower heard the leader; 0 on the leader, -1 = never
	DiskStall      time.Duration // of the write under way
	LastWrite      time.Duration // how long the last write took
	ProposalsBegun int           // proposals in flight on this node as the leader
	Followers      int           // number of nodes that follow this server
}

// Stats returns the present figures.
func (n *Node) Stats() Stats {
	r, _ := n.roles.look()
	s := Stats{Leader: r.Leader, Leading: r.Leading, Term: r.Term, StateIndex: n.State().Index, Servers: n.Servers(),
		CommitIndex: n.raft.CommitIndex(), DiskStall: n.DiskStall(),
		LastWrite: n.disk.LastWrite(), ProposalsBegun: n.calls.underWay(), Followers: n.feeds.count()}
	for _, v := range s.Servers {
		s.Voter = s.Voter || v.ID == n.cfg.ID && v.Voter
	}
	if heard := n.lastLeaderContact(); heard.IsZero() && !r.Leading {
		s.LeaderContact = -1
	} else if !r.Leading {
		s.LeaderContact = time.Since(heard)
	}
	return s
}
