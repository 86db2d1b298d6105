package usage

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// saturatedCPUShare is the CPU utilisation at which a machine counts as having no idle processor.
const saturatedCPUShare = 0.9

type programStallSeconds struct {
	throttled     float64 // total time for which programs were throttled by their own CPU quotas
	atMemoryLimit float64 // total memory stall of the programs at their own memory limit
	forMemory     float64 // longest memory stall of a program below its memory limit
	forCPU        float64 // longest CPU stall of a program that was not throttled
}

func (w *programStallSeconds) add(before, now Start) {
	w.throttled += max(0, now.Throttled-before.Throttled).Seconds()
	if now.Throttled == before.Throttled {
		w.forCPU = max(w.forCPU, (now.CPUStall - before.CPUStall).Seconds())
	}
	stall := max(0, now.MemoryStall-before.MemoryStall).Seconds()
	if before.AtMemoryLimit || now.AtMemoryLimit {
		w.atMemoryLimit += stall
	} else {
		w.forMemory = max(w.forMemory, stall)
	}
}

// usageSince returns the machine's usage and stalls since before. The kernel counts a service that waits at its own limit as a stall of the machine, so
// that time is subtracted.
func (m machineCounters) usageSince(before machineCounters, span time.Duration, w programStallSeconds) measureValues {
	sameSources := m.cores.Group == before.cores.Group && m.memory.Group == before.memory.Group
	if !sameSources {
		return m.totals.increaseSince(unknownValues)
	}
	f := m.totals.increaseSince(before.totals)
	busy := f[cpuSeconds]/m.cores.Amount + f.orZero(cpuSteal)
	if busy < saturatedCPUShare*span.Seconds() {
		// While a processor is idle, programs wait only because of a CPU quota, which may also belong to a foreign program.
		f[cpuStall] = min(f[cpuStall]-w.throttled, busy)
	}
	f[memoryStall] -= w.atMemoryLimit
	f[diskStall] -= w.atMemoryLimit // a service at its memory limit also waits for the disk, to re-read evicted pages
	if m.cores.Group != "" {
		f[cpuStall] = max(f.orZero(cpuStall), m.throttledSince(before, span), w.forCPU) // on a busy host, the agent's control group may not even get its CPU quota
	}
	if m.memory.Group != "" && !f.has(memoryStall) { // cgroup v1 has no stall counters
		f[memoryStall] = w.forMemory
	}
	for _, stall := range stallMeasures {
		f[stall] = min(max(0, f[stall]), span.Seconds())
	}
	return f
}

// throttledSince returns the seconds for which the agent's control group was throttled. The kernel sums this over all processors, so it is capped by
// the share of throttled periods.
func (m machineCounters) throttledSince(before machineCounters, span time.Duration) float64 {
	exhausted := float64(m.throttling.Exhausted-before.throttling.Exhausted) / float64(max(1, m.throttling.Periods-before.throttling.Periods))
	return min((m.throttling.Time - before.throttling.Time).Seconds(), exhausted*span.Seconds())
}

func (s usageSample) stalls() health.Stalls {
	f := s.rates(wholeMachine)
	return health.Stalls{Span: s.span, CPU: f.orZero(cpuStall), Memory: f.orZero(memoryStall), Disk: f.orZero(diskStall), Steal: f.orZero(cpuSteal)}
}

func toAPIStalls(f measureValues) api.Stalls {
	return api.Stalls{CPU: roundedOrNil(f[cpuStall]), Memory: roundedOrNil(f[memoryStall]), Disk: roundedOrNil(f[diskStall]), Steal: roundedOrNil(f[cpuSteal])}
}
