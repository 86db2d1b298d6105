package raftfsm

import (
	"cmp"
	"errors"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	timeoutTuningInterval = time.Second // the timeouts are also adjusted at each change of Raft role
	// soleVoterElectionTimeout is long because a sole voter cannot lose an election, and a retry would only repeat its disk writes.
	soleVoterElectionTimeout = 10 * time.Minute
	// soleVoterCommitTimeout is how long a proposal waits for the disk of a sole voter. It is just below the one-minute timeout of API clients.
	soleVoterCommitTimeout = 55 * time.Second
)

// timeoutTuner adapts raft's timeouts to the measured latency of the network and the disk. Each node measures for itself, so this needs no leader.
type timeoutTuner struct {
	n *Node

	mu          sync.Mutex    // guards the fields below
	live        *atomic.Value // the private field from which raft loads its configuration; nil if the timeouts cannot be changed
	config      raft.Config   // the raft configuration last stored in the field live
	roundTrip   time.Duration // the last round-trip time that could be measured
	instability instabilityTracker
}

func (p *timeoutTuner) start(r *raft.Raft, config raft.Config) {
	live, err := raftLiveConfigField(r)
	if err != nil {
		p.n.log.Error("cannot adapt raft's timeouts to the network's latency, so they stay at the defaults, which may be too short for a slow network", "reason", err)
	}
	p.mu.Lock()
	p.live, p.config = live, config
	p.mu.Unlock()
	// raft calls the observer's filter function before it sets the timers for a new role, so adjust the timeouts there.
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			p.adjustTimeouts()
		}
		return false
	}))
	p.adjustTimeouts()
}

// run adjusts the timeouts periodically while this node is a Raft server, until the node is closed.
func (p *timeoutTuner) run() {
	config, stop := p.n.machine.config.watch()
	defer stop()
	for {
		p.adjustTimeouts()
		due := time.Now().Add(timeoutTuningInterval)
		var again <-chan time.Time
		if p.n.isServer() {
			again = time.After(timeoutTuningInterval)
		}
		select {
		case <-again:
			p.noteWakeupDelay(time.Since(due))
		case <-config:
		case <-p.n.dead:
			return
		}
	}
}

func (p *timeoutTuner) adjustTimeouts() {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, now := p.n.running.Load(), time.Now()
	if r == nil {
		return
	}
	_, leader := r.LeaderWithID()
	p.instability.observeRole(role{Leader: string(leader), Leading: r.State() == raft.Leader, Term: r.CurrentTerm()}, now)
	pace, c := p.measureLatencies(now), &p.config
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = pace.Heartbeat, pace.Election, p.n.cfg.Timing.Lease
	switch {
	case r.State() == raft.Leader:
		// On a leader, the heartbeat timeout only sets the heartbeat interval, which must suit the server with the shortest timeout. The election
		// timeout only limits a transfer of leadership.
		c.HeartbeatTimeout, c.ElectionTimeout = p.n.cfg.Timing.Heartbeat, pace.Election+pace.Slack/2
		c.LeaderLeaseTimeout = p.leaderLeaseTimeout(pace)
	case p.n.isSoleVoter():
		c.HeartbeatTimeout, c.ElectionTimeout = p.n.cfg.Timing.Heartbeat, soleVoterElectionTimeout
	}
	if p.live != nil {
		p.live.Store(*c)
	}
}

// leaderLeaseTimeout returns how long a leader may go without a quorum before it steps down. A voter notices silence after two heartbeat timeouts on
// average, so stepping down sooner gains nothing. Standbys count too, because they may become voters at any moment.
func (p *timeoutTuner) leaderLeaseTimeout(pace Pace) time.Duration {
	if p.n.cfg.RoundTrip == nil {
		return p.n.cfg.Timing.Lease
	}
	for _, s := range p.n.configuration() {
		pace.RoundTrip = max(pace.RoundTrip, p.n.cfg.RoundTrip(string(s.ID)))
	}
	return 2 * pace.withTimeouts(p.n.cfg.Timing).Heartbeat
}

// measureLatencies returns the current latencies and the timeouts derived from them. The caller must hold mu.
func (p *timeoutTuner) measureLatencies(now time.Time) Pace {
	n := p.n
	pace := Pace{Mode: cmp.Or(n.State().Cluster.Timing, state.TimingAuto), Write: n.disk.Typical(), Backoff: 1}
	if n.cfg.RoundTrip == nil {
		return pace.withTimeouts(n.cfg.Timing)
	}
	if trip := n.maxRoundTripTo(n.voters()); trip > 0 || n.isSoleVoter() {
		p.roundTrip = trip
	}
	pace.RoundTrip, pace.Backoff = p.roundTrip, p.instability.timeoutMultiplier(now)
	return pace.withTimeouts(n.cfg.Timing)
}

// notePreVoteGranted counts an election as failed if a pre-vote arrived after the election timeout. Such a failure is otherwise invisible, as it
// starts no term.
func (p *timeoutTuner) notePreVoteGranted(asked time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.instability.lost.IsZero() && time.Since(asked) > p.config.ElectionTimeout && asked.After(p.instability.last) {
		p.instability.recordInstabilitySign(time.Now())
	}
}

// noteWakeupDelay counts it as instability if this process was scheduled more than half a heartbeat timeout late.
func (p *timeoutTuner) noteWakeupDelay(late time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); late > p.measureLatencies(now).Heartbeat/2 {
		p.instability.recordInstabilitySign(now)
	}
}

// isLeaderlessTooLong reports whether the other servers have had ample time to elect a leader, and have not.
func (p *timeoutTuner) isLeaderlessTooLong() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.instability.lost.IsZero() && time.Since(p.instability.lost) > deadAfter*p.config.HeartbeatTimeout
}

// Pace returns this node's current latency measurements and Raft timeouts.
func (n *Node) Pace() Pace {
	n.pacer.mu.Lock()
	defer n.pacer.mu.Unlock()
	return n.pacer.measureLatencies(time.Now())
}

// Slack returns the extra time, compared with a LAN, to allow for a request that involves the voters or any of the given nodes.
func (n *Node) Slack(nodes ...string) time.Duration {
	p := n.Pace()
	p.RoundTrip = max(p.RoundTrip, n.maxRoundTripTo(nodes))
	return p.withTimeouts(n.cfg.Timing).Slack
}

// CommitTimeout returns how long to wait for a proposal, given the timeout lan that suffices on a LAN. Other voters would replace a leader with a
// slow disk, but a sole voter must be waited for.
func (n *Node) CommitTimeout(lan time.Duration) time.Duration {
	timeout := lan + n.Slack()
	if len(n.voters()) == 1 && n.Leader() != "" {
		return max(timeout, soleVoterCommitTimeout)
	}
	return timeout
}

func (n *Node) maxRoundTripTo(nodes []string) (trip time.Duration) {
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

// isSoleVoter reports whether this server is the only voter, and so a majority by itself.
func (n *Node) isSoleVoter() bool {
	return n.running.Load() != nil && majority(n.configuration(), func(id string) bool { return id == n.cfg.ID })
}

var errRaftConfigFieldMissing = errors.New("cannot find the internal configuration field in this version of hashicorp/raft")

// raftLiveConfigField returns the private field from which a running raft loads its raft.Config at each use.
//
// raft.ReloadConfig writes the same field, but cannot change the leader lease, and refuses a heartbeat timeout below it. With it, a cluster tuned to
// fail over in half a second could never keep a leader across round trips of 250 ms. Safety does not depend on these timeouts: see provenState.
func raftLiveConfigField(r *raft.Raft) (*atomic.Value, error) {
	field := reflect.ValueOf(r).Elem().FieldByName("conf")
	if !field.IsValid() || field.Type() != reflect.TypeFor[atomic.Value]() {
		return nil, errRaftConfigFieldMissing
	}
	live := (*atomic.Value)(field.Addr().UnsafePointer())
	if _, ok := live.Load().(raft.Config); !ok {
		return nil, errRaftConfigFieldMissing
	}
	return live, nil
}
