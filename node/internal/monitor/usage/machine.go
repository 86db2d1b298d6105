package usage

import (
	"cmp"
	"os"
	"time"

	"github.com/prometheus/procfs"

	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Tests run many nodes on one overloaded machine. With sharedVariable set, a node ignores the stalls and the other programs of
// that machine. It ignores its control groups too, unless the value is ownGroups.
const (
	sharedVariable = "ISONOMIA_TEST_SHARED_MACHINE"
	ownGroups      = "own-groups"
)

// machine has the kernel's totals. For a resource that a control group around the agent limits, they are that group's.
type machine struct {
	totals        figures
	cores, memory capacity.Limit
	throttling    cgroup.Throttling
	hostCPU       *float64 // seconds, whatever the limits
	shared        bool
}

// kernel reads a machine. What it cannot read stays unknown.
type kernel struct {
	proc                    string
	cpuGroups, memoryGroups capacity.Groups
	shared                  bool
}

func newKernel() kernel {
	sharing := os.Getenv(sharedVariable)
	k := kernel{proc: procfs.DefaultMountPoint, shared: sharing != ""}
	if !k.shared || sharing == ownGroups {
		k.cpuGroups = capacity.Around("cpu")
		k.memoryGroups = capacity.Around("memory")
	}
	return k
}

// read takes the space of the disk as given.
func (k kernel) read(size, free int64) machine {
	m := machine{totals: k.readHost(), cores: k.cpuGroups.Cores(), memory: k.memoryGroups.Memory(), shared: k.shared}
	m.hostCPU = known(m.totals[cpu])
	if size > 0 {
		m.totals[disk] = float64(size - free)
	}
	if dir := m.cores.Group; dir != "" {
		m.totals[cpu] = groupCPU(dir)
		m.totals[cpuStall] = groupStall(dir, "cpu", cgroup.Some)
		m.throttling = cgroup.Throttled(dir)
	}
	if dir := m.memory.Group; dir != "" {
		m.totals[memory] = groupMemory(dir)
		m.totals[memoryStall] = groupStall(dir, "memory", cgroup.Full)
	}
	if dir := cmp.Or(m.memory.Group, m.cores.Group); dir != "" && !k.shared {
		if stall, ok := cgroup.Stall(dir, "io", cgroup.Full); ok {
			m.totals[diskStall] = stall.Seconds()
		}
	}
	return m
}

func (k kernel) readHost() figures {
	f := unknown
	proc, err := procfs.NewFS(k.proc)
	if err != nil {
		return f
	}
	if stat, err := proc.Stat(); err == nil {
		all := stat.CPUTotal
		f[cpu] = all.User + all.Nice + all.System + all.IRQ + all.SoftIRQ
		f[steal] = all.Steal / float64(max(1, len(stat.CPU)))
	}
	if info, err := proc.Meminfo(); err == nil && info.MemTotalBytes != nil && info.MemAvailableBytes != nil {
		f[memory] = float64(*info.MemTotalBytes) - float64(*info.MemAvailableBytes)
	}
	if k.shared {
		f[steal] = nan
		return f
	}
	for m, resource := range map[measure]string{cpuStall: "cpu", memoryStall: "memory", diskStall: "io"} {
		stalls, _ := proc.PSIStatsForResource(resource) // not every kernel counts them
		line := stalls.Full
		if m == cpuStall {
			line = stalls.Some
		}
		if line != nil {
			f[m] = (time.Duration(line.Total) * time.Microsecond).Seconds()
		}
	}
	f[diskIO] = sumOf(k.proc+"/vmstat", "pgpgin", "pgpgout") * 1024
	return f
}

// sumOf adds up those of the named lines that a file has; NaN if it has none.
func sumOf(path string, names ...string) float64 {
	var buf [4096]byte
	text := procfile.Read(buf[:], path)
	var sum int64
	var found bool
	for _, name := range names {
		n, ok := procfile.Figure(text, name)
		sum += n
		found = found || ok
	}
	if !found {
		return nan
	}
	return float64(sum)
}

// groupCPU returns NaN in version 1, if cpuacct is mounted apart from cpu.
func groupCPU(dir string) float64 {
	if nsec, ok := procfile.Number(dir + "/cpuacct.usage"); ok {
		return time.Duration(nsec).Seconds()
	}
	return sumOf(dir+"/cpu.stat", "usage_usec") / 1e6
}

// groupMemory leaves out cached files, as the machine's figure does.
func groupMemory(dir string) float64 {
	if _, inVersion2 := procfile.Number(dir + "/memory.current"); inVersion2 {
		return sumOf(dir+"/memory.stat", "anon", "shmem", "sock", "kernel_stack", "pagetables", "slab_unreclaimable")
	}
	return sumOf(dir+"/memory.stat", "total_rss", "total_shmem")
}

func groupStall(dir, resource string, extent cgroup.Extent) float64 {
	if stall, ok := cgroup.Stall(dir, resource, extent); ok {
		return stall.Seconds()
	}
	return nan
}
