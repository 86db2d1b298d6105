package forward

import (
	"slices"
	"sync/atomic"
)

// Stats has a Forwarder's current connection counts, and its counters since it was created.
type Stats struct {
	Open int `json:"open"` // open connections and UDP flows, excluding those of DialUpstream
	Held int `json:"held"` // how many of the Open connections still wait for an upstream

	// Connections and flows that reached an instance, by the path that they took.
	Local uint64 `json:"local"`
	TCP   uint64 `json:"tcp"`
	Mesh  uint64 `json:"mesh"`

	Received  uint64 `json:"received"`   // accepted from other nodes
	Refused   uint64 `json:"refused"`    // clients that no upstream accepted
	OverLimit uint64 `json:"over_limit"` // clients refused because of the connection limit
	Strangers uint64 `json:"strangers"`  // connections to the link port that did not authenticate as a cluster member
	Dropped   uint64 `json:"dropped"`    // dropped UDP datagrams

	// Encrypted bytes exchanged with other nodes' proxies.
	BytesSent     uint64 `json:"bytes_sent"`
	BytesReceived uint64 `json:"bytes_received"`

	// Blocked names the nodes that could not be reached by TCP at the last attempt.
	Blocked []string `json:"blocked,omitempty"`
}

type trafficCounters struct {
	held                                   atomic.Int64
	local, tcp, mesh, received             atomic.Uint64
	refused, overLimit, strangers, dropped atomic.Uint64
	bytesSent, bytesReceived               atomic.Uint64
}

// Stats returns the Forwarder's current counters.
func (f *Forwarder) Stats() Stats {
	c := &f.counts
	s := Stats{
		Open: f.cfg.MaxConnections - f.slots.available(), Held: int(c.held.Load()),
		Local: c.local.Load(), TCP: c.tcp.Load(), Mesh: c.mesh.Load(), Received: c.received.Load(),
		Refused: c.refused.Load(), OverLimit: c.overLimit.Load(), Strangers: c.strangers.Load(), Dropped: c.dropped.Load(),
		BytesSent: c.bytesSent.Load(), BytesReceived: c.bytesReceived.Load(),
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, p := range f.peers {
		if p.blocked.Load() {
			s.Blocked = append(s.Blocked, f.table.Load().Peers[id].Name)
		}
	}
	slices.Sort(s.Blocked)
	return s
}
