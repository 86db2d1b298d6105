package mesh

import "time"

// Latency returns how long a round trip to the node takes now, jitter included, as QUIC measures it on the control
// connection. It returns 0 if there is no connection. It sends nothing.
func (m *Mesh) Latency(id string) time.Duration {
	l := m.links.pick(linkKey{id, control})
	if l == nil {
		return 0
	}
	s := l.qc.ConnectionStats()
	// One pause of the peer would stay in the averages for dozens of samples.
	return min(s.SmoothedRTT+s.MeanDeviation, 2*s.LatestRTT)
}
