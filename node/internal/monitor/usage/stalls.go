package usage

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// saturated is the share of its processors from which a machine has none to spare.
const saturated = 0.9

// waits are those of a node's starts between two measurements, in seconds.
type waits struct {
	throttled     float64 // by their own quotas
	atMemoryLimit float64 // at their own limits
	forMemory     float64 // the longest of those below their limits
	forCPU        float64 // likewise
}

func (w *waits) add(before, now Start) {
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

// since returns what a machine has used and waited for. The kernel counts a service that waits at its own limit as a stall of
// the machine, so that is taken out.
func (m machine) since(before machine, span time.Duration, w waits) figures {
	sameSources := m.cores.Group == before.cores.Group && m.memory.Group == before.memory.Group
	if !sameSources {
		return m.totals.since(unknown)
	}
	f := m.totals.since(before.totals)
	busy := f[cpu]/m.cores.Amount + f.orZero(steal)
	if busy < saturated*span.Seconds() {
		// With a processor idle, nothing waits but for a quota, which may also be a foreign program's.
		f[cpuStall] = min(f[cpuStall]-w.throttled, busy)
	}
	f[memoryStall] -= w.atMemoryLimit
	f[diskStall] -= w.atMemoryLimit // such a service reads its evicted pages again
	if m.cores.Group != "" {
		f[cpuStall] = max(f.orZero(cpuStall), m.throttledSince(before, span), w.forCPU) // on a busy host it does not even get its quota
	}
	if m.memory.Group != "" && !f.has(memoryStall) { // version 1 counts none
		f[memoryStall] = w.forMemory
	}
	for _, stall := range stallMeasures {
		f[stall] = min(max(0, f[stall]), span.Seconds())
	}
	return f
}

// throttledSince returns seconds. The kernel adds up those of all processors, so the exhausted periods bound them.
func (m machine) throttledSince(before machine, span time.Duration) float64 {
	exhausted := float64(m.throttling.Exhausted-before.throttling.Exhausted) / float64(max(1, m.throttling.Periods-before.throttling.Periods))
	return min((m.throttling.Time - before.throttling.Time).Seconds(), exhausted*span.Seconds())
}

func (s sample) stalls() health.Stalls {
	f := s.rates(wholeMachine)
	return health.Stalls{Span: s.span, CPU: f.orZero(cpuStall), Memory: f.orZero(memoryStall), Disk: f.orZero(diskStall), Steal: f.orZero(steal)}
}

func stallsOf(f figures) api.Stalls {
	return api.Stalls{CPU: known(f[cpuStall]), Memory: known(f[memoryStall]), Disk: known(f[diskStall]), Steal: known(f[steal])}
}
