package mesh

import "time"

// Latency returns how long a round trip to the node takes now, jitter included, as QUIC measures it on the control
// connection. Without a connection it returns the round trip of Sample, or 0. It sends nothing.
func (m *Mesh) Latency(id string) time.Duration {
	l := m.links.pick(linkKey{id, control})
	if l == nil {
		sample, _ := m.Sample(id)
		return sample.RTT
	}
	s := l.qc.ConnectionStats()
	// Cap by the latest sample, because one pause of the peer would inflate the averages for dozens of samples.
	return min(s.SmoothedRTT+s.MeanDeviation, 2*s.LatestRTT)
}
