package usage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

// subject is what figures are about.
type subject struct {
	work health.Work
	Service
}

var (
	wholeMachine  = subject{}
	isonomia      = subject{work: health.OwnWork}
	foreign       = subject{work: health.ForeignWork}
	otherServices = subject{work: health.ServiceWork} // too small to be stored, or not to be shown
)

func (s Service) subject() subject {
	if s == (Service{}) {
		return wholeMachine
	}
	return subject{health.ServiceWork, s}
}

func (s subject) compare(o subject) int {
	return cmp.Or(cmp.Compare(s.System, o.System), cmp.Compare(s.Name, o.Name), cmp.Compare(s.work, o.work))
}

// rows have the figures of one span of time.
type rows map[subject]*figures

// of adds a row that is missing.
func (r rows) of(who subject) *figures {
	if r[who] == nil {
		r[who] = new(unknown)
	}
	return r[who]
}

func (r rows) sorted() []subject { return slices.SortedFunc(maps.Keys(r), subject.compare) }

// consumed returns the sum of all consumers.
func (r rows) consumed() figures {
	sum := unknown
	for who, f := range r {
		if who != wholeMachine {
			sum.addAll(f)
		}
	}
	return sum
}

// largest returns the consumer with the most of a measure, if any has some.
func (r rows) largest(m measure) (largest subject, found bool) {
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

// isConsumer is false for a service of which only requests pass through this node.
func isConsumer(who subject, f *figures) bool {
	return who != wholeMachine && (f.has(cpu) || f.has(peak) || f.has(kills))
}

// sample is what was used in a span of time: between two measurements, in a step, or in a minute.
type sample struct {
	end  time.Time
	span time.Duration
	rows
}

func newSample() sample { return sample{rows: rows{}} }

func (s *sample) extend(later sample) {
	s.end = later.end
	s.span += later.span
	for who, f := range later.rows {
		s.of(who).extend(f)
	}
}

func (s sample) rates(who subject) figures { return cmp.Or(s.rows[who], &unknown).per(s.span) }

// minute returns the one that has the middle of s.
func (s sample) minute() time.Time { return s.end.Add(-s.span / 2).UTC().Truncate(time.Minute) }
