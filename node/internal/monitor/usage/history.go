package usage

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const stepsInMinute = int(time.Minute / Step)

// history adds measurements up to steps and minutes. Steps are numbered on the monotonic clock, from a round time of day.
type history struct {
	origin       time.Time
	number       int          // of the last closed step
	step, minute sample       // both still open
	closed       []closedStep // those of the last hour, the oldest first
}

type closedStep struct {
	number int
	record []byte
	stalls health.Stalls
}

func newHistory(now time.Time) *history {
	h := &history{origin: now.Add(-now.Sub(now.Truncate(time.Minute))), step: newSample(), minute: newSample()}
	h.number = int(now.Sub(h.origin) / Step)
	return h
}

// due returns when the open step ends.
func (h *history) due() time.Time { return h.origin.Add(time.Duration(h.number+1) * Step) }

// add takes a measurement, and returns the minute that it completes, or an empty sample. A step has all of its measurements,
// however often somebody has asked for one.
func (h *history) add(s sample) (minute sample) {
	h.step.extend(s)
	h.minute.extend(s)
	number := int(s.end.Sub(h.origin) / Step)
	if number <= h.number {
		return sample{}
	}
	h.closed = slices.DeleteFunc(h.closed, func(c closedStep) bool { return c.number <= number-Points })
	h.closed = append(h.closed, closedStep{number, encode(h.step), h.step.stalls()})
	h.step = newSample()
	if number/stepsInMinute > h.number/stepsInMinute {
		minute = h.closeMinute()
	}
	h.number = number
	return minute
}

func (h *history) closeMinute() sample {
	minute := h.minute
	h.minute = newSample()
	return minute
}

// lastMinute returns the open step together with those of the minute before it.
func (h *history) lastMinute() sample {
	all := newSample()
	for _, c := range h.closed {
		if c.number > h.number-stepsInMinute {
			for s := range decode(c.record, everything) {
				all.extend(s)
			}
		}
	}
	all.extend(h.step)
	return all
}

// stalls returns those of health.PressureSpan, the newest first.
func (h *history) stalls() (stalls []health.Stalls) {
	for _, c := range slices.Backward(h.closed) {
		if c.number > h.number-int(health.PressureSpan/Step) {
			stalls = append(stalls, c.stalls)
		}
	}
	return stalls
}

// until returns the hour that ends with the step nearest to a time.
func (h *history) until(name Service, end time.Time) (out api.UsageSeries) {
	first := int(end.Sub(h.origin).Round(Step)/Step) + 1 - Points
	lists := map[measure]*[]*float64{cpu: &out.CPU, memory: &out.Memory, disk: &out.Disk, connections: &out.Connections, received: &out.Received, sent: &out.Sent}
	for _, c := range h.closed {
		if c.number < first || c.number >= first+Points {
			continue
		}
		rates := c.rates(name.subject())
		for m, list := range lists {
			if !rates.has(m) {
				continue
			}
			if *list == nil {
				*list = make([]*float64, Points)
			}
			(*list)[c.number-first] = known(rates[m])
		}
	}
	return out
}

func (c closedStep) rates(of subject) figures {
	for s := range decode(c.record, func(who subject) (subject, bool) { return who, who == of }) {
		return s.rates(of)
	}
	return unknown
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
