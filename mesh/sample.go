package mesh

import (
	"encoding/binary"
	"time"
)

const (
	timestampSize             = 8                      // size of a timestamp on the wire
	lowRTTSampleRetention     = 5 * time.Second        // for this long, a clock sample is not replaced by one with a longer round trip, which is less exact
	maxSampleAgeInProbeRounds = 8                      // measured in rounds of gossip probes over all nodes; an older round-trip sample is not used
	clockJumpThreshold        = 100 * time.Millisecond // a larger drift between wall clock and monotonic clock means that the clock was set, or the machine slept
)

// Sample is the round-trip time and clock offset of a node, as measured by one probe.
type Sample struct {
	RTT       time.Duration
	Offset    time.Duration // the node's clock minus ours, accurate to half of RTT
	HasOffset bool          // false if the node's release does not send its time

	at time.Time
}

func appendTimestamp(b []byte, now time.Time) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(now.UnixMicro()))
}

// newSample builds a Sample from a probe response that arrived at now. It assumes that the peer read its clock halfway through the round trip.
func newSample(now time.Time, rtt time.Duration, clock []byte) Sample {
	s := Sample{RTT: rtt, at: now}
	if len(clock) >= timestampSize {
		theirs := time.UnixMicro(int64(binary.BigEndian.Uint64(clock)))
		s.Offset, s.HasOffset = theirs.Sub(now.Add(-rtt/2)), true
	}
	return s
}

func (s Sample) isClockSteady(now time.Time) bool {
	return (now.Round(0).Sub(s.at) - now.Sub(s.at)).Abs() < clockJumpThreshold
}

func (s Sample) shouldReplace(old Sample) bool {
	return s.RTT <= old.RTT || s.at.Sub(old.at) > lowRTTSampleRetention || !old.isClockSteady(s.at)
}

func (g *gossip) recordRTTSample(id string, s Sample) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.shouldReplace(g.samples[id]) {
		g.samples[id] = s
	}
}

// Sample returns the round trip to a node and the offset of its clock. It sends nothing: the samples come from Probe and from gossip's probes, which
// reach each node in turn. There is no sample for this node itself, or for a node that does not answer.
func (m *Mesh) Sample(id string) (Sample, bool) {
	m.gossip.mu.Lock()
	s, ok := m.gossip.samples[id]
	round := time.Duration(len(m.gossip.status)) * probeInterval
	m.gossip.mu.Unlock()
	if !ok || time.Since(s.at) > maxSampleAgeInProbeRounds*round || !s.isClockSteady(time.Now()) || m.Status(id) != StatusAlive {
		return Sample{}, false
	}
	return s, true
}
