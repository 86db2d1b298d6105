// Package forecast estimates the time and disk space that the next snapshot of a service's data needs, before the service is paused for it. It
// corrects its estimates by the errors of earlier ones. budget.Allowance decides from a forecast whether the snapshot is taken.
package forecast

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// Default speeds for estimating a snapshot's duration, typical of a small server. They apply until real speeds have been measured.
const (
	defaultScanTimePerFile = 4 * time.Microsecond // assumes cached inodes, as after a warm copy (a first pass while the service runs)
	storeBytesPerSecond    = 200 << 20            // bytes per second that are compressed, encrypted and written
	dumpBytesPerSecond     = 50 << 20             // bytes per second that a database dumps
)

// forecastCorrectionLifetime is how long the error of one forecast is applied to later forecasts. It expires because the machine may just have been busy.
const forecastCorrectionLifetime = 6 * time.Hour

// Refusal is the error for a snapshot that was not started, or was aborted, because it would exceed a limit.
type Refusal struct {
	Obstacle budget.Obstacle
	Reason   string
}

func (r Refusal) Error() string { return r.Reason }

// Judge returns a Refusal if the forecast exceeds what is allowed, so that the snapshot must not start.
func Judge(allowed budget.Allowance, f budget.Forecast) error {
	if obstacle := allowed.Obstacle(f); obstacle != budget.NoObstacle {
		return Refusal{obstacle, timelines.DescribeObstacle(obstacle, f)}
	}
	return nil
}

// Forecaster estimates the cost of snapshots on one node.
type Forecaster struct {
	node   string
	states *data.Store

	mu           sync.Mutex
	measurements map[string]pastMeasurements // past measurements, by the key of the service's data (custody key)
}

type pastMeasurements struct {
	walkPerEntry time.Duration // scan time per file, measured after the last copy of the running service's data; 0 if unknown
	// hopeless means that even after copying its data in advance, the service would have had to be paused for too long.
	hopeless bool
	// slowness is the ratio of the last pause to its forecast. It scales new forecasts until correctedUntil.
	slowness       float64
	correctedUntil time.Time
}

// New returns a Forecaster without any past measurements.
func New(node string, states *data.Store) *Forecaster {
	return &Forecaster{node: node, states: states, measurements: map[string]pastMeasurements{}}
}

func (c *Forecaster) measurementsOf(component string) pastMeasurements {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.measurements[component]
	if time.Now().After(l.correctedUntil) {
		l.slowness = 1
	}
	return l
}

func (c *Forecaster) updateMeasurements(component string, change func(*pastMeasurements)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.measurements[component]
	change(&l)
	c.measurements[component] = l
}

// IsHopeless reports whether the last advance (warm) copy of a service's data showed that a snapshot would pause the service for too long.
func (c *Forecaster) IsHopeless(component string) bool { return c.measurementsOf(component).hopeless }

// Forget discards the past measurements of a service's data. It is used when a user explicitly asks for a snapshot.
func (c *Forecaster) Forget(component string) {
	c.updateMeasurements(component, func(l *pastMeasurements) { *l = pastMeasurements{} })
}

// NotePause records how long a service was really paused for a snapshot with the given forecast. For an aborted pause, took is only a lower bound.
func (c *Forecaster) NotePause(component string, f budget.Forecast, took time.Duration, wasBrokenOff bool) {
	if f.IsSmall() || f.Pause() == 0 {
		return
	}
	if wasBrokenOff {
		took *= 2
	}
	slowness := c.measurementsOf(component).slowness * float64(took) / float64(f.Pause())
	if took < time.Second { // a pause under a second consists of fixed costs, which do not grow with the data
		slowness = 1
	}
	c.updateMeasurements(component, func(l *pastMeasurements) {
		l.slowness = max(slowness, 1)
		l.correctedUntil = time.Now().Add(forecastCorrectionLifetime)
		l.hopeless = wasBrokenOff
	})
}

// BeforeCopy forecasts the cost of a snapshot of a running service, before any data is copied. The scan of the files stops after the given time, or
// as soon as it is clear that the snapshot would be refused.
func (c *Forecaster) BeforeCopy(ctx context.Context, s *state.State, t data.Target, allowed budget.Allowance, patience time.Duration) (budget.Forecast, error) {
	component := t.Spec.CustodyKey()
	held, isHeld := s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.Remote != "" || slices.Contains(x.Holders, c.node) })
	files, hasFiles := t.Module.(statedir.Locator)
	if !hasFiles {
		return budget.Forecast{Entries: held.Files, Bytes: held.Size, NewBytes: held.Size, Copy: transferTime(held.Size, dumpBytesPerSecond)}, nil
	}
	l := c.measurementsOf(component)
	perEntry := cmp.Or(l.walkPerEntry, defaultScanTimePerFile)
	enough := max(uint64(2*allowed.RefusedPause()/perEntry), 100_000)
	p, err := c.states.Preview(ctx, s, t, files, data.PreviewOptions{NoCache: !isHeld, MaxEntries: enough, Deadline: time.Now().Add(patience)})
	if err != nil {
		return budget.Forecast{}, err
	}
	changed := estimateReadCost(&p.Changed, c.states.StoredSize)
	added := int64(p.Grown)
	f := budget.Forecast{
		Entries: int64(p.Entries), Bytes: int64(p.Bytes), Partial: p.Partial,
		Walk:      l.scaleByMeasuredSlowness(min(p.Walk, time.Duration(p.Entries)*perEntry)), // this first scan may have waited for the disk, so its time is capped
		BusyBytes: int64(p.Busy.Bytes), BusyRead: l.scaleByMeasuredSlowness(estimateReadCost(&p.Busy, nil).read),
		NewBytes: int64(p.Changed.Bytes), Copy: p.Walk + changed.read + transferTime(added, storeBytesPerSecond),
		Growth: int64(float64(added) * changed.compression),
	}
	f.Lack = c.states.Lack(s, component, f.Growth)
	return f, nil
}

// AfterWarmCopy forecasts a snapshot's pause from the files changed since the advance (warm) copy. least is the pause after one more such copy.
func (c *Forecaster) AfterWarmCopy(ctx context.Context, s *state.State, t data.Target) (f budget.Forecast, least time.Duration, _ error) {
	files, hasFiles := t.Module.(statedir.Locator)
	if !hasFiles {
		return f, 0, nil
	}
	p, err := c.states.Preview(ctx, s, t, files, data.PreviewOptions{MaxEntries: math.MaxUint64, Deadline: time.Now().Add(2 * budget.LongestPause)})
	if err != nil {
		return f, 0, err
	}
	component := t.Spec.CustodyKey()
	l := c.measurementsOf(component)
	f = budget.Forecast{Entries: int64(p.Entries), Bytes: int64(p.Bytes), Partial: p.Partial,
		Walk: l.scaleByMeasuredSlowness(p.Walk), BusyBytes: int64(p.Uncloned.Bytes), BusyRead: l.scaleByMeasuredSlowness(estimateReadCost(&p.Uncloned, nil).read)}
	c.updateMeasurements(component, func(l *pastMeasurements) {
		l.hopeless = budget.RequiredSnapshot().Obstacle(f) == budget.LongPause
		if !f.IsSmall() {
			l.walkPerEntry = p.Walk / time.Duration(max(p.Entries, 1000)) // with few files, the time consists mostly of fixed costs
		}
	})
	busyShare := float64(p.Busy.Bytes+1) / float64(p.Uncloned.Bytes+1)
	return f, f.Walk + time.Duration(busyShare*float64(f.BusyRead)), nil
}

func (l pastMeasurements) scaleByMeasuredSlowness(d time.Duration) time.Duration {
	return time.Duration(l.slowness * float64(d))
}

func transferTime(bytes int64, perSecond float64) time.Duration {
	return time.Duration(float64(bytes) / perSecond * float64(time.Second))
}
