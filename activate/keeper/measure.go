package keeper

import (
	"context"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/address"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Measurement is what all processes of a start use.
type Measurement struct {
	ID      string        `json:"id"`
	CPU     time.Duration `json:"cpu_ns"`            // since it began
	Memory  int64         `json:"memory,omitempty"`  // anonymous and shared, in bytes; 0: not known
	Swapped int64         `json:"swapped,omitempty"` // besides Memory
	IO      int64         `json:"io,omitempty"`      // bytes read from and written to disks
	Waits   confine.Waits `json:"waits,omitzero"`
	System  string        `json:"system,omitempty"`
	Service string        `json:"service,omitempty"`
}

// Measure returns what the starts use, and the traffic of the addresses that count it. A start that has ended in a
// control group is reported once more, to one caller.
func (c *Client) Measure(ctx context.Context) ([]Measurement, []address.PortTraffic, error) {
	r, err := c.call(ctx, request{Op: opMeasure})
	return r.Measured, r.Traffic, err
}

const (
	maxEnded = 1024 // last measurements that are kept while no agent asks
	// rescanAfter is how long a process is remembered as foreign. A service may have got its pid between two measurements.
	rescanAfter = 10 * time.Minute
)

// meter is what the keeper remembers between measurements.
type meter struct {
	endedMu sync.Mutex
	ended   []Measurement

	mu      sync.Mutex      // guards what follows
	foreign map[string]bool // pids that do not descend from the keeper
	scanned time.Time       // when all processes were read last
}

// keepLast takes the last measurement of a start, so that one which lives between two measurements counts too.
func (m *meter) keepLast(in *instance) {
	cpu, ok := in.group.CPUTime()
	m.endedMu.Lock()
	defer m.endedMu.Unlock()
	if ok && len(m.ended) < maxEnded {
		m.ended = append(m.ended, Measurement{ID: in.spec.ID, CPU: cpu, Waits: in.group.Waits(), System: in.spec.System, Service: in.spec.Service})
	}
}

func (m *meter) takeEnded() (ended []Measurement) {
	m.endedMu.Lock()
	defer m.endedMu.Unlock()
	ended, m.ended = m.ended, nil
	return ended
}

func (s *server) answerMeasure(c *net.UnixConn) error {
	for part := range slices.Chunk(s.k.measure(), listChunk) {
		if err := send(c, reply{Measured: part, More: true}); err != nil {
			return err
		}
	}
	traffic := s.k.addresses.Traffic()
	for ; len(traffic) > listChunk; traffic = traffic[listChunk:] {
		if err := send(c, reply{Traffic: traffic[:listChunk], More: true}); err != nil {
			return err
		}
	}
	return send(c, reply{Traffic: traffic})
}

func (k *keeper) measure() []Measurement {
	live := k.live()
	all := make([]Measurement, 0, len(live))
	swaps := k.budget.survey().machine.Services.Swapped > 0
	families := sync.OnceValue(func() map[string][]proc { return familiesOf(k.meter.descendants(), live, k.home.mark) })
	for _, in := range live {
		if in.group.HoldsFamily() {
			if cpu, ok := in.group.CPUTime(); ok {
				m := in.measure(cpu, in.group.PIDs)
				if swaps {
					m.Swapped = in.group.Swapped()
				}
				all = append(all, m)
			}
		} else if members := families()[in.spec.ID]; len(members) > 0 {
			var cpu time.Duration
			for _, p := range members {
				cpu += p.cpu
			}
			all = append(all, in.measure(cpu, func() []int { return pidsOf(members) }))
		}
	}
	return append(all, k.meter.takeEnded()...)
}

// live returns the starts that may have processes.
func (k *keeper) live() (live []*instance) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, in := range k.instances {
		if in.group != nil && in.status().State != Exited {
			live = append(live, in)
		}
	}
	return live
}

// measure adds the rest to a start's processor time. Reading its processes is most of the cost, so that is left out
// if a control group says that none of them has run.
func (in *instance) measure(cpu time.Duration, pids func() []int) Measurement {
	memory, counted := in.group.Memory()
	last := in.last.Load()
	if last == nil || last.CPU != cpu || !in.group.HoldsFamily() {
		last = &Measurement{ID: in.spec.ID, CPU: cpu, Waits: in.group.Waits(), System: in.spec.System, Service: in.spec.Service}
		members := pids()
		for _, pid := range members {
			last.IO += procfile.DiskBytes(procPath(pid, ""))
		}
		if !counted {
			last.Memory = resident(members)
		}
		in.last.Store(last)
	}
	m := *last
	if counted {
		m.Memory = memory
	}
	return m
}

// resident estimates the memory of processes. They are taken to have all shared memory in common, and no other.
func resident(pids []int) int64 {
	var buf [4096]byte
	var own, shared int64
	for _, pid := range pids {
		status := procfile.Read(buf[:], procPath(pid, "status"))
		anon, _ := procfile.Figure(status, "RssAnon:")
		shmem, _ := procfile.Figure(status, "RssShmem:")
		own, shared = own+anon, max(shared, shmem)
	}
	return (own + shared) << 10
}

// descendants returns the processes below the keeper. Zombies count: their parents have not inherited their times yet.
func (m *meter) descendants() map[int]proc {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.scanned) > rescanAfter {
		m.foreign, m.scanned = nil, time.Now()
	}
	foreign := make(map[string]bool, len(m.foreign))
	all := processesBut(func(pid string) bool {
		foreign[pid] = m.foreign[pid]
		return m.foreign[pid]
	})
	below, self := map[int]proc{}, os.Getpid()
	for pid, p := range all {
		if descends(all, p, self) {
			below[pid] = p
		} else if p.parent <= 2 || foreign[strconv.Itoa(p.parent)] { // else an ancestor may just have ended
			foreign[strconv.Itoa(pid)] = true
		}
	}
	m.foreign = foreign
	return below
}

// familiesOf sorts processes by the id of their start, as kin does for one start.
func familiesOf(all map[int]proc, starts []*instance, mark string) map[string][]proc {
	byMain, families := map[int]string{}, map[string][]proc{}
	for _, in := range starts {
		byMain[in.pid] = in.spec.ID
	}
	for _, p := range all {
		for up, ok := p, true; ok; up, ok = all[up.parent] { // it ends at the keeper
			id, found := byMain[up.session]
			if !found {
				id, found = marked(up.pid, mark)
			}
			if found {
				families[id] = append(families[id], p)
				break
			}
		}
	}
	return families
}
