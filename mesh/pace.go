package mesh

import (
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// QUIC sends until packets are lost, which fills the queue in front of a slow line. Heartbeats then wait in that queue,
// whichever connection carries them. So transfers slow down as soon as the round trip grows, as in LEDBAT (RFC 6817).
const (
	queueTarget = 25 * time.Millisecond  // the delay that transfers may add, plus an eighth of the round trip
	roundExtra  = 20 * time.Millisecond  // a round is a round trip and this; shorter ones would measure noise
	paceSlack   = 4 * time.Millisecond   // a sender that woke late may catch up by so much
	paceRestart = 200 * time.Millisecond // after a pause of this and three rounds the window is out of date
	maxRound    = 5 * time.Second
	lanTrip     = 2 * time.Millisecond // with a shorter round trip, a queue would show at once

	paceStep        = 1200 // bytes, about a packet
	minPaceWindow   = 2 * paceStep
	firstPaceWindow = 8 * paceStep
	maxPaceSlice    = 256 << 10

	// A delay that stays while transfers rest is not theirs: the route has changed, or other traffic fills the queue.
	// They rest by the wall clock, so that those of all nodes do so together.
	restEvery  = 10 * time.Second
	restRounds = 3
)

// paced reports whether a protocol carries transfers. Relayed connections compete for the line as they would over TCP.
func (p Proto) paced() bool { return p == ProtoBlob || p == ProtoPerson }

// throttle spaces the writes of the transfers on one connection: it lets a window of bytes pass in each round.
type throttle struct {
	mu       sync.Mutex // guards what follows
	window   float64
	starting bool          // the window grows fast
	next     time.Time     // when the next slice may go
	base     time.Duration // the round trip without our queue
	resting  int           // rounds left

	began    time.Time // of this round
	length   time.Duration
	received uint64        // packets, before it
	least    time.Duration // the shortest round trip in its second half; 0: none yet
	sent     float64
	limited  bool // a slice had to wait
}

// write is s.Write at the pace that the line allows.
func (p *throttle) write(qc *quic.Conn, s *quic.Stream, b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n, pause := p.reserve(time.Now(), len(b)-written, qc.ConnectionStats())
		if pause > 0 {
			wait.For(s.Context(), pause)
		}
		n, err = s.Write(b[written : written+n])
		written += n
	}
	return written, err
}

// reserve returns how many of want bytes may be sent, and after what pause.
func (p *throttle) reserve(now time.Time, want int, stats quic.ConnectionStats) (n int, pause time.Duration) {
	rtt, minRTT := stats.LatestRTT, stats.MinRTT
	p.mu.Lock()
	defer p.mu.Unlock()
	round := min(rtt+roundExtra, maxRound)
	if now.Sub(p.next) > paceRestart+3*round {
		p.window, p.starting, p.base, p.resting = firstPaceWindow, true, minRTT, 0
		p.beginRound(now, round, stats.PacketsReceived)
	}
	p.base = min(p.base, rtt)
	if now.Sub(p.began) >= p.length/2 && (p.least == 0 || rtt < p.least) {
		p.least = rtt
	}
	if now.Sub(p.began) >= p.length {
		if stats.PacketsReceived != p.received { // otherwise the round trip is an old one
			p.endRound(now, minRTT)
		}
		p.beginRound(now, round, stats.PacketsReceived)
	}
	window := p.window
	if p.resting > 0 {
		window = paceStep
	}
	n = min(want, max(int(window/8), paceStep), maxPaceSlice)
	pause = max(p.next.Sub(now), -paceSlack)
	p.next = now.Add(pause + time.Duration(float64(round)*float64(n)/window))
	p.sent, p.limited = p.sent+float64(n), p.limited || pause > 0
	return n, pause
}

func (p *throttle) beginRound(now time.Time, length time.Duration, received uint64) {
	p.began, p.length, p.received = now, length, received
	p.least, p.sent, p.limited = 0, 0, false
}

// endRound fits the window to the delay that the round has seen.
func (p *throttle) endRound(now time.Time, minRTT time.Duration) {
	delay, target := p.least-p.base, queueTarget+minRTT/8
	switch {
	case p.resting > 0:
		p.resting--
		p.base, p.starting = p.least, p.window < firstPaceWindow
	case now.Truncate(restEvery).After(p.began) && p.least-minRTT > target/2:
		p.resting = restRounds
	case delay > target:
		fits := float64(p.base+target/2+roundExtra) / float64(p.least+roundExtra)
		p.window, p.starting = max(min(p.window, 2*p.sent)*max(fits, 0.5), minPaceWindow), false
	case !p.limited || p.sent < p.window/2: // something else is slower
	case delay > target/2:
		p.window += paceStep
	case p.starting && p.least < lanTrip:
		p.window *= 3
	case p.starting:
		p.window += p.window / 2
	default:
		p.window += p.window/8 + paceStep
	}
}
