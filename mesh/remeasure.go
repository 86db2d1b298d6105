package mesh

import (
	"context"
	"time"

	"github.com/quic-go/quic-go"
)

// When a link's round trip jumps, quic-go's probe timeout declares each packet lost before it is acknowledged, so no packet measures the new round
// trip. The timeout does not back off either, as long as the peer does the same. For about a minute, both sides then send 70 packets a second, and
// Latency is wrong.

const (
	packetsBeforeRTTIsStale = 24                    // quic-go requests an acknowledgement at least every 20 packets
	rttProbeByteInterval    = 10 * time.Millisecond // well below the shortest probe timeout, 26 ms
	rttProbeDuration        = time.Second
	rttProbePauseFactor     = 4 // wait this many times as long as the last round-trip probe took
)

// staleRTTDetector notices when QUIC has stopped updating a link's round-trip time although packets flow.
type staleRTTDetector struct {
	at           quic.ConnectionStats // the statistics when the round trip last changed; used only by monitorPaths
	probeLimiter jobLimiter
}

func (g *staleRTTDetector) isStale(now quic.ConnectionStats) bool {
	if now.LatestRTT != g.at.LatestRTT {
		g.at = now
	}
	return now.PacketsSent-g.at.PacketsSent > packetsBeforeRTTIsStale && now.PacketsReceived-g.at.PacketsReceived > packetsBeforeRTTIsStale/2
}

// refreshStaleRTT makes QUIC measure the round trip again if it is stuck with an outdated value.
func (l *link) refreshStaleRTT(now quic.ConnectionStats) {
	if l.gauge.isStale(now) && l.gauge.probeLimiter.canRunNow() {
		l.m.spawn(func(ctx context.Context) {
			l.gauge.probeLimiter.tryRun(rttProbePauseFactor, maxDialPause, func() { l.probeUntilRTTChanges(ctx, now.LatestRTT) })
		})
	}
}

// probeUntilRTTChanges sends single bytes until QUIC has measured a new round trip. Each packet restarts QUIC's probe timeout, so the first packet
// survives until it is acknowledged. The peer treats the bytes as a probe.
func (l *link) probeUntilRTTChanges(ctx context.Context, stale time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, rttProbeDuration)
	defer cancel()
	c, err := l.open(ctx, protoProbe)
	if err != nil {
		return
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(rttProbeDuration))
	for err == nil && ctx.Err() == nil && l.qc.ConnectionStats().LatestRTT == stale {
		time.Sleep(rttProbeByteInterval)
		_, err = c.Write([]byte{0})
	}
}
