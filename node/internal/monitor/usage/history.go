package usage

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// maxGone is how many services that have left the node keep their history.
const maxGone = 1000

// history has a point for each Step. Steps are numbered on the monotonic clock, from a round time of day.
type history struct {
	origin time.Time
	step   int                 // of the newest points
	series map[Service]*series // the zero Service is the machine
}

type series struct {
	points [measures]*[Points]float32 // rings, by step; nil until there is a value
	step   int                        // the newest with a value
	sum    figures                    // of rate times span, since the last point; and the latest levels
	span   time.Duration              // that sum covers
}

func newHistory(now time.Time) *history {
	return &history{origin: now.Add(-now.Sub(now.Truncate(Step))), series: map[Service]*series{}}
}

// record takes the last measurement of a ledger, and returns when the next point is due. A point averages all
// measurements of its step, however often somebody has asked for one.
func (h *history) record(l *ledger) time.Time {
	h.of(Service{}).add(l.machineRates(), l.span)
	for name, a := range l.services {
		h.of(name).add(l.rates(a.last), l.span)
	}
	if step := int(l.at.Sub(h.origin) / Step); step > h.step {
		for _, s := range h.series {
			s.closeStep(h.step, step)
		}
		h.step = step
		h.forget(l)
	}
	return h.origin.Add(time.Duration(h.step+1) * Step)
}

func (h *history) of(name Service) *series {
	if h.series[name] == nil {
		h.series[name] = &series{step: h.step, sum: unknown}
	}
	return h.series[name]
}

func (s *series) add(rates figures, span time.Duration) {
	for m := range measures {
		switch {
		case math.IsNaN(rates[m]):
		case m < memory:
			s.sum.add(m, rates[m]*span.Seconds())
		default:
			s.sum[m] = rates[m]
		}
	}
	s.span += span
}

// closeStep writes the point of a step, and gaps for those that were missed since the step before.
func (s *series) closeStep(before, step int) {
	for m, v := range s.sum.since(figures{}, s.span) {
		from := max(before+1, step-Points)
		if !math.IsNaN(v) {
			if s.step = step; s.points[m] == nil {
				s.points[m], from = new([Points]float32), step-Points
			}
		}
		if ring := s.points[m]; ring != nil {
			for i := from; i < step; i++ {
				ring[slot(i)] = float32(nan)
			}
			ring[slot(step)] = float32(v)
		}
	}
	s.sum, s.span = unknown, 0
}

func slot(step int) int { return (step%Points + Points) % Points }

// forget drops the series that have run out, and the oldest beyond maxGone.
func (h *history) forget(l *ledger) {
	maps.DeleteFunc(h.series, func(_ Service, s *series) bool { return s.step <= h.step-Points })
	if excess := len(h.series) - 1 - len(l.services) - maxGone; excess > 0 {
		gone := slices.DeleteFunc(slices.Collect(maps.Keys(h.series)), func(name Service) bool { return name == Service{} || l.services[name] != nil })
		slices.SortFunc(gone, func(a, b Service) int { return cmp.Compare(h.series[a].step, h.series[b].step) })
		for _, name := range gone[:excess] {
			delete(h.series, name)
		}
	}
}

// until returns the hour that ends with the step nearest to a time.
func (h *history) until(name Service, end time.Time) api.UsageSeries {
	s, first := h.series[name], int(end.Sub(h.origin).Round(Step)/Step)+1-Points
	values := func(m measure) []*float64 {
		if s == nil || s.points[m] == nil {
			return nil
		}
		out := make([]*float64, Points)
		for step := max(first, h.step+1-Points); step < min(first+Points, h.step+1); step++ {
			out[step-first] = known(float64(s.points[m][slot(step)]))
		}
		if !slices.ContainsFunc(out, func(v *float64) bool { return v != nil }) {
			return nil
		}
		return out
	}
	return api.UsageSeries{CPU: values(cpu), Memory: values(memory), Disk: values(disk), Connections: values(connections), Received: values(received), Sent: values(sent)}
}

// Fits reports whether the answer of a node has values, and as many in each list as there are Times.
func Fits(s api.UsageSeries) (fits bool) {
	for _, values := range [][]*float64{s.CPU, s.Memory, s.Disk, s.Connections, s.Received, s.Sent} {
		if len(values) > 0 && len(values) != Points {
			return false
		}
		fits = fits || len(values) > 0
	}
	return fits
}
