package mesh

import (
	"sync"
	"time"
)

const (
	relayBurst = 48
	relayCost  = int64(time.Second) // the time in which one try is earned
)

// allowance limits how many relays a node tries. Each try makes three nodes send about ten packets, and an overloaded
// peer looks like a broken path to all nodes at once. Times are those of table.now.
type allowance struct {
	mu   sync.Mutex
	full int64 // when all is earned back
}

func (a *allowance) leftLocked(now int64) int { return relayBurst - int(max(a.full-now, 0)/relayCost) }

func (a *allowance) scarce(now int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.leftLocked(now) < relayBurst/2
}

// take returns how many of the wanted tries may be made. The second half of the allowance goes one by one, and only to
// promising searches.
func (a *allowance) take(want int, promising bool, now int64) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if left := a.leftLocked(now); left < relayBurst/2 {
		if !promising {
			return 0
		}
		want = max(min(want, 1, left), 0)
	}
	a.full = max(a.full, now) + int64(want)*relayCost
	return want
}
