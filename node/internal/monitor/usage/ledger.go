package usage

import (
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

// Start is one run of a program: of an instance, a replica, a one-off, a build, a verification or a drill. Its counters only rise.
type Start struct {
	ID, Instance string
	CPU          time.Duration
	Memory       int64 // 0: not known
	IO           int64 // bytes read from and written to disks

	// These say whose it is, if State has no such Instance.
	Work            health.Work // "": a service's
	System, Service string

	Throttled     time.Duration // by its own quota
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

	CPUSeconds *float64           `json:"-"` // of the machine, since its boot
	Services   map[Service]Totals `json:"-"`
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

	machine, machineBefore figures
	services               map[Service]*account
	instances              map[string]*instance
	starts                 map[string]lastCPU
	ports                  map[int]api.Traffic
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

type lastCPU struct {
	seen time.Time
	cpu  time.Duration
}

// forgetStart is how long a start is remembered that the keeper has not mentioned. If it came back as a new one, all its time would count again.
const forgetStart = time.Minute

func newLedger(node string, now time.Time) *ledger {
	return &ledger{node: node, began: now, at: now, machine: unknown, services: map[Service]*account{}, instances: map[string]*instance{},
		starts: map[string]lastCPU{}, ports: map[int]api.Traffic{}}
}

func (l *ledger) add(s *state.State, c Counters, machine figures, now time.Time) {
	l.at, l.span, l.machine, l.machineBefore = now, now.Sub(l.at), machine, l.machine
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
	if c.Measured {
		l.addStarts(c.Starts)
		l.addTraffic(c.Traffic, owners)
		l.based, l.unbroken = true, l.unbroken+1
	} else {
		l.unbroken = 0
	}
	maps.DeleteFunc(l.instances, func(_ string, in *instance) bool { return !in.seen.Equal(now) })
	maps.DeleteFunc(l.services, func(_ Service, a *account) bool { return !a.seen.Equal(now) })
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
func (l *ledger) count(a *account, m measure, before, now float64) float64 {
	more := max(0, now-before) // it falls if an orphan ends outside a control group, or a new keeper resumes from saved counts
	if !l.based {
		more = 0
	}
	a.total.add(m, more)
	a.last.add(m, more)
	return more
}

func (l *ledger) addStarts(starts []Start) {
	for _, st := range starts {
		if in := l.instances[st.Instance]; in != nil {
			in.last.add(cpu, l.count(in.account, cpu, l.starts[st.ID].cpu.Seconds(), st.CPU.Seconds()))
			if st.Memory > 0 {
				in.last.add(memory, float64(st.Memory))
				in.account.last.add(memory, float64(st.Memory))
			}
		}
		l.starts[st.ID] = lastCPU{l.at, st.CPU}
	}
	maps.DeleteFunc(l.starts, func(_ string, st lastCPU) bool { return l.at.Sub(st.seen) > forgetStart })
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

// rates turns the increases of the last measurement into rates. After a measurement that failed, their span is not known.
func (l *ledger) rates(last figures) figures {
	if l.unbroken < 2 {
		return last.since(unknown, l.span)
	}
	return last.since(figures{}, l.span)
}

func (l *ledger) machineRates() figures { return l.machine.since(l.machineBefore, l.span) }

func resources(f figures) api.Resources {
	return api.Resources{CPU: known(f[cpu]), Memory: known(f[memory]), Disk: known(f[disk])}
}

func (l *ledger) reading() Reading {
	out := Reading{Used: resources(l.machineRates()), CPUSeconds: known(l.machine[cpu]), Instances: map[string]Instance{}, Services: map[Service]Totals{}}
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
