package backup

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// TCP fills the queue in front of a slow line, and heartbeats to other nodes then wait in it. So uploads slow down when
// the round trips to those nodes grow, as transfers in the mesh do.
const (
	queueTarget = 60 * time.Millisecond // the delay that uploads may add, plus a quarter of the round trip
	uplinkRound = 100 * time.Millisecond
	uplinkSlack = 10 * time.Millisecond // a sender that woke late may catch up by so much
	blindRound  = time.Second           // without a new measurement the rate grows only after this
	idleAfter   = 10 * time.Second      // the rate is out of date

	leastRate = 16 << 10 // bytes a second
	firstRate = 128 << 10
)

// uplink spaces the uploads to one remote.
type uplink struct {
	roundTrips func() map[string]time.Duration

	mu       sync.Mutex // guards what follows
	rate     float64
	target   time.Duration
	starting bool      // the rate grows fast
	next     time.Time // when the next bytes may go
	base     map[string]time.Duration
	last     map[string]time.Duration
	began    time.Time // of this round
	sent     float64   // in it
	changed  time.Time // when the rate last did
}

// wait returns when n more bytes may be sent.
func (l *uplink) wait(ctx context.Context, n int) error {
	for n > 0 && ctx.Err() == nil {
		granted, pause := l.reserve(time.Now(), n)
		if n -= granted; pause > 0 {
			wait.For(ctx, pause)
		}
	}
	return ctx.Err()
}

// reserve returns how many of want bytes may be sent, and after what pause.
func (l *uplink) reserve(now time.Time, want int) (n int, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.began) > idleAfter {
		l.rate, l.target, l.starting, l.base, l.sent = firstRate, queueTarget, true, map[string]time.Duration{}, 0
	}
	if now.Sub(l.began) >= uplinkRound {
		l.endRound(now)
	}
	if len(l.last) == 0 {
		return want, 0
	}
	n = min(want, int(l.rate*uplinkRound.Seconds()/4))
	pause = max(l.next.Sub(now), -uplinkSlack)
	l.next, l.sent = now.Add(pause+time.Duration(float64(n)/l.rate*float64(time.Second))), l.sent+float64(n)
	return n, pause
}

func (l *uplink) endRound(now time.Time) {
	delay, measured := l.measure()
	rate := l.rate
	switch {
	case delay > l.target && rate == leastRate: // the delay is not ours: another route, or a busy machine
		l.target, l.starting = delay+queueTarget, true
	case delay > l.target:
		rate, l.starting = max(rate*0.7, leastRate), false
	case l.sent < rate*now.Sub(l.began).Seconds()/2: // something else is slower
	case delay > l.target-queueTarget/2:
		rate, l.starting = rate*1.02, false
	case !measured && now.Sub(l.changed) < blindRound:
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

// measure returns by how much the new round trips exceed their usual lengths. A dead node's is never new.
func (l *uplink) measure() (delay time.Duration, measured bool) {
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
