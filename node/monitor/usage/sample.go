package usage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

// usageSubject is what a row of measurements describes: a service, another kind of work, or the whole machine.
type usageSubject struct {
	work health.Work
	Service
}

var (
	wholeMachine     = usageSubject{}
	ownProcesses     = usageSubject{work: health.OwnWork}
	foreignProcesses = usageSubject{work: health.ForeignWork}
	otherServices    = usageSubject{work: health.ServiceWork} // the sum of services that are too small to store, or that the caller may not see
)

func (s Service) subject() usageSubject {
	if s == (Service{}) {
		return wholeMachine
	}
	return usageSubject{health.ServiceWork, s}
}

func (s usageSubject) compare(o usageSubject) int {
	return cmp.Or(cmp.Compare(s.System, o.System), cmp.Compare(s.Name, o.Name), cmp.Compare(s.work, o.work))
}

type usageRows map[usageSubject]*measureValues

func (r usageRows) getOrCreate(who usageSubject) *measureValues {
	if r[who] == nil {
		r[who] = new(unknownValues)
	}
	return r[who]
}

func (r usageRows) sortedSubjects() []usageSubject {
	return slices.SortedFunc(maps.Keys(r), usageSubject.compare)
}

func (r usageRows) sumOfConsumers() measureValues {
	sum := unknownValues
	for who, f := range r {
		if who != wholeMachine {
			sum.addAll(f)
		}
	}
	return sum
}

// largestConsumer returns the consumer with the highest value of a measure. found is false if no value is positive.
func (r usageRows) largestConsumer(m measure) (largest usageSubject, found bool) {
	var most float64
	for who, f := range r {
		winsTie := f[m] == most && who.compare(largest) < 0
		if who != wholeMachine && (f[m] > most || winsTie) {
			largest = who
			most = f[m]
		}
	}
	return largest, most > 0
}

// isConsumer reports whether a subject used resources on this node. It is false for a service whose requests only pass through this node's ingress.
func isConsumer(who usageSubject, f *measureValues) bool {
	return who != wholeMachine && (f.has(cpuSeconds) || f.has(peakMemoryBytes) || f.has(oomKills))
}

// usageSample is the resource usage during one span of time: between two measurements, in a step, or in a minute.
type usageSample struct {
	end  time.Time
	span time.Duration
	usageRows
}

func newSample() usageSample { return usageSample{usageRows: usageRows{}} }

func (s *usageSample) mergeFollowingSample(later usageSample) {
	s.end = later.end
	s.span += later.span
	for who, f := range later.usageRows {
		s.getOrCreate(who).mergeFollowingPeriod(f)
	}
}

func (s usageSample) rates(who usageSubject) measureValues {
	return cmp.Or(s.usageRows[who], &unknownValues).perSecond(s.span)
}

// minuteStart returns the start of the minute that contains the middle of s.
func (s usageSample) minuteStart() time.Time {
	return s.end.Add(-s.span / 2).UTC().Truncate(time.Minute)
}
