package usage

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const stepsInMinute = int(time.Minute / Step)

// recentHistory sums measurements into steps of 15 seconds and into minutes. Steps are numbered on the monotonic clock, from a full minute.
type recentHistory struct {
	origin       time.Time
	number       int                   // number of the last finished step
	step, minute usageSample           // the current, unfinished step and minute
	closed       []finishedHistoryStep // the finished steps of the last hour, oldest first
}

type finishedHistoryStep struct {
	number int
	record []byte
	stalls health.Stalls
}

func newRecentHistory(now time.Time) *recentHistory {
	h := &recentHistory{origin: now.Add(-now.Sub(now.Truncate(time.Minute))), step: newSample(), minute: newSample()}
	h.number = int(now.Sub(h.origin) / Step)
	return h
}

func (h *recentHistory) currentStepEnd() time.Time {
	return h.origin.Add(time.Duration(h.number+1) * Step)
}

// add merges in a measurement. If that completes a minute, it returns the minute's sample, and otherwise an empty one. A step sums all of its
// measurements, however many were requested.
func (h *recentHistory) add(s usageSample) (minute usageSample) {
	h.step.mergeFollowingSample(s)
	h.minute.mergeFollowingSample(s)
	number := int(s.end.Sub(h.origin) / Step)
	if number <= h.number {
		return usageSample{}
	}
	h.closed = slices.DeleteFunc(h.closed, func(c finishedHistoryStep) bool { return c.number <= number-Points })
	h.closed = append(h.closed, finishedHistoryStep{number, encodeSample(h.step), h.step.stalls()})
	h.step = newSample()
	if number/stepsInMinute > h.number/stepsInMinute {
		minute = h.closeMinute()
	}
	h.number = number
	return minute
}

func (h *recentHistory) closeMinute() usageSample {
	minute := h.minute
	h.minute = newSample()
	return minute
}

// sumOfLastMinute returns the sum of the unfinished step and the steps of the minute before it.
func (h *recentHistory) sumOfLastMinute() usageSample {
	all := newSample()
	for _, c := range h.closed {
		if c.number > h.number-stepsInMinute {
			for s := range decodeRecords(c.record, selectAllRows) {
				all.mergeFollowingSample(s)
			}
		}
	}
	all.mergeFollowingSample(h.step)
	return all
}

func (h *recentHistory) recentStalls() (stalls []health.Stalls) {
	for _, c := range slices.Backward(h.closed) {
		if c.number > h.number-int(health.PressureSpan/Step) {
			stalls = append(stalls, c.stalls)
		}
	}
	return stalls
}

// seriesEndingAt returns one hour of a service's usage, ending with the step nearest to end.
func (h *recentHistory) seriesEndingAt(name Service, end time.Time) (out api.UsageSeries) {
	first := int(end.Sub(h.origin).Round(Step)/Step) + 1 - Points
	lists := map[measure]*[]*float64{cpuSeconds: &out.CPU, memoryBytes: &out.Memory, diskUsedBytes: &out.Disk, connectionCount: &out.Connections, receivedBytes: &out.Received, sentBytes: &out.Sent}
	for _, c := range h.closed {
		if c.number < first || c.number >= first+Points {
			continue
		}
		rates := c.ratesOf(name.subject())
		for m, list := range lists {
			if !rates.has(m) {
				continue
			}
			if *list == nil {
				*list = make([]*float64, Points)
			}
			(*list)[c.number-first] = roundedOrNil(rates[m])
		}
	}
	return out
}

func (c finishedHistoryStep) ratesOf(of usageSubject) measureValues {
	for s := range decodeRecords(c.record, func(who usageSubject) (usageSubject, bool) { return who, who == of }) {
		return s.rates(of)
	}
	return unknownValues
}

// Fits reports whether a node's usage series has any values, and whether each non-empty list has exactly Points of them.
func Fits(s api.UsageSeries) (fits bool) {
	for _, values := range [][]*float64{s.CPU, s.Memory, s.Disk, s.Connections, s.Received, s.Sent} {
		if len(values) > 0 && len(values) != Points {
			return false
		}
		fits = fits || len(values) > 0
	}
	return fits
}
