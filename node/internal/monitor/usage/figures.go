package usage

import (
	"math"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
)

// measure is something that is measured. Its number is stored: add new ones at the end.
type measure int

const (
	cpu    measure = iota // seconds
	memory                // bytes, at the end
	peak                  // of memory
	diskIO                // bytes
	connections
	received
	sent
	kills
	disk     // bytes taken, at the end
	cpuStall // seconds, like the next three
	memoryStall
	diskStall
	steal
	failed   // requests
	waited   // seconds, by all requests
	answered // requests within the first of accesslog.LatencyBounds; the other buckets follow
	measures = answered + buckets
)

const buckets = 13

var _ [buckets]uint64 = accesslog.SiteStats{}.Latency // other buckets need another version of records

var stallMeasures = [...]measure{cpuStall, memoryStall, diskStall, steal}

// isLevel reports whether a measure describes a moment. The others add up over time.
func (m measure) isLevel() bool { return m == memory || m == peak || m == disk }

// figures has NaN for what is not known, so that no rate is computed from it.
type figures [measures]float64

var (
	nan     = math.NaN()
	unknown = func() (f figures) {
		for m := range f {
			f[m] = nan
		}
		return f
	}()
)

func (f *figures) has(m measure) bool { return !math.IsNaN(f[m]) }

func (f *figures) orZero(m measure) float64 {
	if f.has(m) {
		return f[m]
	}
	return 0
}

func (f *figures) add(m measure, v float64) {
	if !math.IsNaN(v) {
		f[m] = f.orZero(m) + v
	}
}

// addAll adds what another has used at the same time.
func (f *figures) addAll(other *figures) {
	for m := range measures {
		f.add(m, other[m])
	}
}

// extend adds what was used afterwards.
func (f *figures) extend(later *figures) {
	for m := range measures {
		switch {
		case !later.has(m):
		case m == peak:
			f[m] = max(f.orZero(m), later[m])
		case m.isLevel():
			f[m] = later[m]
		default:
			f.add(m, later[m])
		}
	}
}

// since returns the increases of the totals, and the levels as they are.
func (f figures) since(before figures) figures {
	for m := range measures {
		if !m.isLevel() {
			f[m] = max(0, f[m]-before[m])
		}
	}
	return f
}

// divided leaves the levels as they are.
func (f figures) divided(by float64) figures {
	for m := range measures {
		if !m.isLevel() {
			f[m] /= by
		}
	}
	return f
}

// per turns increases into rates.
func (f figures) per(span time.Duration) figures {
	return f.divided(max(span, time.Millisecond).Seconds())
}

// known returns nil for NaN. It drops digits that only lengthen an answer.
func known(v float64) *float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return nil
	}
	if v != math.Trunc(v) {
		v = math.Round(v*1e4) / 1e4
	}
	return &v
}
