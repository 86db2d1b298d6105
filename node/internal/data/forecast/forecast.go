// Package forecast measures what the next snapshot of a store will cost, before any program is paused for it. It
// remembers how far off its last forecasts were. budget.Allowance decides what follows from a forecast.
package forecast

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// These are assumed of a small server until something better is measured.
const (
	walkPerEntry = 4 * time.Microsecond // with the inodes in memory, as they are after a warm copy
	storeRate    = 200 << 20            // bytes a second that are compressed, encrypted and written
	dumpRate     = 50 << 20             // bytes a second that a database dumps
)

// correctionLasts is how long a wrong forecast corrects later ones. The machine may only have been busy.
const correctionLasts = 6 * time.Hour

// Refusal is the error of a snapshot that was not begun, or that was broken off at its limit.
type Refusal struct {
	Obstacle budget.Obstacle
	Reason   string
}

func (r Refusal) Error() string { return r.Reason }

// Judge returns a Refusal if a snapshot with that forecast must not be begun.
func Judge(allowed budget.Allowance, f budget.Forecast) error {
	if obstacle := allowed.Obstacle(f); obstacle != budget.NoObstacle {
		return Refusal{obstacle, plan.DescribeObstacle(obstacle, f)}
	}
	return nil
}

// Forecaster makes the forecasts of one node.
type Forecaster struct {
	node   string
	states *data.Store

	mu      sync.Mutex
	lessons map[string]lesson // by component
}

// lesson is what earlier snapshots of a store have shown.
type lesson struct {
	walkPerEntry time.Duration // after the last warm copy; 0 if there was none
	// hopeless says that the last warm copy was in vain, because no freeze could have followed.
	hopeless bool
	// slowness is by how many times the last pause exceeded its forecast, until correctedUntil.
	slowness       float64
	correctedUntil time.Time
}

// New returns a Forecaster that has learned nothing yet.
func New(node string, states *data.Store) *Forecaster {
	return &Forecaster{node: node, states: states, lessons: map[string]lesson{}}
}

func (c *Forecaster) lessonOf(component string) lesson {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.lessons[component]
	if time.Now().After(l.correctedUntil) {
		l.slowness = 1
	}
	return l
}

func (c *Forecaster) learn(component string, change func(*lesson)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.lessons[component]
	change(&l)
	c.lessons[component] = l
}

// IsHopeless reports whether the last warm copy of a store has shown that no freeze could succeed.
func (c *Forecaster) IsHopeless(component string) bool { return c.lessonOf(component).hopeless }

// Forget drops what was learned of a store, for a person who asks for a snapshot now.
func (c *Forecaster) Forget(component string) { c.learn(component, func(l *lesson) { *l = lesson{} }) }

// NotePause records how long a pause with that forecast has taken. Of one that was broken off only a lower bound is known.
func (c *Forecaster) NotePause(component string, f budget.Forecast, took time.Duration, wasBrokenOff bool) {
	if f.IsSmall() || f.Pause() == 0 {
		return
	}
	if wasBrokenOff {
		took *= 2
	}
	slowness := c.lessonOf(component).slowness * float64(took) / float64(f.Pause())
	if took < time.Second { // fixed costs have decided it, and would not grow with the data
		slowness = 1
	}
	c.learn(component, func(l *lesson) {
		l.slowness = max(slowness, 1)
		l.correctedUntil = time.Now().Add(correctionLasts)
		l.hopeless = wasBrokenOff
	})
}

// BeforeCopy forecasts a snapshot of data in use before anything is read. It looks at the files for at most patience, and
// no further than is needed to rule the snapshot out.
func (c *Forecaster) BeforeCopy(ctx context.Context, s *state.State, t data.Target, allowed budget.Allowance, patience time.Duration) (budget.Forecast, error) {
	component := t.Spec.CustodyKey()
	held, isHeld := s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.Remote != "" || slices.Contains(x.Holders, c.node) })
	files, hasFiles := t.Module.(statedir.Locator)
	if !hasFiles {
		return budget.Forecast{Entries: held.Files, Bytes: held.Size, NewBytes: held.Size, Copy: timeFor(held.Size, dumpRate)}, nil
	}
	l := c.lessonOf(component)
	perEntry := cmp.Or(l.walkPerEntry, walkPerEntry)
	enough := max(uint64(2*allowed.RefusedPause()/perEntry), 100_000)
	p, err := c.states.Preview(ctx, s, t, files, data.PreviewOptions{NoCache: !isHeld, MaxEntries: enough, Deadline: time.Now().Add(patience)})
	if err != nil {
		return budget.Forecast{}, err
	}
	changed := measure(&p.Changed, c.states.StoredSize)
	added := int64(p.Grown)
	f := budget.Forecast{
		Entries: int64(p.Entries), Bytes: int64(p.Bytes), Partial: p.Partial,
		Walk:      l.correct(min(p.Walk, time.Duration(p.Entries)*perEntry)), // this walk may have waited for the disk
		BusyBytes: int64(p.Busy.Bytes), BusyRead: l.correct(measure(&p.Busy, nil).read),
		NewBytes: int64(p.Changed.Bytes), Copy: p.Walk + changed.read + timeFor(added, storeRate),
		Growth: int64(float64(added) * changed.compression),
	}
	f.Lack = c.states.Lack(s, component, f.Growth)
	return f, nil
}

// AfterWarmCopy forecasts the pause by the files that a capture would read now. least is the pause that would be left
// after another warm copy.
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
	l := c.lessonOf(component)
	f = budget.Forecast{Entries: int64(p.Entries), Bytes: int64(p.Bytes), Partial: p.Partial,
		Walk: l.correct(p.Walk), BusyBytes: int64(p.Uncloned.Bytes), BusyRead: l.correct(measure(&p.Uncloned, nil).read)}
	c.learn(component, func(l *lesson) {
		l.hopeless = budget.RequiredSnapshot().Obstacle(f) == budget.LongPause
		if !f.IsSmall() {
			l.walkPerEntry = p.Walk / time.Duration(max(p.Entries, 1000)) // few entries show only the fixed costs
		}
	})
	busyShare := float64(p.Busy.Bytes+1) / float64(p.Uncloned.Bytes+1)
	return f, f.Walk + time.Duration(busyShare*float64(f.BusyRead)), nil
}

func (l lesson) correct(d time.Duration) time.Duration { return time.Duration(l.slowness * float64(d)) }

func timeFor(bytes int64, perSecond float64) time.Duration {
	return time.Duration(float64(bytes) / perSecond * float64(time.Second))
}
