package raftfsm

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestTimeouts(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		measured                   Pace
		heartbeat, election, slack time.Duration
	}{
		"a LAN":            {Pace{RoundTrip: ms, Write: 5 * ms, Backoff: 1}, 250 * ms, 250 * ms, 8 * ms},
		"continents":       {Pace{RoundTrip: 300 * ms, Backoff: 1}, 1000 * ms, 1000 * ms, 2400 * ms},
		"a paused peer":    {Pace{RoundTrip: time.Hour, Backoff: 1}, 4600 * ms, 4600 * ms, 12000 * ms},
		"a slow disk":      {Pace{Write: 200 * ms, Backoff: 1}, 250 * ms, 1800 * ms, 0},
		"a stalled disk":   {Pace{Write: time.Minute, Backoff: 1}, 250 * ms, 10000 * ms, 0},
		"wan on a LAN":     {Pace{Mode: state.TimingWAN, RoundTrip: ms, Backoff: 1}, 1300 * ms, 1300 * ms, 3200 * ms},
		"lan on a WAN":     {Pace{Mode: state.TimingLAN, RoundTrip: 300 * ms, Backoff: 1}, 250 * ms, 250 * ms, 0},
		"lan after unrest": {Pace{Mode: state.TimingLAN, Backoff: 4}, 1000 * ms, 1000 * ms, 1500 * ms},
	} {
		if p := c.measured.withTimeouts(LAN()); p.Heartbeat != c.heartbeat || p.Election != c.election || p.Slack != c.slack {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestUnrest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		round   func(term uint64) []role
		backoff int
	}{
		"leaders die":         {func(n uint64) []role { return []role{{Term: n - 1}, {Term: n}, {Leader: nodeID(int(n)), Term: n}} }, 1},
		"no quorum":           {func(uint64) []role { return []role{{Term: 1}} }, 1},
		"nobody is elected":   {func(n uint64) []role { return []role{{Term: n}} }, 16},
		"the leader is late":  {func(uint64) []role { return []role{{Term: 1}, {Leader: "a", Term: 1}} }, 16},
		"this one is deposed": {func(n uint64) []role { return []role{{"a", true, 2 * n}, {"b", false, 2*n + 1}} }, 16},
	} {
		var u instabilityTracker
		now := time.Now()
		for term := range uint64(20) {
			for _, r := range c.round(term + 1) {
				u.observeRole(r, now)
			}
		}
		if got, later := u.timeoutMultiplier(now), u.timeoutMultiplier(now.Add(maxTimeoutDoublings*instabilityDecayInterval)); got != c.backoff || later != 1 {
			t.Errorf("%s: back-off %d and later %d, want %d and 1", name, got, later, c.backoff)
		}
	}
}

func TestOneOfTwoRivalsGivesWay(t *testing.T) {
	t.Parallel()
	bid := func(id string, term, index uint64) *raft.RequestPreVoteRequest {
		return &raft.RequestPreVoteRequest{ID: []byte(id), Term: 9, LastLogTerm: term, LastLogIndex: index}
	}
	givesWay := func(own, other *raft.RequestPreVoteRequest, after time.Duration) bool {
		var r preVoteTieBreaker
		asked := time.Now()
		r.recordOwnRequest(own)
		r.recordRivalRequest(other, asked.Add(after))
		return r.wasOutrankedSince(asked)
	}
	worse := bid("b", 3, 7)
	for _, better := range []*raft.RequestPreVoteRequest{bid("c", 3, 7), bid("a", 3, 8), bid("a", 4, 6)} {
		if !givesWay(worse, better, time.Second) || givesWay(better, worse, time.Second) || givesWay(worse, better, -time.Second) {
			t.Errorf("only %+v must give way to %+v, and only if their requests cross", worse, better)
		}
	}
}

// distantConn delays each request by a round trip.
type distantConn struct {
	net.Conn
	trip *atomic.Int64
}

func (c distantConn) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(c.trip.Load()))
	return c.Conn.Write(b)
}

// The round trip exceeds a LAN's lease and election timeout. The back-off must also cope if the measurement is wrong.
func TestNetworkSlowsDownWithoutALeader_Long(t *testing.T) {
	t.Parallel()
	for name, share := range map[string]int64{"measured": 1, "not measured": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var trip atomic.Int64
			c := grown(t, 3, func(cfg *Config) {
				dial := cfg.Dial
				cfg.RoundTrip = func(string) time.Duration { return time.Duration(share * trip.Load()) }
				cfg.Dial = func(ctx context.Context, id string) (net.Conn, error) {
					conn, err := dial(ctx, id)
					return distantConn{conn, &trip}, err
				}
			})
			c.same()
			c.crash(c.leader().id)
			trip.Store(int64(550 * time.Millisecond))
			c.propose(c.any(), set("key", "written"))
			if s, err := c.any().Read(c.ctx); err != nil || value(s, "key") != "written" {
				t.Errorf("the write cannot be read: %v", err)
			}
		})
	}
}

func TestUnableVotersStillElectALeader(t *testing.T) {
	t.Parallel()
	c := grown(t, 3, nil)
	c.same()
	old := c.leader()
	for _, m := range c.others(old) {
		m.SetFitness(Unable)
	}
	c.crash(old.id)
	c.propose(c.any(), set("key", "written"))
}

func TestSoleVoterAnswersReadsDuringAStall(t *testing.T) {
	t.Parallel()
	var d sickDisk
	c := grown(t, 2, func(cfg *Config) {
		if cfg.ID == "n1" {
			cfg.disk = d.write
		}
	})
	c.same()
	voter, stall := c.leader().Node, make(chan struct{})
	defer close(stall)
	d.set(stall, nil)
	go func() { _, _ = voter.Propose(c.ctx, set("key", "stalled")) }()
	c.await("a stall that outlasts the standby's timeouts", func() string {
		if took := voter.DiskStall(); took < 12*LAN().Heartbeat {
			return fmt.Sprint(took)
		}
		return ""
	})
	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	for _, m := range c.live() {
		if _, err := m.Read(ctx); err != nil {
			t.Errorf("%s: %v", m.id, err)
		}
	}
}
