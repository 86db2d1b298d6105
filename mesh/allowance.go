package mesh

import (
	"sync"
	"time"
)

const (
	relayAttemptBurst = 48
	relayRefillNanos  = int64(time.Second) // nanoseconds in which the limiter earns one more attempt
)

// relayRateLimiter limits how often a node tries to reach a peer through a relay. Each attempt makes three nodes send about ten packets, and an
// overloaded peer looks like a broken path to all nodes at once. Times come from table.now.
type relayRateLimiter struct {
	mu         sync.Mutex
	refilledAt int64 // the time at which the full burst is available again
}

func (a *relayRateLimiter) remainingAttemptsLocked(now int64) int {
	return relayAttemptBurst - int(max(a.refilledAt-now, 0)/relayRefillNanos)
}

func (a *relayRateLimiter) isRunningLow(now int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.remainingAttemptsLocked(now) < relayAttemptBurst/2
}

// takeAttempts returns how many of the wanted relay attempts may be made. Past half the burst, it grants at most one, and only a promising one.
func (a *relayRateLimiter) takeAttempts(want int, promising bool, now int64) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if left := a.remainingAttemptsLocked(now); left < relayAttemptBurst/2 {
		if !promising {
			return 0
		}
		want = max(min(want, 1, left), 0)
	}
	a.refilledAt = max(a.refilledAt, now) + int64(want)*relayRefillNanos
	return want
}
