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

// Counters are the raw figures of a node's instances.
type Counters struct {
	Measured bool // the keeper has given Starts and Traffic
	Starts   []Start
	Traffic  map[int]api.Traffic // by port
	Restarts map[string]int      // by instance
	Kills    []health.Kill       // all of the last health.PressureSpan, the newest first
	Own      []int               // the process ids of keeper and proxy; 0: none runs
}

// Start is one run of a program: of an instance, a replica, a one-off, a build, a verification or a drill.
type Start struct {
	ID, Instance string
	CPU          time.Duration
	Memory       int64 // 0: not known
	Swapped      int64
	IO           int64 // bytes read from and written to disks

	// These say whose it is, if State has no such Instance.
	Work            health.Work // "": a service's
	System, Service string

	Throttled     time.Duration // by its own quota
	CPUStall      time.Duration
	MemoryStall   time.Duration
	AtMemoryLimit bool // its own
}

// Service names a service.
type Service struct {
	System string `json:"system"`
	Name   string `json:"name"`
}

// Reading is what a node says of itself. Rates are averages since the measurement before.
type Reading struct {
	Used      api.Resources       `json:"used"`
	Instances map[string]Instance `json:"instances"` // by key
	Limit     api.Resources       `json:"limit,omitzero"`
	Others    []api.ConsumerUsage `json:"others,omitempty"` // than instances
	Stalls    api.Stalls          `json:"stalls,omitzero"`  // of the last minute, like Sites
	Sites     []Site              `json:"sites,omitempty"`

	StallSeconds api.Stalls         `json:"-"` // since the agent started
	CPUSeconds   *float64           `json:"-"` // of the machine, since its boot
	Services     map[Service]Totals `json:"-"`
}

// Instance is what an instance uses.
type Instance struct {
	Used     api.Resources    `json:"used"`
	Restarts *int             `json:"restarts,omitempty"`
	Traffic  *api.TrafficRate `json:"traffic,omitempty"` // of its service on the node
}

// Totals are the present memory of a service on a node, and its counts since the agent started. Nil is not known.
type Totals struct {
	Memory, CPUSeconds, Connections, Received, Sent *float64
	Restarts                                        int
}

// ledger turns Counters into totals and rates. It reads no clock and does no I/O.
type ledger struct {
	node      string
	began, at time.Time
	span      time.Duration // between the last two measurements
	// unbroken is how many measurements in a row the keeper has answered. Its very first answer is only a base.
	unbroken int
	based    bool

	heard time.Time // the keeper's last answer

	machine      machine
	machineTotal figures       // since the agent started
	last         sample        // all of the last measurement
	others       rows          // its consumers that are no instances
	kills        []health.Kill // with their ages when they were heard
	services     map[Service]*account
	instances    map[string]*instance
	starts       map[string]lastStart
	ports        map[int]api.Traffic
}

// account is what a service has used on this node. It outlasts the service's instances.
type account struct {
	seen     time.Time
	total    figures
	last     figures // increases and levels of the last measurement
	restarts int
}

type instance struct {
	seen     time.Time
	account  *account
	last     figures
	restarts int // -1: not known
}

type lastStart struct {
	seen time.Time
	Start
}

// forgetStart is how long a start is remembered that the keeper has not mentioned. If it came back as a new one, all its time would count again.
const forgetStart = time.Minute

func newLedger(node string, now time.Time) *ledger {
	return &ledger{node: node, began: now, at: now, heard: now, machine: machine{totals: unknown}, machineTotal: unknown,
		services: map[Service]*account{}, instances: map[string]*instance{}, starts: map[string]lastStart{}, ports: map[int]api.Traffic{}}
}

func (l *ledger) add(s *state.State, c Counters, m machine, now time.Time) {
	l.span = now.Sub(l.at)
	l.at = now
	l.others = rows{}
	l.last = sample{now, l.span, rows{}}
	owners := make(map[int]*account, len(l.ports))
	for key, r := range s.Instances.Refs(l.node + "/") {
		in := l.open(r)
		if n, observed := c.Restarts[key]; observed && r.Phase == state.Active {
			in.countRestarts(n, r.At.After(l.began))
		}
		for _, port := range r.Spec.Ports {
			if owners[port] == nil || !r.Obsolete {
				owners[port] = in.account
			}
		}
	}
	var w waits
	if c.Measured {
		w = l.addStarts(c.Starts)
		l.addKills(c.Kills)
		l.addTraffic(c.Traffic, owners)
		l.based, l.unbroken = true, l.unbroken+1
	} else {
		l.unbroken = 0
	}
	maps.DeleteFunc(l.instances, func(_ string, in *instance) bool { return !in.seen.Equal(now) })
	maps.DeleteFunc(l.services, func(_ Service, a *account) bool { return !a.seen.Equal(now) })
	l.sumUp(m, w)
}

// sumUp completes the last sample: the consumers, the machine, and the rest that the consumers do not explain.
func (l *ledger) sumUp(m machine, w waits) {
	for name, a := range l.services {
		l.last.of(name.subject()).addAll(new(l.increases(a.last)))
	}
	for who, f := range l.others {
		*f = l.increases(*f)
		l.last.of(who).addAll(f)
	}
	consumed := l.last.consumed()
	whole := m.since(l.machine, l.span, w)
	if !m.shared && l.unbroken > 0 {
		for _, used := range []measure{cpu, memory, diskIO} {
			l.others.of(foreign)[used] = max(0, whole[used]-consumed[used])
		}
		l.last.rows[foreign] = l.others[foreign]
	}
	if m.cores.Group != "" && !whole.has(cpu) {
		whole[cpu] = consumed[cpu]
	}
	l.last.rows[wholeMachine] = &whole
	for _, f := range l.last.rows {
		if f.has(memory) {
			f[peak] = max(f.orZero(peak), f[memory])
		}
	}
	for who, f := range l.last.rows {
		if isVictim := who != wholeMachine && f.has(kills); isVictim && whole.has(memory) { // its peak lay between two measurements
			whole[peak] = max(whole[peak], min(m.memory.Amount, whole[memory]+f[peak]-f.orZero(memory)))
		}
	}
	l.machine = m
	l.machineTotal.extend(&whole)
}

// addKills books the new ones. A victim may have grown and died between two measurements, so its size counts as a peak.
func (l *ledger) addKills(all []health.Kill) {
	for _, k := range all {
		if k.Age < l.at.Sub(l.heard) {
			f := l.last.of(subject{cmp.Or(k.Victim.Work, health.ForeignWork), Service{k.Victim.System, k.Victim.Service}})
			f.add(kills, float64(max(k.Processes, 1)))
			f[peak] = max(f.orZero(peak), float64(max(k.Victim.Memory, k.Limit)))
		}
	}
	l.kills = all
	l.heard = l.at
}

// open readies the entries of an instance and its service for a measurement.
func (l *ledger) open(r *state.Instance) *instance {
	name := Service{r.System, r.Service}
	if l.services[name] == nil {
		l.services[name] = &account{total: unknown}
	}
	if l.instances[r.Key] == nil {
		l.instances[r.Key] = &instance{account: l.services[name], restarts: -1}
	}
	in := l.instances[r.Key]
	in.seen, in.last, in.account.seen, in.account.last = l.at, unknown, l.at, unknown
	return in
}

// countRestarts takes an instance's own count, which begins anew whenever it becomes active.
func (in *instance) countRestarts(n int, youngerThanAgent bool) {
	switch {
	case in.restarts >= 0 && n >= in.restarts:
		in.account.restarts += n - in.restarts
	case youngerThanAgent:
		in.account.restarts += n
	}
	in.restarts = n
}

// count books the increase of a counter.
func (l *ledger) count(a *account, m measure, before, now float64) {
	more := max(0, now-before) // it falls if a new keeper resumes from saved counts
	if !l.based {
		more = 0
	}
	a.total.add(m, more)
	a.last.add(m, more)
}

func (l *ledger) addStarts(starts []Start) (w waits) {
	for _, st := range starts {
		before := l.starts[st.ID].Start
		if !l.based {
			before = st
		}
		w.add(before, st)
		used := st.since(before)
		if in := l.instances[st.Instance]; in != nil {
			in.last.addAll(&used)
			in.account.last.addAll(&used)
			in.account.total.add(cpu, used[cpu])
		} else {
			l.others.of(subject{cmp.Or(st.Work, health.ServiceWork), Service{st.System, st.Service}}).addAll(&used)
		}
		l.starts[st.ID] = lastStart{l.at, st}
	}
	maps.DeleteFunc(l.starts, func(_ string, st lastStart) bool { return l.at.Sub(st.seen) > forgetStart })
	return w
}

func (st Start) since(before Start) figures {
	f := unknown
	f[cpu] = max(0, st.CPU-before.CPU).Seconds() // it falls if an orphan ends outside a control group
	f[diskIO] = float64(max(0, st.IO-before.IO))
	if st.Memory > 0 {
		f[memory] = float64(st.Memory)
	}
	return f
}

func (l *ledger) addTraffic(ports map[int]api.Traffic, owners map[int]*account) {
	for port, now := range ports {
		if a, before := owners[port], l.ports[port]; a != nil {
			l.count(a, connections, float64(before.Connections), float64(now.Connections))
			l.count(a, received, float64(before.Received), float64(now.Received))
			l.count(a, sent, float64(before.Sent), float64(now.Sent))
		}
	}
	maps.DeleteFunc(l.ports, func(port int, _ api.Traffic) bool { return owners[port] == nil })
	maps.Copy(l.ports, ports)
}

// increases drops those that follow a measurement that failed, because their span is not known.
func (l *ledger) increases(last figures) figures {
	if l.unbroken < 2 {
		return last.since(unknown)
	}
	return last
}

func (l *ledger) rates(last figures) figures { return l.increases(last).per(l.span) }

func resources(f figures) api.Resources {
	return api.Resources{CPU: known(f[cpu]), Memory: known(f[memory]), Disk: known(f[disk])}
}

func (l *ledger) reading() Reading {
	out := Reading{Used: resources(l.last.rates(wholeMachine)), CPUSeconds: l.machine.hostCPU, StallSeconds: stallsOf(l.machineTotal),
		Instances: map[string]Instance{}, Services: map[Service]Totals{}}
	if l.machine.cores.Group != "" {
		out.Limit.CPU = known(l.machine.cores.Amount)
	}
	if l.machine.memory.Group != "" {
		out.Limit.Memory = known(l.machine.memory.Amount)
	}
	for _, who := range l.others.sorted() {
		out.Others = append(out.Others, consumerOf(who, l.others[who], l.span))
	}
	for key, in := range l.instances {
		i := Instance{Used: resources(l.rates(in.last))}
		if in.restarts >= 0 {
			i.Restarts = new(in.restarts)
		}
		if r := l.rates(in.account.last); !math.IsNaN(r[connections]) {
			i.Traffic = &api.TrafficRate{Connections: r[connections], Received: r[received], Sent: r[sent]}
		}
		out.Instances[key] = i
	}
	for name, a := range l.services {
		t := Totals{Memory: known(a.last[memory]), Restarts: a.restarts}
		if l.unbroken > 0 {
			t.CPUSeconds = known(a.total[cpu])
		}
		if !math.IsNaN(a.last[connections]) {
			t.Connections, t.Received, t.Sent = known(a.total[connections]), known(a.total[received]), known(a.total[sent])
		}
		out.Services[name] = t
	}
	return out
}
