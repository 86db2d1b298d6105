package raftfsm

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	paceEvery = time.Second // between two adjustments, besides those at each change of role
	// soleElection is the election timeout of a sole voter. It cannot lose, and a retry would only repeat its writes.
	soleElection = 10 * time.Minute
	// soleCommit is how long a proposal waits for the disk of a sole voter. Clients of the API wait for a minute.
	soleCommit = 55 * time.Second
)

// pacer keeps raft's timeouts in step with the network and the disk. Each node measures for itself, so this needs no
// leader.
type pacer struct {
	n *Node

	mu        sync.Mutex    // guards what follows
	live      *atomic.Value // see liveConfig; nil if the timeouts cannot be changed
	config    raft.Config   // as last stored in live
	roundTrip time.Duration // the last that could be measured
	unrest    unrest
}

// start takes over the timeouts of a raft that was started with config.
func (p *pacer) start(r *raft.Raft, config raft.Config) {
	live, err := liveConfig(r)
	if err != nil {
		p.n.log.Error("cannot adapt raft's timeouts to the network's latency, so they stay at the defaults, which may be too short for a slow network", "reason", err)
	}
	p.mu.Lock()
	p.live, p.config = live, config
	p.mu.Unlock()
	// raft calls the filter before it sets the timers of a new role.
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			p.adjust()
		}
		return false
	}))
	p.adjust()
}

// run adjusts the timeouts while this node is a raft server, until it closes.
func (p *pacer) run() {
	config, stop := p.n.machine.config.watch()
	defer stop()
	for {
		p.adjust()
		due := time.Now().Add(paceEvery)
		var again <-chan time.Time
		if p.n.isServer() {
			again = time.After(paceEvery)
		}
		select {
		case <-again:
			p.woke(time.Since(due))
		case <-config:
		case <-p.n.dead:
			return
		}
	}
}

func (p *pacer) adjust() {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, now := p.n.running.Load(), time.Now()
	if r == nil {
		return
	}
	_, leader := r.LeaderWithID()
	p.unrest.see(role{Leader: string(leader), Leading: r.State() == raft.Leader, Term: r.CurrentTerm()}, now)
	pace, c := p.measure(now), &p.config
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = pace.Heartbeat, pace.Election, p.n.cfg.Timing.Lease
	switch {
	case r.State() == raft.Leader:
		// A leader's heartbeat timeout only spaces its heartbeats, which must suit the least patient server. Its
		// election timeout only bounds a transfer of leadership.
		c.HeartbeatTimeout, c.ElectionTimeout = p.n.cfg.Timing.Heartbeat, pace.Election+pace.Slack/2
		c.LeaderLeaseTimeout = p.lease(pace)
	case p.n.soleVoter():
		c.HeartbeatTimeout, c.ElectionTimeout = p.n.cfg.Timing.Heartbeat, soleElection
	}
	if p.live != nil {
		p.live.Store(*c)
	}
}

// lease returns the leader lease. A voter notices silence after two heartbeat timeouts on average, so a leader gains
// nothing by stepping down sooner. Standbys count, because they may be promoted at any moment.
func (p *pacer) lease(pace Pace) time.Duration {
	if p.n.cfg.RoundTrip == nil {
		return p.n.cfg.Timing.Lease
	}
	for _, s := range p.n.configuration() {
		pace.RoundTrip = max(pace.RoundTrip, p.n.cfg.RoundTrip(string(s.ID)))
	}
	return 2 * pace.withTimeouts(p.n.cfg.Timing).Heartbeat
}

// measure returns the present Pace. The caller holds mu.
func (p *pacer) measure(now time.Time) Pace {
	n := p.n
	pace := Pace{Mode: cmp.Or(n.State().Cluster.Timing, state.TimingAuto), Write: n.disk.Typical(), Backoff: 1}
	if n.cfg.RoundTrip == nil {
		return pace.withTimeouts(n.cfg.Timing)
	}
	if trip := n.farthest(n.voters()); trip > 0 || n.soleVoter() {
		p.roundTrip = trip
	}
	pace.RoundTrip, pace.Backoff = p.roundTrip, p.unrest.backoff(now)
	return pace.withTimeouts(n.cfg.Timing)
}

// preVoteGranted counts an election as failed if a pre-vote came too late for it. Such an election begins no term.
func (p *pacer) preVoteGranted(asked time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.unrest.lost.IsZero() && time.Since(asked) > p.config.ElectionTimeout && asked.After(p.unrest.last) {
		p.unrest.add(time.Now())
	}
}

// woke counts it as unrest if this process got the processor so late that little of the heartbeat timeout was left.
func (p *pacer) woke(late time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); late > p.measure(now).Heartbeat/2 {
		p.unrest.add(now)
	}
}

// nobodyLeads reports whether the other servers have had ample time to elect a leader, and have not.
func (p *pacer) nobodyLeads() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.unrest.lost.IsZero() && time.Since(p.unrest.lost) > deadAfter*p.config.HeartbeatTimeout
}

// Pace returns the timeouts that hold on this node now.
func (n *Node) Pace() Pace {
	n.pacer.mu.Lock()
	defer n.pacer.mu.Unlock()
	return n.pacer.measure(time.Now())
}

// Slack returns how much longer than on a LAN an answer may take that needs the voters, or any of the given nodes.
func (n *Node) Slack(nodes ...string) time.Duration {
	p := n.Pace()
	p.RoundTrip = max(p.RoundTrip, n.farthest(nodes))
	return p.withTimeouts(n.cfg.Timing).Slack
}

// CommitTimeout returns how long to wait for a proposal for which lan is enough on a LAN. Other voters replace a leader
// whose disk is slow, but a sole voter must be waited for.
func (n *Node) CommitTimeout(lan time.Duration) time.Duration {
	timeout := lan + n.Slack()
	if len(n.voters()) == 1 && n.Leader() != "" {
		return max(timeout, soleCommit)
	}
	return timeout
}

func (n *Node) farthest(nodes []string) (trip time.Duration) {
	for _, id := range nodes {
		if id != n.cfg.ID && n.cfg.RoundTrip != nil {
			trip = max(trip, n.cfg.RoundTrip(id))
		}
	}
	return trip
}

// voters returns the ids of the voters. Unlike Servers, it may be called from raft's goroutines, and while raft starts.
func (n *Node) voters() []string {
	if n.running.Load() == nil {
		return nil
	}
	var ids []string
	if !n.isServer() || n.follow.wasRemoved() {
		for _, s := range n.follow.lastTold().Servers {
			if s.Voter {
				ids = append(ids, s.ID)
			}
		}
		return ids
	}
	for _, s := range n.configuration() {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// soleVoter reports whether this server is a majority by itself.
func (n *Node) soleVoter() bool {
	return n.running.Load() != nil && majority(n.configuration(), func(id string) bool { return id == n.cfg.ID })
}
