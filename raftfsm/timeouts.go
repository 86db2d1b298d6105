package raftfsm

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	wanRoundTrip = 400 * time.Millisecond  // the least that state.TimingWAN assumes
	maxRoundTrip = 1500 * time.Millisecond // a longer one is an outage, not a distance

	heartbeatTrips = 3 // between two heartbeats, if one packet is lost
	requestTrips   = 8 // for a handshake, a request and a commit, if some packets are lost
	electionWrites = 9 // a candidate and a voter write three times each; the rest is a margin
)

// Pace is what a node has measured, and the timeouts that follow from it.
type Pace struct {
	Mode      state.Timing
	RoundTrip time.Duration // to the farthest voter
	Write     time.Duration // of the log, with its syncs
	Backoff   int           // 1, or more after overload, or elections that failed or were needless

	Heartbeat, Election time.Duration // as in Timing
	Slack               time.Duration // how much longer than on a LAN an answer may take
}

// withTimeouts fills in the timeouts, given those of a LAN.
func (p Pace) withTimeouts(lan Timing) Pace {
	trip := min(p.RoundTrip, maxRoundTrip)
	switch p.Mode {
	case state.TimingLAN:
		trip = 0
	case state.TimingWAN:
		trip = max(trip, wanRoundTrip)
	case state.TimingAuto:
	}
	backoff := time.Duration(p.Backoff-1) * lan.Heartbeat
	p.Heartbeat = max(lan.Heartbeat, lan.heartbeatGap()+heartbeatTrips*trip) + backoff
	p.Election = max(lan.Election, p.Heartbeat, min(electionWrites*p.Write+2*trip, 2*lan.RPC))
	p.Slack = requestTrips*trip + 2*backoff
	return p
}

// heartbeatGap returns the longest time for which a leader sends nothing to a server that has answered.
func (t Timing) heartbeatGap() time.Duration { return t.Heartbeat * 4 / 10 }
