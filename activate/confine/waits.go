package confine

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
)

// Waits holds a cgroup's throttling and stall times, which show whether its own limits or a starved machine slow it down.
type Waits struct {
	Throttled     time.Duration `json:"throttled_ns,omitempty"`    // the time for which the cgroup was throttled by its own CPU quota
	MemoryStall   time.Duration `json:"memory_stall_ns,omitempty"` // the time in which some of the cgroup's processes waited for memory
	CPUStall      time.Duration `json:"cpu_stall_ns,omitempty"`    // the time in which some of the cgroup's processes waited for a CPU
	AtMemoryLimit bool          `json:"at_memory_limit,omitempty"` // whether the cgroup's memory use, including the page cache, is near its own limit
}

// Waits returns the totals since the group was made. What the kernel does not count is 0.
func (g *Group) Waits() (w Waits) {
	if g.limits.CPU > 0 && g.has("cpu") {
		w.Throttled = cgroup.Throttled(cmp.Or(g.old["cpu"], g.dir)).Time
	}
	if g.HoldsFamily() {
		w.MemoryStall, _ = cgroup.Stall(g.dir, "memory", cgroup.Some)
		w.CPUStall, _ = cgroup.Stall(g.dir, "cpu", cgroup.Some)
	}
	w.AtMemoryLimit = w.MemoryStall > 0 && g.isAtMemoryLimit()
	return w
}
