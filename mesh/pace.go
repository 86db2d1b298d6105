package mesh

import (
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// QUIC speeds up until packets are lost, which fills the router's queue in front of a slow link. Heartbeats then wait in that queue, whichever
// connection carries them. So bulk transfers slow down as soon as the round trip grows, as in LEDBAT (RFC 6817).
const (
	targetQueueDelay     = 25 * time.Millisecond  // the queueing delay that transfers may add, plus an eighth of the round trip
	throttleRoundPadding = 20 * time.Millisecond  // a throttle's measuring round lasts one round trip plus this padding; shorter rounds would measure noise
	maxThrottleCatchUp   = 4 * time.Millisecond   // a sender that woke up late may make up for at most this much lost time
	throttleIdleReset    = 200 * time.Millisecond // after being idle this long plus three measuring rounds, the send window is reset
	maxThrottleRound     = 5 * time.Second
	lanRoundTrip         = 2 * time.Millisecond // a path with a shorter round trip counts as a LAN, where the send window may grow faster

	throttleStepBytes          = 1200 // about one packet
	minThrottleWindowBytes     = 2 * throttleStepBytes
	initialThrottleWindowBytes = 8 * throttleStepBytes
	maxThrottledWriteBytes     = 256 << 10

	// Bulk transfers pause periodically. A delay that persists during the pause is not caused by them: the route has changed, or other traffic fills
	// the queue. The pauses follow the wall clock, so that all nodes pause together.
	transferPauseInterval = 10 * time.Second
	transferPauseRounds   = 3
)

// isThrottled reports whether a protocol carries bulk transfers, which are rate-limited. Proxied connections compete as they would over TCP.
func (p Proto) isThrottled() bool { return p == ProtoBlob || p == ProtoPerson }

// transferThrottle rate-limits the bulk transfers on one connection. It lets a window of bytes pass in each round of about one round trip.
type transferThrottle struct {
	mu              sync.Mutex // guards the fields below
	window          float64
	slowStart       bool          // the send window still grows quickly, as in TCP's slow start
	next            time.Time     // when the next chunk of data may be sent
	baseRTT         time.Duration // the round trip without the queue that our transfers cause
	pauseRoundsLeft int           // measuring rounds left in the periodic pause of bulk transfers

	began       time.Time // start of the current measuring round
	length      time.Duration
	received    uint64        // packets received before the current round
	roundMinRTT time.Duration // the shortest round trip in the second half of the round; 0 if none yet
	sent        float64
	limited     bool // a chunk of data had to wait in this round, so the send window is the bottleneck
}

// writeThrottled writes b to s, no faster than the link can carry without building a queue.
func (p *transferThrottle) writeThrottled(qc *quic.Conn, s *quic.Stream, b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n, pause := p.reserveBytes(time.Now(), len(b)-written, qc.ConnectionStats())
		if pause > 0 {
			wait.For(s.Context(), pause)
		}
		n, err = s.Write(b[written : written+n])
		written += n
	}
	return written, err
}

// reserveBytes returns how many of the wanted bytes may be sent, and how long to wait first.
func (p *transferThrottle) reserveBytes(now time.Time, want int, stats quic.ConnectionStats) (n int, pause time.Duration) {
	rtt, minRTT := stats.LatestRTT, stats.MinRTT
	p.mu.Lock()
	defer p.mu.Unlock()
	round := min(rtt+throttleRoundPadding, maxThrottleRound)
	if now.Sub(p.next) > throttleIdleReset+3*round {
		p.window, p.slowStart, p.baseRTT, p.pauseRoundsLeft = initialThrottleWindowBytes, true, minRTT, 0
		p.beginMeasuringRound(now, round, stats.PacketsReceived)
	}
	p.baseRTT = min(p.baseRTT, rtt)
	if now.Sub(p.began) >= p.length/2 && (p.roundMinRTT == 0 || rtt < p.roundMinRTT) {
		p.roundMinRTT = rtt
	}
	if now.Sub(p.began) >= p.length {
		if stats.PacketsReceived != p.received { // without new packets, the measured round trip is outdated
			p.endMeasuringRound(now, minRTT)
		}
		p.beginMeasuringRound(now, round, stats.PacketsReceived)
	}
	window := p.window
	if p.pauseRoundsLeft > 0 {
		window = throttleStepBytes
	}
	n = min(want, max(int(window/8), throttleStepBytes), maxThrottledWriteBytes)
	pause = max(p.next.Sub(now), -maxThrottleCatchUp)
	p.next = now.Add(pause + time.Duration(float64(round)*float64(n)/window))
	p.sent, p.limited = p.sent+float64(n), p.limited || pause > 0
	return n, pause
}

func (p *transferThrottle) beginMeasuringRound(now time.Time, length time.Duration, received uint64) {
	p.began, p.length, p.received = now, length, received
	p.roundMinRTT, p.sent, p.limited = 0, 0, false
}

// endMeasuringRound adjusts the window to the queueing delay measured in the round.
func (p *transferThrottle) endMeasuringRound(now time.Time, minRTT time.Duration) {
	delay, target := p.roundMinRTT-p.baseRTT, targetQueueDelay+minRTT/8
	switch {
	case p.pauseRoundsLeft > 0:
		p.pauseRoundsLeft--
		p.baseRTT, p.slowStart = p.roundMinRTT, p.window < initialThrottleWindowBytes
	case now.Truncate(transferPauseInterval).After(p.began) && p.roundMinRTT-minRTT > target/2:
		p.pauseRoundsLeft = transferPauseRounds
	case delay > target:
		fits := float64(p.baseRTT+target/2+throttleRoundPadding) / float64(p.roundMinRTT+throttleRoundPadding)
		p.window, p.slowStart = max(min(p.window, 2*p.sent)*max(fits, 0.5), minThrottleWindowBytes), false
	case !p.limited || p.sent < p.window/2: // the window is not the bottleneck, so leave it unchanged
	case delay > target/2:
		p.window += throttleStepBytes
	case p.slowStart && p.roundMinRTT < lanRoundTrip:
		p.window *= 3
	case p.slowStart:
		p.window += p.window / 2
	default:
		p.window += p.window/8 + throttleStepBytes
	}
}
