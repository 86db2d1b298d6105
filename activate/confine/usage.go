package confine

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// CPUTime returns the CPU time of all processes that the cgroup has ever had. Cgroup v2 counts this time without any controller.
func (g *Group) CPUTime() (time.Duration, bool) {
	if g.dir == "" {
		return 0, false
	}
	var buf [256]byte
	usec, ok := procfile.Figure(procfile.Read(buf[:], g.dir+"/cpu.stat"), "usage_usec")
	return time.Duration(usec) * time.Microsecond, ok
}

// Memory returns the anonymous and shared memory of the group in bytes, if it has the memory controller. Cached files do not count.
func (g *Group) Memory() (int64, bool) {
	dir, anonymous := g.old["memory"], "rss"
	if slices.Contains(g.holds, "memory") {
		dir, anonymous = g.dir, "anon"
	}
	if dir == "" {
		return 0, false
	}
	var buf [2048]byte
	stat := procfile.Read(buf[:], dir+"/memory.stat")
	own, ok := procfile.Figure(stat, anonymous)
	shared, _ := procfile.Figure(stat, "shmem")
	return own + shared, ok
}

// Swapped returns how many bytes of the group lie in swap.
func (g *Group) Swapped() int64 {
	if m := g.memoryController(); m.dir != "" {
		return m.readUsage().Swapped
	}
	return 0
}
