package backup

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// On a slow uplink, TCP fills the router's queue, and heartbeats to other nodes wait in it. So uploads slow down when the round-trip times to those
// nodes grow, as transfers between nodes do.
const (
	targetQueueDelay             = 60 * time.Millisecond // the delay that uploads may add, on top of a quarter of the usual round-trip time
	rateAdjustInterval           = 100 * time.Millisecond
	maxCatchUpTime               = 10 * time.Millisecond // a sender that woke up late may catch up by this much
	unmeasuredRateGrowthInterval = time.Second           // without a new round-trip measurement, the rate grows only this often
	pacerIdleTimeout             = 10 * time.Second      // after this long without uploads, the upload rate is reset

	minPacedBytesPerSecond     = 16 << 10
	initialPacedBytesPerSecond = 128 << 10
)

// uploadPacer limits the upload rate to one remote, so that uploads do not delay the cluster's own traffic.
type uploadPacer struct {
	roundTrips func() map[string]time.Duration

	mu       sync.Mutex // guards the fields below
	rate     float64
	target   time.Duration
	starting bool      // slow start: the rate grows quickly
	next     time.Time // when the next bytes may be sent
	base     map[string]time.Duration
	last     map[string]time.Duration
	began    time.Time // start of the current adjustment interval
	sent     float64   // bytes sent in the current interval
	changed  time.Time
}

// wait blocks until n more bytes may be sent.
func (l *uploadPacer) wait(ctx context.Context, n int) error {
	for n > 0 && ctx.Err() == nil {
		granted, pause := l.reserveBytes(time.Now(), n)
		if n -= granted; pause > 0 {
			wait.For(ctx, pause)
		}
	}
	return ctx.Err()
}

// reserveBytes returns how many of the wanted bytes may be sent next, and how long to pause before sending them.
func (l *uploadPacer) reserveBytes(now time.Time, want int) (n int, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.began) > pacerIdleTimeout {
		l.rate, l.target, l.starting, l.base, l.sent = initialPacedBytesPerSecond, targetQueueDelay, true, map[string]time.Duration{}, 0
	}
	if now.Sub(l.began) >= rateAdjustInterval {
		l.adjustRate(now)
	}
	if len(l.last) == 0 {
		return want, 0
	}
	n = min(want, int(l.rate*rateAdjustInterval.Seconds()/4))
	pause = max(l.next.Sub(now), -maxCatchUpTime)
	l.next, l.sent = now.Add(pause+time.Duration(float64(n)/l.rate*float64(time.Second))), l.sent+float64(n)
	return n, pause
}

func (l *uploadPacer) adjustRate(now time.Time) {
	delay, measured := l.measureExtraDelay()
	rate := l.rate
	switch {
	case delay > l.target && rate == minPacedBytesPerSecond: // at the minimum rate, the delay must have another cause, such as a new route or a busy machine
		l.target, l.starting = delay+targetQueueDelay, true
	case delay > l.target:
		rate, l.starting = max(rate*0.7, minPacedBytesPerSecond), false
	case l.sent < rate*now.Sub(l.began).Seconds()/2: // something other than the pacer limits the upload, so keep the rate
	case delay > l.target-targetQueueDelay/2:
		rate, l.starting = rate*1.02, false
	case !measured && now.Sub(l.changed) < unmeasuredRateGrowthInterval:
	case l.starting:
		rate *= 1.25
	default:
		rate *= 1.1
	}
	if rate != l.rate {
		l.rate, l.changed = rate, now
	}
	l.began, l.sent = now, 0
}

// measureExtraDelay returns how far new round-trip times exceed their usual values. Unchanged times, as of a dead node, are ignored.
func (l *uploadPacer) measureExtraDelay() (delay time.Duration, measured bool) {
	trips := l.roundTrips()
	for node, trip := range trips {
		if base, ok := l.base[node]; !ok || trip < base {
			l.base[node] = trip
		}
		if trip != l.last[node] {
			delay, measured = max(delay, trip-l.base[node]*5/4), true
		}
	}
	l.last = trips
	return delay, measured
}
