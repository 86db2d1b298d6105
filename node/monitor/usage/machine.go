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

// Tests run many nodes on one overloaded machine. If sharedMachineEnvVar is set, a node ignores that machine's stalls and other programs. It also
// ignores its enclosing control groups, unless the value is keepCgroupsValue.
const (
	sharedMachineEnvVar = "ISONOMIA_TEST_SHARED_MACHINE"
	keepCgroupsValue    = "own-groups"
)

// machineCounters has the kernel's totals for the machine, or for the agent's enclosing control group if that limits the resource.
type machineCounters struct {
	totals        measureValues
	cores, memory capacity.Limit
	throttling    cgroup.Throttling
	hostCPU       *float64 // CPU seconds of the whole machine, regardless of any control group
	shared        bool
}

// kernelReader reads machineCounters from /proc and the control groups. Values that it cannot read stay unknown.
type kernelReader struct {
	proc                    string
	cpuGroups, memoryGroups capacity.Groups
	shared                  bool
}

func newKernelReader() kernelReader {
	sharing := os.Getenv(sharedMachineEnvVar)
	k := kernelReader{proc: procfs.DefaultMountPoint, shared: sharing != ""}
	if !k.shared || sharing == keepCgroupsValue {
		k.cpuGroups = capacity.Around("cpu")
		k.memoryGroups = capacity.Around("memory")
	}
	return k
}

// read returns the machine's current counters. The caller provides the disk's size and free space.
func (k kernelReader) read(size, free int64) machineCounters {
	m := machineCounters{totals: k.readHostCounters(), cores: k.cpuGroups.Cores(), memory: k.memoryGroups.Memory(), shared: k.shared}
	m.hostCPU = roundedOrNil(m.totals[cpuSeconds])
	if size > 0 {
		m.totals[diskUsedBytes] = float64(size - free)
	}
	if dir := m.cores.Group; dir != "" {
		m.totals[cpuSeconds] = cgroupCPUSeconds(dir)
		m.totals[cpuStall] = cgroupStallSeconds(dir, "cpu", cgroup.Some)
		m.throttling = cgroup.Throttled(dir)
	}
	if dir := m.memory.Group; dir != "" {
		m.totals[memoryBytes] = cgroupMemoryBytes(dir)
		m.totals[memoryStall] = cgroupStallSeconds(dir, "memory", cgroup.Full)
	}
	if dir := cmp.Or(m.memory.Group, m.cores.Group); dir != "" && !k.shared {
		if stall, ok := cgroup.Stall(dir, "io", cgroup.Full); ok {
			m.totals[diskStall] = stall.Seconds()
		}
	}
	return m
}

func (k kernelReader) readHostCounters() measureValues {
	f := unknownValues
	proc, err := procfs.NewFS(k.proc)
	if err != nil {
		return f
	}
	if stat, err := proc.Stat(); err == nil {
		all := stat.CPUTotal
		f[cpuSeconds] = all.User + all.Nice + all.System + all.IRQ + all.SoftIRQ
		f[cpuSteal] = all.Steal / float64(max(1, len(stat.CPU)))
	}
	if info, err := proc.Meminfo(); err == nil && info.MemTotalBytes != nil && info.MemAvailableBytes != nil {
		f[memoryBytes] = float64(*info.MemTotalBytes) - float64(*info.MemAvailableBytes)
	}
	if k.shared {
		f[cpuSteal] = nan
		return f
	}
	for m, resource := range map[measure]string{cpuStall: "cpu", memoryStall: "memory", diskStall: "io"} {
		stalls, _ := proc.PSIStatsForResource(resource) // not every kernel has pressure stall information
		line := stalls.Full
		if m == cpuStall {
			line = stalls.Some
		}
		if line != nil {
			f[m] = (time.Duration(line.Total) * time.Microsecond).Seconds()
		}
	}
	f[diskIOBytes] = sumNamedValues(k.proc+"/vmstat", "pgpgin", "pgpgout") * 1024
	return f
}

// sumNamedValues sums the named values in a file such as /proc/vmstat. It returns NaN if the file has none of them.
func sumNamedValues(path string, names ...string) float64 {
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

// cgroupCPUSeconds returns a control group's CPU time. It is NaN under cgroup v1 if cpuacct is mounted separately from cpu.
func cgroupCPUSeconds(dir string) float64 {
	if nsec, ok := procfile.Number(dir + "/cpuacct.usage"); ok {
		return time.Duration(nsec).Seconds()
	}
	return sumNamedValues(dir+"/cpu.stat", "usage_usec") / 1e6
}

// cgroupMemoryBytes returns a control group's memory use. Like the machine's figure, it excludes the page cache.
func cgroupMemoryBytes(dir string) float64 {
	if _, inVersion2 := procfile.Number(dir + "/memory.current"); inVersion2 {
		return sumNamedValues(dir+"/memory.stat", "anon", "shmem", "sock", "kernel_stack", "pagetables", "slab_unreclaimable")
	}
	return sumNamedValues(dir+"/memory.stat", "total_rss", "total_shmem")
}

func cgroupStallSeconds(dir, resource string, extent cgroup.Extent) float64 {
	if stall, ok := cgroup.Stall(dir, resource, extent); ok {
		return stall.Seconds()
	}
	return nan
}
