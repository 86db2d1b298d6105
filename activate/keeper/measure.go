package keeper

import (
	"context"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Measurement is the resource usage of all processes of one program run (a start).
type Measurement struct {
	ID      string        `json:"id"`
	CPU     time.Duration `json:"cpu_ns"`            // the total CPU time since the program was started
	Memory  int64         `json:"memory,omitempty"`  // anonymous and shared memory in bytes, or 0 if unknown
	Swapped int64         `json:"swapped,omitempty"` // bytes in swap, not included in Memory
	IO      int64         `json:"io,omitempty"`      // bytes read from and written to disks
	Waits   confine.Waits `json:"waits,omitzero"`
	System  string        `json:"system,omitempty"`
	Service string        `json:"service,omitempty"`
}

// Measure returns the resource use of all program runs, and the traffic of the addresses that count it. A run that has exited is reported one last
// time, to one caller, if it had a cgroup.
func (c *Client) Measure(ctx context.Context) ([]Measurement, []address.PortTraffic, error) {
	r, err := c.call(ctx, request{Op: opMeasure})
	return r.Measured, r.Traffic, err
}

const (
	maxFinalMeasurements = 1024 // how many final measurements of exited programs are kept until an agent fetches them
	// nonServicePIDCacheTTL is how long a pid is remembered as not belonging to a service. A service may reuse it between two measurements.
	nonServicePIDCacheTTL = 10 * time.Minute
)

type usageMeter struct {
	endedMu sync.Mutex
	ended   []Measurement

	mu      sync.Mutex      // guards what follows
	foreign map[string]bool // pids that do not descend from the keeper
	scanned time.Time       // when all processes were last read from /proc
}

// recordFinalMeasurement measures an instance as it exits, so that one which starts and ends between two measurements is counted too.
func (m *usageMeter) recordFinalMeasurement(in *instance) {
	cpu, ok := in.group.CPUTime()
	m.endedMu.Lock()
	defer m.endedMu.Unlock()
	if ok && len(m.ended) < maxFinalMeasurements {
		m.ended = append(m.ended, Measurement{ID: in.spec.ID, CPU: cpu, Waits: in.group.Waits(), System: in.spec.System, Service: in.spec.Service})
	}
}

func (m *usageMeter) takeFinalMeasurements() (ended []Measurement) {
	m.endedMu.Lock()
	defer m.endedMu.Unlock()
	ended, m.ended = m.ended, nil
	return ended
}

func (s *server) handleMeasureRequest(c *net.UnixConn) error {
	for part := range slices.Chunk(s.k.measureInstances(), listChunk) {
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

func (k *keeper) measureInstances() []Measurement {
	live := k.liveInstances()
	all := make([]Measurement, 0, len(live))
	swaps := k.budget.lastMeasurement().machine.Services.Swapped > 0
	families := sync.OnceValue(func() map[string][]proc { return groupProcessesByStart(k.meter.keeperDescendants(), live, k.home.mark) })
	for _, in := range live {
		if in.group.HoldsFamily() {
			if cpu, ok := in.group.CPUTime(); ok {
				m := in.measureUsage(cpu, in.group.PIDs)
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
			all = append(all, in.measureUsage(cpu, func() []int { return pidsOf(members) }))
		}
	}
	return append(all, k.meter.takeFinalMeasurements()...)
}

func (k *keeper) liveInstances() (live []*instance) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, in := range k.instances {
		if in.group != nil && in.status().State != Exited {
			live = append(live, in)
		}
	}
	return live
}

// measureUsage completes a measurement whose CPU time is known. It skips the costly reading of /proc if the cgroup shows that no process has run.
func (in *instance) measureUsage(cpu time.Duration, pids func() []int) Measurement {
	memory, counted := in.group.Memory()
	last := in.last.Load()
	if last == nil || last.CPU != cpu || !in.group.HoldsFamily() {
		last = &Measurement{ID: in.spec.ID, CPU: cpu, Waits: in.group.Waits(), System: in.spec.System, Service: in.spec.Service}
		members := pids()
		for _, pid := range members {
			last.IO += procfile.DiskBytes(procPath(pid, ""))
		}
		if !counted {
			last.Memory = estimateResidentMemory(members)
		}
		in.last.Store(last)
	}
	m := *last
	if counted {
		m.Memory = memory
	}
	return m
}

// estimateResidentMemory estimates the total memory of processes, assuming that they all map the same shared memory, and share nothing else.
func estimateResidentMemory(pids []int) int64 {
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

// keeperDescendants returns the keeper's descendant processes. It includes zombies, because their CPU time is not yet added to their parents'.
func (m *usageMeter) keeperDescendants() map[int]proc {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.scanned) > nonServicePIDCacheTTL {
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
		} else if p.parent <= 2 || foreign[strconv.Itoa(p.parent)] { // cache only a certain answer: any other process may seem foreign just because one of its ancestors has exited
			foreign[strconv.Itoa(pid)] = true
		}
	}
	m.foreign = foreign
	return below
}

// groupProcessesByStart groups processes by the id of the program run (start) to which they belong, as kin does for a single run.
func groupProcessesByStart(all map[int]proc, starts []*instance, mark string) map[string][]proc {
	byMain, families := map[int]string{}, map[string][]proc{}
	for _, in := range starts {
		byMain[in.pid] = in.spec.ID
	}
	for _, p := range all {
		for up, ok := p, true; ok; up, ok = all[up.parent] { // the chain of parents ends at the keeper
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
