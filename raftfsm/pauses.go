package raftfsm

import (
	"sync"
	"time"
)

// tick is how often a leader checks for a pause. It is well below any lease, but each check wakes an idle process.
const tick = 80 * time.Millisecond

// pauseDetector detects that this leader was paused: stopped, swapped out, or suspended with its machine. After a
// pause, old answers say nothing about a server's health. The start of a term counts as a pause.
type pauseDetector struct {
	longest time.Duration // a longer gap between two beats is a pause

	mu    sync.Mutex
	term  uint64
	last  time.Time
	since time.Time // when the last pause was seen
}

func newPauseDetector(longest time.Duration) *pauseDetector { return &pauseDetector{longest: longest} }

// beat records that the leader of a term is running at now, and returns the end of the last pause. The monotonic clock
// stops in a suspended machine, so beat checks the wall clock too. Setting the wall clock looks like a pause, which is
// harmless.
func (p *pauseDetector) beat(term uint64, now time.Time) (since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	gap := now.Sub(p.last)
	wall := now.Round(0).Sub(p.last.Round(0))
	if p.term != term || gap > p.longest || wall > p.longest || wall < -p.longest {
		p.since = now
	}
	p.term, p.last = term, now
	return p.since
}
