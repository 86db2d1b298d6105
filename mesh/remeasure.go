package mesh

import (
	"context"
	"time"

	"github.com/quic-go/quic-go"
)

// When a link's round trip jumps, quic-go's probe timeout gives each packet up before it is acknowledged, so none
// measures the new round trip. The timeout does not back off either while the peer does the same. For a minute or so,
// both then send 70 packets a second, and Latency is wrong.

const (
	unmeasuredPackets = 24                    // quic-go asks for an acknowledgement in every 20th packet at least
	trickleEvery      = 10 * time.Millisecond // well below the shortest probe timeout, 26 ms
	trickleFor        = time.Second
	trickleRest       = 4 // times as long as a trickle took
)

// gauge notices that a link's packets no longer measure its round trip.
type gauge struct {
	at       quic.ConnectionStats // when the round trip last changed; used only by paths.watch
	trickles pacer
}

func (g *gauge) stuck(now quic.ConnectionStats) bool {
	if now.LatestRTT != g.at.LatestRTT {
		g.at = now
	}
	return now.PacketsSent-g.at.PacketsSent > unmeasuredPackets && now.PacketsReceived-g.at.PacketsReceived > unmeasuredPackets/2
}

// remeasure makes QUIC learn the round trip, if it is stuck with an old one.
func (l *link) remeasure(now quic.ConnectionStats) {
	if l.gauge.stuck(now) && l.gauge.trickles.ready() {
		l.m.spawn(func(ctx context.Context) {
			l.gauge.trickles.try(trickleRest, dialRestMost, func() { l.trickle(ctx, now.LatestRTT) })
		})
	}
}

// trickle sends single bytes until the round trip has changed. Each packet restarts the probe timeout, so the first
// lives to be acknowledged. The peer takes the bytes for a probe.
func (l *link) trickle(ctx context.Context, stale time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, trickleFor)
	defer cancel()
	c, err := l.open(ctx, protoProbe)
	if err != nil {
		return
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(trickleFor))
	for err == nil && ctx.Err() == nil && l.qc.ConnectionStats().LatestRTT == stale {
		time.Sleep(trickleEvery)
		_, err = c.Write([]byte{0})
	}
}
