package usage

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// MaxPeriods is the most that a report divides its time into.
	MaxPeriods = 1500

	maxConsumers = 2000      // that a node's report names
	longestSplit = time.Hour // of a sample
	notableStall = 0.1       // below this share, a stall does not decide who is named
)

// ReportQuery asks a node about the past, by that node's clock.
type ReportQuery struct {
	Since time.Time     `json:"since"`
	Until time.Time     `json:"until"`
	Step  time.Duration `json:"step"`
	Of    Service       `json:"of"` // zero: the machine
	// Unless All is set, the services of other Systems are added up without their names and requests.
	All     bool     `json:"all"`
	Systems []string `json:"systems"`
}

// NewReportQuery divides a time into about so many periods of whole minutes, which begin at round times of day.
func NewReportQuery(since, until time.Time, periods int) ReportQuery {
	q := ReportQuery{Since: since.UTC().Truncate(time.Minute), Until: until.UTC().Add(time.Minute - 1).Truncate(time.Minute)}
	for _, minutes := range []time.Duration{1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440} {
		q.Step = minutes * time.Minute
		if until.Sub(since).Round(time.Minute) <= q.Step*time.Duration(min(periods, MaxPeriods)) {
			break
		}
	}
	return q
}

func (q ReportQuery) shows(system string) bool { return q.All || slices.Contains(q.Systems, system) }

func (q ReportQuery) choose(who subject) (subject, bool) {
	wanted := q.Of == Service{} || who == q.Of.subject()
	if who.System != "" && !q.shows(who.System) {
		who.Service = Service{}
	}
	return who, wanted
}

// Report is a node's answer to a ReportQuery.
type Report struct {
	Periods   []api.UsagePeriod   `json:"periods"`
	Consumers []api.ConsumerUsage `json:"consumers"`
	Sites     []Site              `json:"sites"`
}

// Report sums up the stored minutes and the one that has begun.
func (m *Meter) Report(ctx context.Context, q ReportQuery) (Report, error) {
	if q.Step > 0 && q.Until.Sub(q.Since)/q.Step > 2*MaxPeriods {
		return Report{}, errors.New("the query has too many periods: choose a shorter time range or longer steps")
	}
	sum := newSummary(q)
	if err := m.archive.read(ctx, q.Since, q.Until.Add(longestSplit), q.choose, sum.add); err != nil {
		return Report{}, err
	}
	m.mu.Lock()
	open := encode(m.history.minute)
	m.mu.Unlock()
	for s := range decode(open, q.choose) {
		sum.add(s)
	}
	return sum.report(), nil
}

// summary folds samples. It grows with the periods and the services, but not with their product.
type summary struct {
	query   ReportQuery
	whole   sample
	peaks   map[subject]peaks
	periods map[int64]*period // by their beginning
}

type peaks struct{ cpu, memory highest }

type highest struct {
	value float64
	at    time.Time
}

func (h *highest) raise(value float64, at time.Time) {
	if value > h.value {
		*h = highest{value, at}
	}
}

type period struct {
	sample           // of the query's subject, and of Isonomia
	stalls   figures // the highest shares
	requests Histogram
	kills    float64
	worst    severity
	worstAt  time.Time
	largest  *api.ConsumerUsage // in the worst minute
	slowest  Site               // of any minute, by the time that its visitors waited
}

func newSummary(q ReportQuery) *summary {
	return &summary{query: q, whole: newSample(), peaks: map[subject]peaks{}, periods: map[int64]*period{}}
}

// add takes s over. An agent that was starved for minutes has one sample for them, which is spread evenly.
func (u *summary) add(s sample) {
	parts := max(1, int(s.span.Round(time.Minute)/time.Minute))
	if parts > 1 {
		s.span /= time.Duration(parts)
		for _, f := range s.rows {
			killed := f[kills]
			*f = f.divided(float64(parts))
			f[kills] = killed
		}
	}
	for range min(parts, int(longestSplit/time.Minute)) {
		if at := s.minute(); !at.Before(u.query.Since) && at.Before(u.query.Until) {
			u.addMinute(s)
		}
		s.end = s.end.Add(-s.span)
		for _, f := range s.rows {
			f[kills] = nan // they count once
		}
	}
}

func (u *summary) addMinute(s sample) {
	at := s.minute()
	u.whole.extend(s)
	for who, f := range s.rows {
		p := u.peaks[who]
		p.cpu.raise(f[cpu]/max(s.span, Step).Seconds(), at)
		p.memory.raise(f[peak], at)
		u.peaks[who] = p
	}
	begin := at.Truncate(u.query.Step).Unix()
	if u.periods[begin] == nil {
		u.periods[begin] = &period{sample: newSample(), stalls: unknown}
	}
	u.periods[begin].add(s, u.query)
}

func (p *period) add(s sample, q ReportQuery) {
	p.span += s.span
	var killed float64
	for who, f := range s.rows {
		if who == q.Of.subject() || who == isonomia {
			p.of(who).extend(f)
		}
		killed += f.orZero(kills)
		if f.has(waited) && q.shows(who.System) {
			p.addSite(Site{who.Service, histogramOf(f)})
		}
	}
	p.kills += killed
	if s.rows[wholeMachine] == nil {
		return
	}
	rates := s.rows[wholeMachine].per(max(s.span, Step)) // the first second of a minute does not stand for it
	for _, m := range stallMeasures {
		if rates.has(m) {
			p.stalls[m] = min(1, max(p.stalls.orZero(m), rates[m]))
		}
	}
	if how, scarce := judge(rates, killed); how.compare(p.worst) >= 0 {
		if who, found := s.largest(scarce); found {
			p.worst = how
			p.worstAt = s.minute()
			p.largest = new(consumerOf(who, s.rows[who], s.span))
		}
	}
}

func (p *period) addSite(site Site) {
	p.requests.add(site.Histogram)
	if site.Seconds > p.slowest.Seconds {
		p.slowest = site
	}
}

// severity orders minutes: by kills, then by the longest notable stall, then by the processors' use.
type severity struct{ kills, stall, cores float64 }

func (s severity) compare(o severity) int {
	return cmp.Or(cmp.Compare(s.kills, o.kills), cmp.Compare(s.stall, o.stall), cmp.Compare(s.cores, o.cores))
}

// judge returns how bad a machine's minute was, and what it was shortest of.
func judge(rates figures, killed float64) (_ severity, scarce measure) {
	var longest float64
	scarce = cpu
	if isIdle := rates[cpu] < 0.1; isIdle {
		scarce = peak
	}
	// A lack of memory stalls disk and processor too, so it comes last and wins.
	for _, r := range []struct{ stall, use measure }{{cpuStall, cpu}, {diskStall, diskIO}, {memoryStall, peak}} {
		share := rates[r.stall]
		if share >= notableStall && (share > longest || r.stall == memoryStall) {
			longest = max(longest, share)
			scarce = r.use
		}
	}
	if killed > 0 && rates.orZero(memoryStall) < notableStall {
		scarce = kills
	}
	return severity{killed, longest, rates.orZero(cpu)}, scarce
}

func (u *summary) report() (out Report) {
	for _, begin := range slices.Sorted(maps.Keys(u.periods)) {
		if p := u.periods[begin]; len(p.rows) > 0 {
			out.Periods = append(out.Periods, p.describe(time.Unix(begin, 0).UTC(), u.query.Of.subject()))
		}
	}
	least := u.whole.leastFirst()
	for _, who := range least[:max(0, len(least)-maxConsumers)] {
		delete(u.whole.rows, who)
	}
	for _, who := range u.whole.sorted() {
		if f := u.whole.rows[who]; isConsumer(who, f) {
			c := consumerOf(who, f, u.whole.span)
			if p := u.peaks[who].cpu; p.value > 0 {
				c.PeakCPU = known(p.value)
				c.PeakCPUAt = p.at
			}
			c.PeakMemoryAt = u.peaks[who].memory.at
			out.Consumers = append(out.Consumers, c)
		}
	}
	out.Sites = u.whole.sites()
	return out
}

func (p *period) describe(at time.Time, of subject) api.UsagePeriod {
	rates := p.rates(of)
	out := api.UsagePeriod{At: at, Seconds: math.Round(p.span.Seconds()), Used: peakResources(rates), Own: peakResources(p.rates(isonomia)),
		Stalls: stallsOf(p.stalls), Responses: p.requests.responses(), Kills: int(p.kills), Largest: p.largest}
	if p.worst.kills > 0 || p.worst.stall > 0 {
		out.WorstAt = p.worstAt
	}
	if rates.has(connections) {
		out.Traffic = &api.TrafficRate{Connections: rates[connections], Received: rates.orZero(received), Sent: rates.orZero(sent)}
	}
	if p.slowest.Seconds > 0 {
		out.Slowest = &api.SiteUsage{System: p.slowest.System, Service: p.slowest.Name, Responses: p.slowest.responses()}
	}
	return out
}

func peakResources(f figures) api.Resources {
	if f.has(peak) {
		f[memory] = f[peak]
	}
	return resources(f)
}

func consumerOf(who subject, f *figures, span time.Duration) api.ConsumerUsage {
	rates := f.per(span)
	return api.ConsumerUsage{Work: string(who.work), System: who.System, Service: who.Name, Used: peakResources(rates),
		DiskIO: known(math.Round(rates[diskIO])), Kills: int(f.orZero(kills))}
}
