package mesh

import (
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestGaugeNoticesAStuckRoundTrip(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		now  quic.ConnectionStats
		want bool
	}{
		"measured":      {quic.ConnectionStats{LatestRTT: 2, PacketsSent: 900, PacketsReceived: 900}, false},
		"only receives": {quic.ConnectionStats{LatestRTT: 1, PacketsSent: 20, PacketsReceived: 40}, false},
		"silent peer":   {quic.ConnectionStats{LatestRTT: 1, PacketsSent: 40}, false},
		"stuck":         {quic.ConnectionStats{LatestRTT: 1, PacketsSent: 40, PacketsReceived: 40}, true},
	} {
		if g := (&staleRTTDetector{at: quic.ConnectionStats{LatestRTT: 1}}); g.isStale(c.now) != c.want {
			t.Errorf("%s: stuck is not %v", name, c.want)
		}
	}
}

func TestTrickleMeasuresTheRoundTrip(t *testing.T) {
	t.Parallel()
	const oneWay = 200 * time.Millisecond
	n := newNetwork(t)
	a, b := n.add("a", false), n.add("b", false)
	gather(t, a, b)
	l, err := a.m.linkTo(t.Context(), b.m.ID(), control)
	testkit.Check(t, err)
	n.change(func() { n.delay = oneWay })
	for range 3 { // an acknowledgement from before the change ends a trickle early
		l.probeUntilRTTChanges(t.Context(), l.qc.ConnectionStats().LatestRTT)
	}
	if rtt := l.qc.ConnectionStats().LatestRTT; rtt < oneWay {
		t.Errorf("the round trip is still %v", rtt)
	}
}
