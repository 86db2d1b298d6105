package confine

import (
	"cmp"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/shortage"
	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Budget measures a node's memory, and applies the limits that package shortage computes. Only one goroutine may call its setters.
//
// The ceiling is the memory limit of the keeper's root cgroup. In cgroup v2 the keeper and the proxy are below that too, with protection, so no
// running service has to move for an upgrade or a downgrade.
type Budget struct {
	tree             *Tree
	services, chores memoryCgroup
	machine          capacity.Groups
	found            map[string]int64 // the memory protections before Protect changed them, by file path
}

// OpenBudget enables memory accounting for all later starts, and returns the Budget. It returns nil without root or the memory controller.
func (t *Tree) OpenBudget() *Budget {
	services := memoryCgroupOf(t.Root, t.holds, t.old)
	if services.dir == "" || os.Geteuid() != 0 {
		return nil
	}
	t.budgeted = true
	b := &Budget{tree: t, services: services, chores: memoryCgroup{services.dir + taskCgroupsSuffix, services.version1}, found: map[string]int64{}}
	for dir := filepath.Dir(services.dir); isCgroupDir(dir); dir = filepath.Dir(dir) {
		b.machine = append(b.machine, dir)
	}
	b.makeChoreCgroups()
	return b
}

// makeChoreCgroups creates the cgroups for background tasks. Until that has succeeded, the tasks stay in the agent's cgroup.
func (b *Budget) makeChoreCgroups() {
	if b.tree.Root != "" && os.MkdirAll(b.tree.Root+taskCgroupsSuffix, 0o755) != nil {
		return
	}
	if os.MkdirAll(b.chores.dir, 0o755) == nil && !b.chores.version1 {
		_ = enableController(b.chores.dir, "memory")
	}
}

// Services returns the total memory use of all services.
func (b *Budget) Services() shortage.Use { return b.services.readUsage() }

// Machine returns the kernel's memory figures for the machine. Inside a container, they are the container's.
func (b *Budget) Machine() shortage.Machine {
	var buf [2048]byte
	info := procfile.Read(buf[:], "/proc/meminfo")
	limit := b.machine.Memory()
	m := shortage.Machine{Size: int64(limit.Amount), Swap: sumStatFields(info, "SwapTotal:") << 10, Services: b.services.readUsage(), Chores: b.chores.readUsage()}
	if limit.Group == "" { // compute the free memory by hand, because MemAvailable would count a tenth of a small machine as used
		watermark := readNumberFile("/proc/sys/vm/min_free_kbytes") * 3 / 2 // the kernel evicts pages until this many KiB are free
		free := sumStatFields(info, "MemFree:", "Active(file):", "Inactive(file):", "SReclaimable:") - watermark
		m.All = shortage.Use{Resident: m.Size - free<<10, Swapped: m.Swap - sumStatFields(info, "SwapFree:", "SwapCached:")<<10}
		m.Kernel = max(m.All.Resident-sumStatFields(info, "Active(anon):", "Inactive(anon):", "Unevictable:")<<10, 0)
	} else {
		container := memoryCgroup{limit.Group, b.services.version1}
		m.All = container.readUsage()
		m.Swap = container.swapLimit(m.Swap, m.Size)
	}
	if m.Swap > 0 && readNumberFile("/proc/sys/vm/swappiness") == 0 { // with swappiness 0, the kernel swaps only when the whole machine is short of memory
		m.Unswappable = m.Size
	}
	return m
}

// SetCeiling sets the memory limit for all services together.
func (b *Budget) SetCeiling(bytes int64) error { return b.services.setLimit(bytes) }

// LimitChores sets the memory limit for all background tasks together, and kills them if they use more.
func (b *Budget) LimitChores(bytes int64) {
	switch err := b.chores.setLimit(bytes); {
	case errors.Is(err, unix.ENOENT):
		b.makeChoreCgroups()
	case errors.Is(err, unix.EBUSY) && b.chores.readUsage().Resident > bytes: // cgroup v1 refuses a limit below the current use, whereas cgroup v2 kills the processes by itself
		b.EndChores()
	}
}

// EndChores kills all background tasks, and marks them as killed for lack of memory.
func (b *Budget) EndChores() {
	for _, dir := range backgroundTaskCgroups(b.tree.Root) {
		_ = os.Mkdir(filepath.Join(dir, oomKilledMarkerCgroup), 0o755)
		(&Group{dir: dir}).Kill()
	}
}

// ChoreWaits returns the memory stall and page fault counters of all background tasks.
func (b *Budget) ChoreWaits() shortage.Waits {
	stall, _ := cgroup.Stall(b.tree.Root+taskCgroupsSuffix, "memory", cgroup.Some)
	return shortage.Waits{Stalled: stall, MajorFaults: b.chores.majorFaults()}
}

// Protect stops the kernel from reclaiming the memory of agent, keeper and proxy, and gives parent cgroups the sum of all Group.Protect calls. A
// cgroup has no more protection than its parents, whose files systemd sometimes resets, so call Protect regularly.
func (b *Budget) Protect(m shortage.Machine, services int64) {
	if b.services.version1 {
		return
	}
	wanted := map[string]int64{}
	claim := func(dir, file string, bytes int64) {
		for ; isCgroupDir(filepath.Dir(dir)); dir = filepath.Dir(dir) {
			wanted[filepath.Join(dir, file)] += bytes
		}
	}
	agent := memoryCgroup{dir: b.tree.Born}
	keeper := memoryCgroup{dir: filepath.Join(b.tree.Root, "keeper")}
	ofAgent, ofKeeper := m.OwnProtection(agent.readUsage(), keeper.readUsage())
	claim(agent.dir, "memory.min", ofAgent)
	claim(keeper.dir, "memory.min", ofKeeper)
	claim(b.tree.Root, "memory.low", services)
	for path, bytes := range wanted {
		now, ok := procfile.Number(path)
		if !ok { // the agent is stopped, or the administrator has set the protection to "max"
			continue
		}
		if _, known := b.found[path]; !known {
			b.found[path] = now
		}
		_ = set(path, text(max(bytes, b.found[path]))) // inside a container, some of these files are not writable
	}
}

// Close restores the memory protections that the cgroups had before Protect.
func (b *Budget) Close() {
	for path, bytes := range b.found {
		_ = set(path, text(bytes))
	}
}

// Protect makes the kernel reclaim this many bytes of the group's memory last (memory.low). It does nothing in cgroup v1.
func (g *Group) Protect(bytes int64) {
	if slices.Contains(g.holds, "memory") {
		_ = set(filepath.Join(g.dir, "memory.low"), text(bytes))
	}
}

// Cap lowers the group's memory limit for the time being. 0 restores the group's own limit. Only one goroutine may call Cap.
func (g *Group) Cap(bytes int64) {
	const unlimited = math.MaxInt64
	limit, m := min(cmp.Or(bytes, unlimited), cmp.Or(g.limits.Memory, unlimited)), g.memoryController()
	if m.dir != "" && limit != g.memoryCap.Load() && m.setLimit(limit) == nil { // cgroup v1 refuses the limit if the group has just grown beyond it
		g.memoryCap.Store(limit)
	}
}

// HasOwnLimitInForce reports whether the group has a memory limit of its own, and no lower cap.
func (g *Group) HasOwnLimitInForce() bool {
	return g.limits.Memory > 0 && cmp.Or(g.memoryCap.Load(), g.limits.Memory) == g.limits.Memory
}

// Use returns the memory that killing the group would free, and an upper bound of its peak use. Zero means unknown.
func (g *Group) Use() (now, peak int64) {
	m := g.memoryController()
	if m.dir == "" {
		return 0, 0
	}
	return m.readUsage().Total(), readNumberFile(m.pathForCgroupVersion("memory.peak", "memory.max_usage_in_bytes")) + readNumberFile(m.dir+"/memory.swap.peak")
}

// MemoryWaits returns the group's memory stall counters, and whether it is at its own limit, which would explain them.
func (g *Group) MemoryWaits() (w shortage.Waits, atLimit bool) {
	if g.HoldsFamily() {
		w.Stalled, _ = cgroup.Stall(g.dir, "memory", cgroup.Some)
	}
	w.MajorFaults = g.memoryController().majorFaults()
	return w, g.isAtMemoryLimit()
}

// isAtMemoryLimit reports whether the group uses at least 90% of its memory limit, including the page cache.
func (g *Group) isAtMemoryLimit() bool {
	return g.limits.Memory > 0 && readNumberFile(g.memoryController().pathForCgroupVersion("memory.current", "memory.usage_in_bytes")) >= g.limits.Memory/10*9
}

// Score returns the oom_score_adj of this process.
func Score() int { return int(readNumberFile("/proc/self/oom_score_adj")) }

// SetScore sets the oom_score_adj of a process, if it lives and the kernel allows that.
func SetScore(pid, score int) {
	_ = set("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", strconv.Itoa(score))
}

// memoryCgroup is a control group with the memory controller; dir is "" if there is none.
type memoryCgroup struct {
	dir      string
	version1 bool
}

func memoryCgroupOf(dir string, holds []string, old map[string]string) memoryCgroup {
	if slices.Contains(holds, "memory") {
		return memoryCgroup{dir: dir}
	}
	return memoryCgroup{dir: old["memory"], version1: true}
}

func (g *Group) memoryController() memoryCgroup { return memoryCgroupOf(g.dir, g.holds, g.old) }

func (m memoryCgroup) pathForCgroupVersion(inVersion2, inVersion1 string) string {
	if m.version1 {
		return m.dir + "/" + inVersion1
	}
	return m.dir + "/" + inVersion2
}

func (m memoryCgroup) setLimit(bytes int64) error {
	return set(m.pathForCgroupVersion("memory.max", "memory.limit_in_bytes"), text(bytes))
}

func (m memoryCgroup) readUsage() shortage.Use {
	var buf [4096]byte
	stat := procfile.Read(buf[:], m.dir+"/memory.stat")
	if m.version1 {
		return shortage.Use{Resident: sumStatFields(stat, "total_rss", "total_shmem"), Swapped: sumStatFields(stat, "total_swap")}
	}
	kernel := cmp.Or(sumStatFields(stat, "kernel"), sumStatFields(stat, "slab", "pagetables", "kernel_stack")) - sumStatFields(stat, "slab_reclaimable") // the field "kernel" exists since Linux 5.18
	return shortage.Use{Resident: sumStatFields(stat, "active_anon", "inactive_anon", "unevictable", "sock") + kernel,
		Swapped: max(readNumberFile(m.dir+"/memory.swap.current")-sumStatFields(stat, "swapcached"), 0)}
}

func (m memoryCgroup) majorFaults() int64 {
	var buf [4096]byte
	stat := procfile.Read(buf[:], m.dir+"/memory.stat")
	return cmp.Or(sumStatFields(stat, "total_pgmajfault"), sumStatFields(stat, "pgmajfault"))
}

// swapLimit returns how much of the machine's swap a group with that limit may use.
func (m memoryCgroup) swapLimit(swap, limit int64) int64 {
	most, limited := procfile.Number(m.pathForCgroupVersion("memory.swap.max", "memory.memsw.limit_in_bytes"))
	switch {
	case !limited:
		return swap
	case m.version1:
		return min(swap, most-limit)
	}
	return min(swap, most)
}

// readNumberFile returns the number in a file, or 0 if there is none.
func readNumberFile(path string) int64 {
	n, _ := procfile.Number(path)
	return n
}

func sumStatFields(text []byte, names ...string) (total int64) {
	for _, name := range names {
		n, _ := procfile.Figure(text, name)
		total += n
	}
	return total
}
