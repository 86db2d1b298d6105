package forward

import (
	"slices"
	"sync/atomic"
)

// Stats has what a Forwarder does now, and its counts since it was made.
type Stats struct {
	Open int `json:"open"` // connections and flows, without those of DialUpstream
	Held int `json:"held"` // those of Open that have no upstream yet

	// Connections and flows that reached an instance, by way.
	Local uint64 `json:"local"`
	TCP   uint64 `json:"tcp"`
	Mesh  uint64 `json:"mesh"`

	Received  uint64 `json:"received"`   // from other nodes
	Refused   uint64 `json:"refused"`    // no upstream took them
	OverLimit uint64 `json:"over_limit"` // there were too many
	Strangers uint64 `json:"strangers"`  // connections to the link port that proved no membership
	Dropped   uint64 `json:"dropped"`    // datagrams

	// Bytes on links, encrypted.
	BytesSent     uint64 `json:"bytes_sent"`
	BytesReceived uint64 `json:"bytes_received"`

	// Blocked names the nodes that TCP did not reach when it was last tried.
	Blocked []string `json:"blocked,omitempty"`
}

type counts struct {
	held                                   atomic.Int64
	local, tcp, mesh, received             atomic.Uint64
	refused, overLimit, strangers, dropped atomic.Uint64
	bytesSent, bytesReceived               atomic.Uint64
}

// Stats returns the present figures.
func (f *Forwarder) Stats() Stats {
	c := &f.counts
	s := Stats{
		Open: f.cfg.MaxConnections - f.slots.left(), Held: int(c.held.Load()),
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
