package usage

import (
	"math"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
)

// measure identifies a measured quantity, such as CPU time. Its number is stored on disk, so add new ones at the end.
type measure int

const (
	cpuSeconds      measure = iota
	memoryBytes             // bytes in use at the end of the sample
	peakMemoryBytes         // highest memory use, in bytes
	diskIOBytes             // bytes read and written
	connectionCount
	receivedBytes
	sentBytes
	oomKills
	diskUsedBytes // bytes of disk space in use at the end of the sample
	cpuStall      // time stalled for CPU, in seconds; the next three measures are in seconds too
	memoryStall
	diskStall
	cpuSteal
	failedRequests
	latencySum         // seconds until the response began, summed over all requests
	firstLatencyBucket // number of requests in the first latency bucket of accesslog.LatencyBounds; the other buckets follow
	numMeasures        = firstLatencyBucket + numLatencyBuckets
)

const numLatencyBuckets = 13

var _ [numLatencyBuckets]uint64 = accesslog.SiteStats{}.Latency // compile-time check of the number of latency buckets: changing them needs a new record version

var stallMeasures = [...]measure{cpuStall, memoryStall, diskStall, cpuSteal}

// isGauge reports whether a measure is a value at one moment. The other measures are counters that accumulate over time.
func (m measure) isGauge() bool {
	return m == memoryBytes || m == peakMemoryBytes || m == diskUsedBytes
}

// measureValues holds one value for each measure. Unknown values are NaN, so that no rate is computed from them.
type measureValues [numMeasures]float64

var (
	nan           = math.NaN()
	unknownValues = func() (f measureValues) {
		for m := range f {
			f[m] = nan
		}
		return f
	}()
)

func (f *measureValues) has(m measure) bool { return !math.IsNaN(f[m]) }

func (f *measureValues) orZero(m measure) float64 {
	if f.has(m) {
		return f[m]
	}
	return 0
}

func (f *measureValues) add(m measure, v float64) {
	if !math.IsNaN(v) {
		f[m] = f.orZero(m) + v
	}
}

func (f *measureValues) addAll(other *measureValues) {
	for m := range numMeasures {
		f.add(m, other[m])
	}
}

// mergeFollowingPeriod merges in the values of the following period: counters are summed, the peak is the maximum, and gauges take the later value.
func (f *measureValues) mergeFollowingPeriod(later *measureValues) {
	for m := range numMeasures {
		switch {
		case !later.has(m):
		case m == peakMemoryBytes:
			f[m] = max(f.orZero(m), later[m])
		case m.isGauge():
			f[m] = later[m]
		default:
			f.add(m, later[m])
		}
	}
}

// increaseSince returns how much the counters have grown since before. Gauges are returned unchanged.
func (f measureValues) increaseSince(before measureValues) measureValues {
	for m := range numMeasures {
		if !m.isGauge() {
			f[m] = max(0, f[m]-before[m])
		}
	}
	return f
}

// divideCounters divides all counters by a number. Gauges are returned unchanged.
func (f measureValues) divideCounters(by float64) measureValues {
	for m := range numMeasures {
		if !m.isGauge() {
			f[m] /= by
		}
	}
	return f
}

func (f measureValues) perSecond(span time.Duration) measureValues {
	return f.divideCounters(max(span, time.Millisecond).Seconds())
}

// roundedOrNil returns v rounded to four decimals, to keep API responses short. It returns nil for NaN and infinity.
func roundedOrNil(v float64) *float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return nil
	}
	if v != math.Trunc(v) {
		v = math.Round(v*1e4) / 1e4
	}
	return &v
}
