package usage

import (
	"cmp"
	"maps"
	"math"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Counters are the raw resource counters of the programs on a node.
type Counters struct {
	Measured bool // the keeper (process supervisor) has answered, so Starts and Traffic are valid
	Starts   []Start
	Traffic  map[int]api.Traffic // traffic counters, by port number
	Restarts map[string]int      // restart counts, by instance key
	Kills    []health.Kill       // the out-of-memory kills of the last health.PressureSpan, newest first
	Own      []int               // process ids of the keeper (process supervisor) and the proxy; 0 for one that is not running
}

// Start has the resource counters of one run of a program: an instance, a replica, a one-off command, a build, a verification or a restore drill.
type Start struct {
	ID, Instance string
	CPU          time.Duration
	Memory       int64 // bytes; 0 if unknown
	Swapped      int64
	IO           int64 // bytes read from and written to disks

	// Work, System and Service identify the program's owner if the cluster State has no such Instance.
	Work            health.Work // the kind of consumer, such as a build; empty for a service
	System, Service string

	Throttled     time.Duration // time for which the program was throttled by its own CPU quota
	CPUStall      time.Duration
	MemoryStall   time.Duration
	AtMemoryLimit bool // the program has reached its own memory limit
}

// Service identifies a service by its system and name.
type Service struct {
	System string `json:"system"`
	Name   string `json:"name"`
}

// Reading is a node's current resource usage. Rates are averages since the previous measurement.
type Reading struct {
	Used      api.Resources       `json:"used"`
	Instances map[string]Instance `json:"instances"` // by instance key
	Limit     api.Resources       `json:"limit,omitzero"`
	Others    []api.ConsumerUsage `json:"others,omitempty"` // the consumers that are not instances, such as builds
	Stalls    api.Stalls          `json:"stalls,omitzero"`  // Stalls and Sites cover the last minute
	Sites     []Site              `json:"sites,omitempty"`

	StallSeconds api.Stalls         `json:"-"` // total stall times since the agent started
	CPUSeconds   *float64           `json:"-"` // CPU time of the whole machine since it booted
	Services     map[Service]Totals `json:"-"`
}

// Instance is the current resource usage of one service instance.
type Instance struct {
	Used     api.Resources    `json:"used"`
	Restarts *int             `json:"restarts,omitempty"`
	Traffic  *api.TrafficRate `json:"traffic,omitempty"` // traffic of all instances of this service on this node
}

// Totals has the current memory use of a service on a node, and its counters since the agent started. A nil field is unknown.
type Totals struct {
	Memory, CPUSeconds, Connections, Received, Sent *float64
	Restarts                                        int
}

// usageLedger turns successive Counters into totals and rates. It reads no clock and does no I/O.
type usageLedger struct {
	node      string
	began, at time.Time
	span      time.Duration // time between the last two measurements
	// answeredInARow counts the consecutive measurements that the keeper (process supervisor) has answered. Its first answer is only a baseline.
	answeredInARow int
	hasBaseline    bool

	keeperAnsweredAt time.Time

	machine      machineCounters
	machineTotal measureValues // the machine's accumulated usage since the agent started
	last         usageSample   // the complete last measurement
	others       usageRows     // the consumers in the last measurement that are not instances
	kills        []health.Kill // out-of-memory kills; their ages are relative to keeperAnsweredAt
	services     map[Service]*serviceUsageTotals
	instances    map[string]*instanceUsageTotals
	starts       map[string]lastSeenProgramRun
	ports        map[int]api.Traffic
}

// serviceUsageTotals accumulates what a service has used on this node, across the replacement of its instances.
type serviceUsageTotals struct {
	seen     time.Time
	total    measureValues
	last     measureValues // counter increases and gauges of the last measurement
	restarts int
}

type instanceUsageTotals struct {
	seen     time.Time
	account  *serviceUsageTotals
	last     measureValues
	restarts int // the instance's last observed restart count; -1 if unknown
}

type lastSeenProgramRun struct {
	seen time.Time
	Start
}

// programRunRetention is how long a program run is remembered after it was last measured, so that its CPU time is not counted twice.
const programRunRetention = time.Minute

func newUsageLedger(node string, now time.Time) *usageLedger {
	return &usageLedger{node: node, began: now, at: now, keeperAnsweredAt: now, machine: machineCounters{totals: unknownValues}, machineTotal: unknownValues,
		services: map[Service]*serviceUsageTotals{}, instances: map[string]*instanceUsageTotals{}, starts: map[string]lastSeenProgramRun{}, ports: map[int]api.Traffic{}}
}

func (l *usageLedger) add(s *state.State, c Counters, m machineCounters, now time.Time) {
	l.span = now.Sub(l.at)
	l.at = now
	l.others = usageRows{}
	l.last = usageSample{now, l.span, usageRows{}}
	owners := make(map[int]*serviceUsageTotals, len(l.ports))
	for key, r := range s.Instances.Refs(l.node + "/") {
		in := l.beginInstance(r)
		if n, observed := c.Restarts[key]; observed && r.Phase == state.Active {
			in.countRestarts(n, r.At.After(l.began))
		}
		for _, port := range r.Spec.Ports {
			if owners[port] == nil || !r.Obsolete {
				owners[port] = in.account
			}
		}
	}
	var w programStallSeconds
	if c.Measured {
		w = l.addProgramRuns(c.Starts)
		l.addOOMKills(c.Kills)
		l.addTraffic(c.Traffic, owners)
		l.hasBaseline, l.answeredInARow = true, l.answeredInARow+1
	} else {
		l.answeredInARow = 0
	}
	maps.DeleteFunc(l.instances, func(_ string, in *instanceUsageTotals) bool { return !in.seen.Equal(now) })
	maps.DeleteFunc(l.services, func(_ Service, a *serviceUsageTotals) bool { return !a.seen.Equal(now) })
	l.completeSample(m, w)
}

// completeSample fills in the last sample: each consumer, the whole machine, and the remainder, which is attributed to foreign programs.
func (l *usageLedger) completeSample(m machineCounters, w programStallSeconds) {
	for name, a := range l.services {
		l.last.getOrCreate(name.subject()).addAll(new(l.discardUntimedIncreases(a.last)))
	}
	for who, f := range l.others {
		*f = l.discardUntimedIncreases(*f)
		l.last.getOrCreate(who).addAll(f)
	}
	consumed := l.last.sumOfConsumers()
	whole := m.usageSince(l.machine, l.span, w)
	if !m.shared && l.answeredInARow > 0 {
		for _, used := range []measure{cpuSeconds, memoryBytes, diskIOBytes} {
			l.others.getOrCreate(foreignProcesses)[used] = max(0, whole[used]-consumed[used])
		}
		l.last.usageRows[foreignProcesses] = l.others[foreignProcesses]
	}
	if m.cores.Group != "" && !whole.has(cpuSeconds) {
		whole[cpuSeconds] = consumed[cpuSeconds]
	}
	l.last.usageRows[wholeMachine] = &whole
	for _, f := range l.last.usageRows {
		if f.has(memoryBytes) {
			f[peakMemoryBytes] = max(f.orZero(peakMemoryBytes), f[memoryBytes])
		}
	}
	for who, f := range l.last.usageRows {
		if isVictim := who != wholeMachine && f.has(oomKills); isVictim && whole.has(memoryBytes) { // the killed process peaked between two measurements
			whole[peakMemoryBytes] = max(whole[peakMemoryBytes], min(m.memory.Amount, whole[memoryBytes]+f[peakMemoryBytes]-f.orZero(memoryBytes)))
		}
	}
	l.machine = m
	l.machineTotal.mergeFollowingPeriod(&whole)
}

// addOOMKills records the new out-of-memory kills. A victim may have grown and died between two measurements, so its size counts as a memory peak.
func (l *usageLedger) addOOMKills(all []health.Kill) {
	for _, k := range all {
		if k.Age < l.at.Sub(l.keeperAnsweredAt) {
			f := l.last.getOrCreate(usageSubject{cmp.Or(k.Victim.Work, health.ForeignWork), Service{k.Victim.System, k.Victim.Service}})
			f.add(oomKills, float64(max(k.Processes, 1)))
			f[peakMemoryBytes] = max(f.orZero(peakMemoryBytes), float64(max(k.Victim.Memory, k.Limit)))
		}
	}
	l.kills = all
	l.keeperAnsweredAt = l.at
}

// beginInstance creates or resets the entries of an instance and its service for a new measurement.
func (l *usageLedger) beginInstance(r *state.Instance) *instanceUsageTotals {
	name := Service{r.System, r.Service}
	if l.services[name] == nil {
		l.services[name] = &serviceUsageTotals{total: unknownValues}
	}
	if l.instances[r.Key] == nil {
		l.instances[r.Key] = &instanceUsageTotals{account: l.services[name], restarts: -1}
	}
	in := l.instances[r.Key]
	in.seen, in.last, in.account.seen, in.account.last = l.at, unknownValues, l.at, unknownValues
	return in
}

// countRestarts adds new restarts to the service's total. n is the instance's own count, which restarts at zero whenever it becomes active.
func (in *instanceUsageTotals) countRestarts(n int, youngerThanAgent bool) {
	switch {
	case in.restarts >= 0 && n >= in.restarts:
		in.account.restarts += n - in.restarts
	case youngerThanAgent:
		in.account.restarts += n
	}
	in.restarts = n
}

func (l *usageLedger) addIncrease(a *serviceUsageTotals, m measure, before, now float64) {
	more := max(0, now-before) // a counter can fall if a new keeper (process supervisor) resumes from saved counts
	if !l.hasBaseline {
		more = 0
	}
	a.total.add(m, more)
	a.last.add(m, more)
}

func (l *usageLedger) addProgramRuns(starts []Start) (w programStallSeconds) {
	for _, st := range starts {
		before := l.starts[st.ID].Start
		if !l.hasBaseline {
			before = st
		}
		w.add(before, st)
		used := st.increaseSince(before)
		if in := l.instances[st.Instance]; in != nil {
			in.last.addAll(&used)
			in.account.last.addAll(&used)
			in.account.total.add(cpuSeconds, used[cpuSeconds])
		} else {
			l.others.getOrCreate(usageSubject{cmp.Or(st.Work, health.ServiceWork), Service{st.System, st.Service}}).addAll(&used)
		}
		l.starts[st.ID] = lastSeenProgramRun{l.at, st}
	}
	maps.DeleteFunc(l.starts, func(_ string, st lastSeenProgramRun) bool { return l.at.Sub(st.seen) > programRunRetention })
	return w
}

func (st Start) increaseSince(before Start) measureValues {
	f := unknownValues
	f[cpuSeconds] = max(0, st.CPU-before.CPU).Seconds() // CPU time can fall if an orphaned process exits outside a control group
	f[diskIOBytes] = float64(max(0, st.IO-before.IO))
	if st.Memory > 0 {
		f[memoryBytes] = float64(st.Memory)
	}
	return f
}

func (l *usageLedger) addTraffic(ports map[int]api.Traffic, owners map[int]*serviceUsageTotals) {
	for port, now := range ports {
		if a, before := owners[port], l.ports[port]; a != nil {
			l.addIncrease(a, connectionCount, float64(before.Connections), float64(now.Connections))
			l.addIncrease(a, receivedBytes, float64(before.Received), float64(now.Received))
			l.addIncrease(a, sentBytes, float64(before.Sent), float64(now.Sent))
		}
	}
	maps.DeleteFunc(l.ports, func(port int, _ api.Traffic) bool { return owners[port] == nil })
	maps.Copy(l.ports, ports)
}

// discardUntimedIncreases marks the counter increases as unknown if the previous measurement failed, because the time that they cover is unknown.
func (l *usageLedger) discardUntimedIncreases(last measureValues) measureValues {
	if l.answeredInARow < 2 {
		return last.increaseSince(unknownValues)
	}
	return last
}

func (l *usageLedger) rates(last measureValues) measureValues {
	return l.discardUntimedIncreases(last).perSecond(l.span)
}

func toAPIResources(f measureValues) api.Resources {
	return api.Resources{CPU: roundedOrNil(f[cpuSeconds]), Memory: roundedOrNil(f[memoryBytes]), Disk: roundedOrNil(f[diskUsedBytes])}
}

func (l *usageLedger) currentReading() Reading {
	out := Reading{Used: toAPIResources(l.last.rates(wholeMachine)), CPUSeconds: l.machine.hostCPU, StallSeconds: toAPIStalls(l.machineTotal),
		Instances: map[string]Instance{}, Services: map[Service]Totals{}}
	if l.machine.cores.Group != "" {
		out.Limit.CPU = roundedOrNil(l.machine.cores.Amount)
	}
	if l.machine.memory.Group != "" {
		out.Limit.Memory = roundedOrNil(l.machine.memory.Amount)
	}
	for _, who := range l.others.sortedSubjects() {
		out.Others = append(out.Others, toConsumerUsage(who, l.others[who], l.span))
	}
	for key, in := range l.instances {
		i := Instance{Used: toAPIResources(l.rates(in.last))}
		if in.restarts >= 0 {
			i.Restarts = new(in.restarts)
		}
		if r := l.rates(in.account.last); !math.IsNaN(r[connectionCount]) {
			i.Traffic = &api.TrafficRate{Connections: r[connectionCount], Received: r[receivedBytes], Sent: r[sentBytes]}
		}
		out.Instances[key] = i
	}
	for name, a := range l.services {
		t := Totals{Memory: roundedOrNil(a.last[memoryBytes]), Restarts: a.restarts}
		if l.answeredInARow > 0 {
			t.CPUSeconds = roundedOrNil(a.total[cpuSeconds])
		}
		if !math.IsNaN(a.last[connectionCount]) {
			t.Connections, t.Received, t.Sent = roundedOrNil(a.total[connectionCount]), roundedOrNil(a.total[receivedBytes]), roundedOrNil(a.total[sentBytes])
		}
		out.Services[name] = t
	}
	return out
}
