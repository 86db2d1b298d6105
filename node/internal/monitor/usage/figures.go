package usage

import (
	"math"
	"time"
)

// measure is something that is measured.
type measure int

const (
	cpu measure = iota
	connections
	received
	sent
	memory // from here on they are levels, not totals
	disk
	measures
)

// figures has NaN for what is not known, so that no rate is computed from it.
type figures [measures]float64

var (
	nan     = math.NaN()
	unknown = figures{nan, nan, nan, nan, nan, nan}
)

func (f *figures) add(m measure, v float64) {
	if math.IsNaN(f[m]) {
		f[m] = 0
	}
	f[m] += v
}

// since returns the rates of the totals, and the levels as they are.
func (f *figures) since(before figures, span time.Duration) figures {
	out := *f
	for m := range memory {
		out[m] = max(0, f[m]-before[m]) / span.Seconds()
	}
	return out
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
