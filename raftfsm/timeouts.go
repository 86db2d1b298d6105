package raftfsm

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	wanRoundTrip = 400 * time.Millisecond  // the minimum round trip assumed under state.TimingWAN
	maxRoundTrip = 1500 * time.Millisecond // a longer round trip indicates an outage, not distance

	roundTripsPerHeartbeat = 3 // round trips between two heartbeats if one packet is lost
	roundTripsPerRequest   = 8 // round trips for a handshake, a request and a commit, if some packets are lost
	diskWritesPerElection  = 9 // disk writes that an election may take: a candidate and a voter each write three times; the rest is a margin
)

// Pace has a node's measured network and disk latencies, and the Raft timeouts derived from them.
type Pace struct {
	Mode      state.Timing
	RoundTrip time.Duration // round-trip time to the farthest voter
	Write     time.Duration // typical duration of a log write, including fsync
	Backoff   int           // timeout multiplier: 1, or more after overload or after failed or needless elections

	Heartbeat, Election time.Duration // Raft timeouts; see Timing
	Slack               time.Duration // extra time to allow for a request, compared with a LAN
}

// withTimeouts returns p with its timeouts computed from its measurements. lan has the minimum timeouts, which suit a LAN.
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
	p.Heartbeat = max(lan.Heartbeat, lan.maxHeartbeatGap()+roundTripsPerHeartbeat*trip) + backoff
	p.Election = max(lan.Election, p.Heartbeat, min(diskWritesPerElection*p.Write+2*trip, 2*lan.RPC))
	p.Slack = roundTripsPerRequest*trip + 2*backoff
	return p
}

// maxHeartbeatGap returns the longest interval between two messages from the leader to a responsive server.
func (t Timing) maxHeartbeatGap() time.Duration { return t.Heartbeat * 4 / 10 }
