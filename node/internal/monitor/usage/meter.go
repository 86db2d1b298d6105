// Package usage measures what a node and its services use, and remembers the last week. See DESIGN.md.
//
// The counters of the kernel and the keeper begin anew with each process. The ledger adds up their increases by service,
// from zero at the start of the agent. So a total falls only to zero, which Prometheus reads as a reset.
package usage

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// Step is the time between two points of the history.
	Step          = 15 * time.Second
	proxyPatience = 2 * time.Second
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
	Ingress func(context.Context) accesslog.Stats // zero without an answer
	Dir     string                                // of the samples
	Log     *slog.Logger
}

// Meter measures once in each Step, and when it is asked.
type Meter struct {
	cfg      Config
	asked    chan struct{} // capacity 1
	kernel   kernel
	archive  *archive
	pressure atomic.Pointer[datedPressure]

	mu       sync.Mutex // guards what follows
	ledger   *ledger
	sites    siteLedger
	history  *history
	measured chan struct{} // closed after the next measurement
}

// New returns a Meter that measures nothing before Run.
func New(cfg Config) *Meter {
	now := time.Now()
	return &Meter{cfg: cfg, asked: make(chan struct{}, 1), kernel: newKernel(), archive: newArchive(cfg.Dir),
		sites: siteLedger{began: now}, ledger: newLedger(cfg.Node, now), history: newHistory(now), measured: make(chan struct{})}
}

// Run measures until ctx ends.
func (m *Meter) Run(ctx context.Context) error {
	stopWriting := m.archive.startWriting(m.cfg.Log)
	defer stopWriting()
	for due := time.Now(); ctx.Err() == nil; {
		var requests accesslog.Stats
		if !time.Now().Before(due) { // a proxy that hangs must not delay every answer
			requests = m.askProxy(ctx)
		}
		due = m.measure(ctx, requests)
		next := due
		if soonest := time.Now().Add(minSpan); next.Before(soonest) {
			next = soonest
		}
		wait.Until(ctx, next, m.asked)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.archive.add(m.history.closeMinute())
	return nil
}

func (m *Meter) askProxy(ctx context.Context) accesslog.Stats {
	ctx, cancel := context.WithTimeout(ctx, proxyPatience)
	defer cancel()
	return m.cfg.Ingress(ctx)
}

// measure returns when the next point of the history is due.
func (m *Meter) measure(ctx context.Context, requests accesslog.Stats) time.Time {
	ctx, cancel := context.WithTimeout(ctx, keeperPatience)
	defer cancel()
	counters := m.cfg.Measure(ctx)
	counters.Starts = append(counters.Starts, ownStarts(counters.Own)...)
	machine := m.kernel.read(m.cfg.Disk())
	s := m.cfg.State()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledger.add(s, counters, machine, time.Now())
	m.sites.add(requests, m.ledger.last.rows)
	m.archive.add(m.history.add(m.ledger.last))
	m.pressure.Store(pressureOf(m.ledger, m.history))
	close(m.measured)
	m.measured = make(chan struct{})
	select {
	case <-m.asked: // that is answered
	default:
	}
	return m.history.due()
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
	reading := m.ledger.reading()
	minute := m.history.lastMinute()
	reading.Stalls = stallsOf(minute.rates(wholeMachine))
	reading.Sites = minute.sites()
	return reading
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
