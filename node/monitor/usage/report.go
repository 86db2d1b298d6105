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
	// MaxPeriods is the maximum number of periods into which a report divides its time range.
	MaxPeriods = 1500

	maxConsumersPerReport = 2000      // the most resource consumers that one node's report lists
	maxLongSampleSpread   = time.Hour // a sample that spans several minutes is spread over at most this much time
	notableStallShare     = 0.1       // a stall below this share of the time is ignored when a report picks the scarcest resource
)

// ReportQuery asks a node about its past usage. The times refer to that node's clock.
type ReportQuery struct {
	Since time.Time     `json:"since"`
	Until time.Time     `json:"until"`
	Step  time.Duration `json:"step"`
	Of    Service       `json:"of"` // the zero value selects the whole machine
	// Unless All is set, services outside Systems are summed anonymously, and their requests are omitted.
	All     bool     `json:"all"`
	Systems []string `json:"systems"`
}

// NewReportQuery divides a time range into about the given number of periods. Each lasts whole minutes, and begins at a round time of day.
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

func (q ReportQuery) isSystemVisible(system string) bool {
	return q.All || slices.Contains(q.Systems, system)
}

func (q ReportQuery) selectRow(who usageSubject) (usageSubject, bool) {
	wanted := q.Of == Service{} || who == q.Of.subject()
	if who.System != "" && !q.isSystemVisible(who.System) {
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

// Report summarises the stored minutes and the current, unfinished minute.
func (m *Meter) Report(ctx context.Context, q ReportQuery) (Report, error) {
	if q.Step > 0 && q.Until.Sub(q.Since)/q.Step > 2*MaxPeriods {
		return Report{}, errors.New("the query has too many periods: choose a shorter time range or longer steps")
	}
	sum := newReportBuilder(q)
	if err := m.archive.readSamples(ctx, q.Since, q.Until.Add(maxLongSampleSpread), q.selectRow, sum.add); err != nil {
		return Report{}, err
	}
	m.mu.Lock()
	open := encodeSample(m.history.minute)
	m.mu.Unlock()
	for s := range decodeRecords(open, q.selectRow) {
		sum.add(s)
	}
	return sum.buildReport(), nil
}

// reportBuilder aggregates samples into a Report. Its memory grows with the number of periods plus the number of services, not with their product.
type reportBuilder struct {
	query   ReportQuery
	whole   usageSample
	peaks   map[usageSubject]subjectPeaks
	periods map[int64]*reportPeriod // by Unix start time
}

type subjectPeaks struct{ cpu, memory peakValue }

type peakValue struct {
	value float64
	at    time.Time
}

func (h *peakValue) updateIfHigher(value float64, at time.Time) {
	if value > h.value {
		*h = peakValue{value, at}
	}
}

type reportPeriod struct {
	usageSample               // only the rows of the queried subject and of Isonomia's own processes
	stalls      measureValues // the highest stall shares of any minute
	requests    Histogram
	kills       float64
	worst       minuteSeverity
	worstAt     time.Time
	largest     *api.ConsumerUsage // the largest consumer in the worst minute
	slowest     Site               // the service whose clients waited longest in total in any one minute
}

func newReportBuilder(q ReportQuery) *reportBuilder {
	return &reportBuilder{query: q, whole: newSample(), peaks: map[usageSubject]subjectPeaks{}, periods: map[int64]*reportPeriod{}}
}

// add aggregates a sample, and modifies it. An agent that was stalled for minutes has one long sample, which is spread evenly over those minutes.
func (u *reportBuilder) add(s usageSample) {
	parts := max(1, int(s.span.Round(time.Minute)/time.Minute))
	if parts > 1 {
		s.span /= time.Duration(parts)
		for _, f := range s.usageRows {
			killed := f[oomKills]
			*f = f.divideCounters(float64(parts))
			f[oomKills] = killed
		}
	}
	for range min(parts, int(maxLongSampleSpread/time.Minute)) {
		if at := s.minuteStart(); !at.Before(u.query.Since) && at.Before(u.query.Until) {
			u.addMinute(s)
		}
		s.end = s.end.Add(-s.span)
		for _, f := range s.usageRows {
			f[oomKills] = nan // count the kills only once
		}
	}
}

func (u *reportBuilder) addMinute(s usageSample) {
	at := s.minuteStart()
	u.whole.mergeFollowingSample(s)
	for who, f := range s.usageRows {
		p := u.peaks[who]
		p.cpu.updateIfHigher(f[cpuSeconds]/max(s.span, Step).Seconds(), at)
		p.memory.updateIfHigher(f[peakMemoryBytes], at)
		u.peaks[who] = p
	}
	begin := at.Truncate(u.query.Step).Unix()
	if u.periods[begin] == nil {
		u.periods[begin] = &reportPeriod{usageSample: newSample(), stalls: unknownValues}
	}
	u.periods[begin].add(s, u.query)
}

func (p *reportPeriod) add(s usageSample, q ReportQuery) {
	p.span += s.span
	var killed float64
	for who, f := range s.usageRows {
		if who == q.Of.subject() || who == ownProcesses {
			p.getOrCreate(who).mergeFollowingPeriod(f)
		}
		killed += f.orZero(oomKills)
		if f.has(latencySum) && q.isSystemVisible(who.System) {
			p.addIngressSite(Site{who.Service, histogramOf(f)})
		}
	}
	p.kills += killed
	if s.usageRows[wholeMachine] == nil {
		return
	}
	rates := s.usageRows[wholeMachine].perSecond(max(s.span, Step)) // divide by at least one Step, because the rates of a minute that has just begun are not representative
	for _, m := range stallMeasures {
		if rates.has(m) {
			p.stalls[m] = min(1, max(p.stalls.orZero(m), rates[m]))
		}
	}
	if how, scarce := minuteSeverityOf(rates, killed); how.compare(p.worst) >= 0 {
		if who, found := s.largestConsumer(scarce); found {
			p.worst = how
			p.worstAt = s.minuteStart()
			p.largest = new(toConsumerUsage(who, s.usageRows[who], s.span))
		}
	}
}

func (p *reportPeriod) addIngressSite(site Site) {
	p.requests.add(site.Histogram)
	if site.Seconds > p.slowest.Seconds {
		p.slowest = site
	}
}

// minuteSeverity ranks how bad a minute was: by out-of-memory kills, then by the longest notable stall, then by CPU use.
type minuteSeverity struct{ kills, stall, cores float64 }

func (s minuteSeverity) compare(o minuteSeverity) int {
	return cmp.Or(cmp.Compare(s.kills, o.kills), cmp.Compare(s.stall, o.stall), cmp.Compare(s.cores, o.cores))
}

// minuteSeverityOf returns how bad a minute was for the machine, and which resource was scarcest.
func minuteSeverityOf(rates measureValues, killed float64) (_ minuteSeverity, scarce measure) {
	var longest float64
	scarce = cpuSeconds
	if isIdle := rates[cpuSeconds] < 0.1; isIdle {
		scarce = peakMemoryBytes
	}
	// A lack of memory also stalls the disk and the CPU, so memory is checked last and takes precedence.
	for _, r := range []struct{ stall, use measure }{{cpuStall, cpuSeconds}, {diskStall, diskIOBytes}, {memoryStall, peakMemoryBytes}} {
		share := rates[r.stall]
		if share >= notableStallShare && (share > longest || r.stall == memoryStall) {
			longest = max(longest, share)
			scarce = r.use
		}
	}
	if killed > 0 && rates.orZero(memoryStall) < notableStallShare {
		scarce = oomKills
	}
	return minuteSeverity{killed, longest, rates.orZero(cpuSeconds)}, scarce
}

func (u *reportBuilder) buildReport() (out Report) {
	for _, begin := range slices.Sorted(maps.Keys(u.periods)) {
		if p := u.periods[begin]; len(p.usageRows) > 0 {
			out.Periods = append(out.Periods, p.toAPIPeriod(time.Unix(begin, 0).UTC(), u.query.Of.subject()))
		}
	}
	least := u.whole.servicesSmallestFirst()
	for _, who := range least[:max(0, len(least)-maxConsumersPerReport)] {
		delete(u.whole.usageRows, who)
	}
	for _, who := range u.whole.sortedSubjects() {
		if f := u.whole.usageRows[who]; isConsumer(who, f) {
			c := toConsumerUsage(who, f, u.whole.span)
			if p := u.peaks[who].cpu; p.value > 0 {
				c.PeakCPU = roundedOrNil(p.value)
				c.PeakCPUAt = p.at
			}
			c.PeakMemoryAt = u.peaks[who].memory.at
			out.Consumers = append(out.Consumers, c)
		}
	}
	out.Sites = u.whole.ingressSites()
	return out
}

func (p *reportPeriod) toAPIPeriod(at time.Time, of usageSubject) api.UsagePeriod {
	rates := p.rates(of)
	out := api.UsagePeriod{At: at, Seconds: math.Round(p.span.Seconds()), Used: peakResources(rates), Own: peakResources(p.rates(ownProcesses)),
		Stalls: toAPIStalls(p.stalls), Responses: p.requests.toAPIResponses(), Kills: int(p.kills), Largest: p.largest}
	if p.worst.kills > 0 || p.worst.stall > 0 {
		out.WorstAt = p.worstAt
	}
	if rates.has(connectionCount) {
		out.Traffic = &api.TrafficRate{Connections: rates[connectionCount], Received: rates.orZero(receivedBytes), Sent: rates.orZero(sentBytes)}
	}
	if p.slowest.Seconds > 0 {
		out.Slowest = &api.SiteUsage{System: p.slowest.System, Service: p.slowest.Name, Responses: p.slowest.toAPIResponses()}
	}
	return out
}

func peakResources(f measureValues) api.Resources {
	if f.has(peakMemoryBytes) {
		f[memoryBytes] = f[peakMemoryBytes]
	}
	return toAPIResources(f)
}

func toConsumerUsage(who usageSubject, f *measureValues, span time.Duration) api.ConsumerUsage {
	rates := f.perSecond(span)
	return api.ConsumerUsage{Work: string(who.work), System: who.System, Service: who.Name, Used: peakResources(rates),
		DiskIO: roundedOrNil(math.Round(rates[diskIOBytes])), Kills: int(f.orZero(oomKills))}
}
