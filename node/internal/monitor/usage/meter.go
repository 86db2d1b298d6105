// Package usage measures what a node and its services use, and remembers the last hour.
//
// The counters of the kernel and the keeper begin anew with each process. The ledger adds up their increases by service,
// from zero at the start of the agent. So a total falls only to zero, which Prometheus reads as a reset.
package usage

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// Step is the time between two points of the history.
	Step = 15 * time.Second
	// Points is the length of the history.
	Points = int(time.Hour / Step)

	minSpan        = time.Second // of a rate: /proc counts in hundredths of a second
	keeperPatience = 5 * time.Second
)

// Config is what a Meter needs.
type Config struct {
	Node    string // id
	State   func() *state.State
	Measure func(context.Context) Counters
	Disk    func() (size, free int64)
}

// Meter measures once in each Step, and when it is asked.
type Meter struct {
	cfg   Config
	asked chan struct{} // capacity 1

	mu       sync.Mutex // guards what follows
	ledger   *ledger
	history  *history
	measured chan struct{} // closed after the next measurement
}

// New returns a Meter that measures nothing before Run.
func New(cfg Config) *Meter {
	now := time.Now()
	return &Meter{cfg: cfg, asked: make(chan struct{}, 1), ledger: newLedger(cfg.Node, now), history: newHistory(now), measured: make(chan struct{})}
}

// Run measures until ctx ends.
func (m *Meter) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		next := m.measure(ctx)
		if soonest := time.Now().Add(minSpan); next.Before(soonest) {
			next = soonest
		}
		wait.Until(ctx, next, m.asked)
	}
	return nil
}

// measure returns when the next point of the history is due.
func (m *Meter) measure(ctx context.Context) time.Time {
	ctx, cancel := context.WithTimeout(ctx, keeperPatience)
	defer cancel()
	counters, machine, s := m.cfg.Measure(ctx), readMachine(m.cfg.Disk()), m.cfg.State()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledger.add(s, counters, machine, time.Now())
	close(m.measured)
	m.measured = make(chan struct{})
	select {
	case <-m.asked: // that is answered
	default:
	}
	return m.history.record(m.ledger)
}

// Read measures, unless that has just been done. If ctx ends first, it returns the measurement before.
func (m *Meter) Read(ctx context.Context) Reading {
	select {
	case <-m.refresh():
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.ledger.at) > 2*Step {
		return Reading{}
	}
	return m.ledger.reading()
}

// refresh returns a channel that is closed when the ledger is up to date.
func (m *Meter) refresh() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.ledger.at) < minSpan {
		done := make(chan struct{})
		close(done)
		return done
	}
	select {
	case m.asked <- struct{}{}:
	default:
	}
	return m.measured
}

// Query asks a node for a history. It has no time of day, because the clocks of nodes may differ.
type Query struct {
	Of  Service       `json:"of"`  // zero: the machine
	Ago time.Duration `json:"ago"` // of the last point
}

// History returns Points values of everything that was measured.
func (m *Meter) History(q Query) api.UsageSeries {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.history.until(q.Of, time.Now().Add(-q.Ago))
}

// Times returns the times of the points that nodes have recorded by now, in seconds since 1970.
func Times(now time.Time) []int64 {
	last, times := now.Add(-2*minSpan).Truncate(Step), make([]int64, Points)
	for i := range times {
		times[i] = last.Add(time.Duration(i+1-Points) * Step).Unix()
	}
	return times
}
