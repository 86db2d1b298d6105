// Package shortage decides how a node's memory is shared, and what is killed when it runs out. It does no I/O. docs/internals/CONTAINERS.md has the
// rules. All amounts are bytes.
package shortage

import "time"

const (
	minReserve = 64 << 20
	maxReserve = 256 << 20
	// maxReclaimableMemoryDeduction caps how much memory that may be freed under pressure, such as ZFS's cache, lowers the services' limit.
	maxReclaimableMemoryDeduction = 512 << 20
)

// Use is an amount of memory that the kernel cannot simply drop, so it excludes the page cache.
type Use struct{ Resident, Swapped int64 }

// Total returns the sum of resident and swapped memory.
func (u Use) Total() int64 { return u.Resident + u.Swapped }

// Machine is the memory of a node at one moment.
type Machine struct {
	Size, Swap            int64
	All, Services, Chores Use
	Kernel                int64 // the part of the used memory (All) that belongs to no process
	// Unswappable is how much memory the services may come to use that their common limit (Ceiling) could not force into swap.
	Unswappable int64
	Ceiling     int64 // the current memory limit of all services and background tasks
	// Inherited is the services' memory use when this process took them over in an upgrade. That amount still fits after they have restarted.
	Inherited int64
}

// Reserve is the memory kept free above the services' common limit, for the cached binary and the allocations of Isonomia's own processes.
func (m Machine) Reserve() int64 { return min(max(m.Size/16, minReserve), maxReserve, m.Size/8) }

// Outside returns the memory used by neither services nor background tasks: by the kernel, the agent and other programs.
func (m Machine) Outside() Use {
	return Use{max(m.All.Resident-m.Services.Resident-m.Chores.Resident, 0), max(m.All.Swapped-m.Services.Swapped-m.Chores.Swapped, 0)}
}

// OtherPrograms returns the memory of programs other than services. It excludes the kernel, whose use varies by tens of megabytes.
func (m Machine) OtherPrograms() int64 { return max(m.Outside().Total()-m.Kernel, 0) }

// NextCeiling returns the memory limit for all services and background tasks. It never drops to the services' current use, and their growth never
// raises it.
func (m Machine) NextCeiling() int64 {
	outside := m.Outside().Resident
	yielding := min(m.Kernel, outside)
	if m.Swap > 0 {
		yielding = outside
	}
	wanted := m.Size - m.Reserve() - (outside - yielding) - min(yielding, m.Size/3, maxReclaimableMemoryDeduction)
	if m.Swap > 0 {
		wanted = max(wanted, min(m.Unswappable+m.Reserve(), m.Size))
	}
	inUse := m.Services.Resident + m.Reserve()/2
	return max(wanted, min(m.Ceiling, inUse), m.Inherited+m.Reserve())
}

// ChoreLimit returns the memory limit of background tasks: what the services leave below the ceiling, or somewhat more if idle memory can be swapped.
func (m Machine) ChoreLimit() int64 {
	least := m.Reserve() / 2
	if m.canSwap() {
		least = m.Size / 4
	}
	return max(m.Ceiling-m.Services.Resident-m.Reserve()/2, least)
}

func (m Machine) freeSwap() int64 { return max(m.Swap-m.All.Swapped, 0) }
func (m Machine) canSwap() bool   { return m.freeSwap() > m.Reserve() }

// memoryLeftForPageCache is what is left for the services' cached files.
func (m Machine) memoryLeftForPageCache() int64 {
	return min(m.Ceiling-m.Services.Resident, m.Size-m.All.Resident-m.Reserve()/2)
}

// UntilKill returns how much more memory the services can use before the OOM killer runs.
func (m Machine) UntilKill() int64 { return max(m.memoryLeftForPageCache(), 0) + m.freeSwap() }

// IsShort reports whether too little memory would remain to cache the services' programs if none of their memory were swapped out.
func (m Machine) IsShort() bool {
	return m.memoryLeftForPageCache()-m.Services.Swapped < m.Reserve()*3/4
}

// ChoresAreShort reports whether background tasks have reached their memory limit, and cannot swap.
func (m Machine) ChoresAreShort() bool {
	return !m.canSwap() && m.Chores.Resident > 0 && m.ChoreLimit()-m.Chores.Resident < m.Reserve()
}

// OwnProtection returns how much memory the kernel must not reclaim from the agent and the keeper (process supervisor), which share a binary.
func (m Machine) OwnProtection(agent, keeper Use) (ofAgent, ofKeeper int64) {
	return min(agent.Total()+m.Reserve()*3/4, m.Size/4), min(keeper.Total()+m.Reserve()/4, m.Size/4)
}

// Waits holds the memory stall time and the major page faults of a group of processes.
type Waits struct {
	Stalled     time.Duration
	MajorFaults int64
}

// assumedMajorFaultTime is the assumed time to read a page from a slow disk.
const assumedMajorFaultTime = 10 * time.Millisecond

// Since returns how long the processes have waited for memory since before. The kernel counts only a part of the time in which programs read their
// evicted pages again. So major faults count too, unless they may come from a fast swap.
func (w Waits) Since(before Waits, m Machine) time.Duration {
	stalled := w.Stalled - before.Stalled
	if m.canSwap() {
		return stalled
	}
	return max(stalled, time.Duration(w.MajorFaults-before.MajorFaults)*assumedMajorFaultTime)
}

// Stall is the accumulated time in which processes have waited for memory. Periods without waiting reduce it.
type Stall time.Duration

// memoryStallThresholds returns the fraction of time spent waiting that counts as a stall, and when a stall is lasting. Swapping often ends soon.
func (m Machine) memoryStallThresholds() (share float64, lasting Stall) {
	if m.canSwap() {
		return 0.5, Stall(30 * time.Second)
	}
	return 0.25, Stall(5 * time.Second)
}

// After returns the stall after a further span in which processes waited for the given time. One span alone never makes a stall lasting, because the
// machine may have been paused.
func (s Stall) After(m Machine, span, waited time.Duration) Stall {
	share, lasting := m.memoryStallThresholds()
	if waited.Seconds() < share*span.Seconds() {
		return max(s-Stall(span), 0)
	}
	return min(s+min(Stall(span), lasting/2), lasting)
}

// IsLasting reports whether the stall has lasted so long that something must be killed.
func (s Stall) IsLasting(m Machine) bool {
	_, lasting := m.memoryStallThresholds()
	return s >= lasting
}

// Baseline is the memory use of services and other programs shortly before the machine ran short.
type Baseline struct{ services, outside int64 }

const memoryBaselineLag = 10 * time.Second

// After returns the updated memory baseline after the given time has passed.
func (b Baseline) After(m Machine, span time.Duration) Baseline {
	now := Baseline{m.Services.Total(), m.OtherPrograms()}
	if b == (Baseline{}) {
		return now
	}
	if m.IsShort() {
		return b
	}
	weight := min(span.Seconds()/memoryBaselineLag.Seconds(), 1)
	follow := func(from, to int64) int64 { return from + int64(weight*float64(to-from)) }
	return Baseline{follow(b.services, now.services), follow(b.outside, now.outside)}
}

// BlamesOutside reports whether the machine is short because other programs have grown more than the services.
func (b Baseline) BlamesOutside(m Machine) bool {
	return m.IsShort() && m.OtherPrograms()-b.outside > max(m.Services.Total()-b.services, m.Reserve()/4)
}
