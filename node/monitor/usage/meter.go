// Package usage measures the resources that a node and its services use, and keeps a week of history. See DESIGN.md.
//
// The counters of the kernel and the keeper restart with each process. This package sums their increases per service, starting from zero when the
// agent starts. So a total can only fall to zero, which Prometheus treats as a counter reset.
package usage

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// Step is the time between two points of the history.
	Step              = 15 * time.Second
	proxyStatsTimeout = 2 * time.Second
	// Points is the number of points in the history, which covers one hour.
	Points = int(time.Hour / Step)

	minSampleSpan         = time.Second // shortest time over which a rate is computed, because /proc counts in hundredths of a second
	keeperCountersTimeout = 5 * time.Second
)

// Config holds the settings and data sources of a Meter.
type Config struct {
	Node    string
	State   func() *state.State
	Measure func(context.Context) Counters
	Disk    func() (size, free int64)
	Ingress func(context.Context) accesslog.Stats // returns the ingress's request statistics, or the zero value if the proxy does not answer
	Dir     string                                // directory in which the samples are stored
	Log     *slog.Logger
}

// Meter measures a node's resource usage once per Step, and whenever Read is called.
type Meter struct {
	cfg      Config
	asked    chan struct{} // signals that Read wants a new measurement; capacity 1
	kernel   kernelReader
	archive  *sampleArchive
	pressure atomic.Pointer[timestampedPressure]

	mu       sync.Mutex // guards the fields below
	ledger   *usageLedger
	sites    requestLedger
	history  *recentHistory
	measured chan struct{} // closed after the next measurement
}

// New returns a Meter, which measures nothing until Run is called.
func New(cfg Config) *Meter {
	now := time.Now()
	return &Meter{cfg: cfg, asked: make(chan struct{}, 1), kernel: newKernelReader(), archive: newSampleArchive(cfg.Dir),
		sites: requestLedger{began: now}, ledger: newUsageLedger(cfg.Node, now), history: newRecentHistory(now), measured: make(chan struct{})}
}

// Run measures until ctx ends.
func (m *Meter) Run(ctx context.Context) error {
	stopWriting := m.archive.startWriting(m.cfg.Log)
	defer stopWriting()
	for due := time.Now(); ctx.Err() == nil; {
		var requests accesslog.Stats
		if !time.Now().Before(due) { // ask the proxy only once per step, so that a hanging proxy does not delay every Read
			requests = m.fetchProxyStats(ctx)
		}
		due = m.measure(ctx, requests)
		next := due
		if soonest := time.Now().Add(minSampleSpan); next.Before(soonest) {
			next = soonest
		}
		wait.Until(ctx, next, m.asked)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.archive.add(m.history.closeMinute())
	return nil
}

func (m *Meter) fetchProxyStats(ctx context.Context) accesslog.Stats {
	ctx, cancel := context.WithTimeout(ctx, proxyStatsTimeout)
	defer cancel()
	return m.cfg.Ingress(ctx)
}

func (m *Meter) measure(ctx context.Context, requests accesslog.Stats) time.Time {
	ctx, cancel := context.WithTimeout(ctx, keeperCountersTimeout)
	defer cancel()
	counters := m.cfg.Measure(ctx)
	counters.Starts = append(counters.Starts, measureOwnProcesses(counters.Own)...)
	machine := m.kernel.read(m.cfg.Disk())
	s := m.cfg.State()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledger.add(s, counters, machine, time.Now())
	m.sites.add(requests, m.ledger.last.usageRows)
	m.archive.add(m.history.add(m.ledger.last))
	m.pressure.Store(computePressure(m.ledger, m.history))
	close(m.measured)
	m.measured = make(chan struct{})
	select {
	case <-m.asked: // this measurement also satisfies a pending request from Read
	default:
	}
	return m.history.currentStepEnd()
}

// Read returns the current usage, measuring anew unless that was just done. If ctx ends first, it returns the previous measurement.
func (m *Meter) Read(ctx context.Context) Reading {
	wait.Until(ctx, time.Time{}, m.requestMeasurement())
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.ledger.at) > 2*Step {
		return Reading{}
	}
	reading := m.ledger.currentReading()
	minute := m.history.sumOfLastMinute()
	reading.Stalls = toAPIStalls(minute.rates(wholeMachine))
	reading.Sites = minute.ingressSites()
	return reading
}

// requestMeasurement asks Run for a measurement unless the last one is fresh. The returned channel is closed when the data is up to date.
func (m *Meter) requestMeasurement() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.ledger.at) < minSampleSpan {
		done := make(chan struct{})
		close(done)
		return done
	}
	wait.Wake(m.asked)
	return m.measured
}

// Query asks a node for the last hour of usage. It uses a relative time, because the nodes' clocks may differ.
type Query struct {
	Of  Service       `json:"of"`  // the zero value selects the whole machine
	Ago time.Duration `json:"ago"` // how long ago the requested hour ends
}

// History returns a series of Points values for each quantity that was measured.
func (m *Meter) History(q Query) api.UsageSeries {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.history.seriesEndingAt(q.Of, time.Now().Add(-q.Ago))
}

// Times returns the Unix times, in seconds, of the history points that the nodes have recorded by now.
func Times(now time.Time) []int64 {
	last, times := now.Add(-2*minSampleSpan).Truncate(Step), make([]int64, Points)
	for i := range times {
		times[i] = last.Add(time.Duration(i+1-Points) * Step).Unix()
	}
	return times
}
