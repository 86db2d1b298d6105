package mesh

import (
	"encoding/binary"
	"time"
)

const (
	clockSize    = 8                      // bytes of a clock reading on the wire
	sampleKept   = 5 * time.Second        // for so long a sample is not replaced by a slower one, which is less exact
	sampleRounds = 8                      // of gossip's probes over all nodes; an older sample is not used
	clockJumped  = 100 * time.Millisecond // between our wall clock and our monotonic clock: it was set, or the machine slept
)

// Sample is what the answer to a probe showed about a node.
type Sample struct {
	RTT       time.Duration
	Offset    time.Duration // its clock minus ours, exact to half of RTT
	HasOffset bool          // false if the node's release does not tell its time

	at time.Time
}

func appendClock(b []byte, now time.Time) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(now.UnixMicro()))
}

// newSample evaluates an answer that arrived now. It assumes that the peer read its clock halfway through the round trip.
func newSample(now time.Time, rtt time.Duration, clock []byte) Sample {
	s := Sample{RTT: rtt, at: now}
	if len(clock) >= clockSize {
		theirs := time.UnixMicro(int64(binary.BigEndian.Uint64(clock)))
		s.Offset, s.HasOffset = theirs.Sub(now.Add(-rtt/2)), true
	}
	return s
}

// holds reports whether our clock has run evenly since the sample was taken.
func (s Sample) holds(now time.Time) bool {
	return (now.Round(0).Sub(s.at) - now.Sub(s.at)).Abs() < clockJumped
}

func (s Sample) replaces(old Sample) bool {
	return s.RTT <= old.RTT || s.at.Sub(old.at) > sampleKept || !old.holds(s.at)
}

func (g *gossip) record(id string, s Sample) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.replaces(g.samples[id]) {
		g.samples[id] = s
	}
}

// Sample returns the round trip to a node and the offset of its clock. It sends nothing: gossip's probes, which reach
// each node in turn, and Probe take the samples. There is none of this node itself, nor of one that does not answer.
func (m *Mesh) Sample(id string) (Sample, bool) {
	m.gossip.mu.Lock()
	s, ok := m.gossip.samples[id]
	round := time.Duration(len(m.gossip.status)) * probeInterval
	m.gossip.mu.Unlock()
	if !ok || time.Since(s.at) > sampleRounds*round || !s.holds(time.Now()) || m.Status(id) != StatusAlive {
		return Sample{}, false
	}
	return s, true
}
