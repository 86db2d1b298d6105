package confine

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
)

// Waits tell a group that is held back by its own limits from one on a starved machine.
type Waits struct {
	Throttled     time.Duration `json:"throttled_ns,omitempty"`    // by its own quota
	MemoryStall   time.Duration `json:"memory_stall_ns,omitempty"` // of some of its tasks
	CPUStall      time.Duration `json:"cpu_stall_ns,omitempty"`    // likewise
	AtMemoryLimit bool          `json:"at_memory_limit,omitempty"` // its own, with cached files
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
