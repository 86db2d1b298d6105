package confine

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/internal/shortage"
	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Budget reads a node's memory, and gives the kernel what package shortage decides. Its setters are for one goroutine.
//
// The ceiling is the limit of the keeper's root. In version 2 keeper and proxy are below it too, with protection: so no
// running service has to move for an upgrade, or for the way back.
type Budget struct {
	tree             *Tree
	services, chores memoryGroup
	machine          capacity.Groups
	found            map[string]int64 // by path: protections as they were before Protect
}

// OpenBudget gives each later start a memory group. It returns nil without root or the memory controller.
func (t *Tree) OpenBudget() *Budget {
	services := memoryGroupOf(t.Root, t.holds, t.old)
	if services.dir == "" || os.Geteuid() != 0 {
		return nil
	}
	t.budgeted = true
	b := &Budget{tree: t, services: services, chores: memoryGroup{services.dir + choresSuffix, services.version1}, found: map[string]int64{}}
	for dir := filepath.Dir(services.dir); isGroup(dir); dir = filepath.Dir(dir) {
		b.machine = append(b.machine, dir)
	}
	if t.Root != "" { // chores run where they did before if any of this fails
		_ = os.Mkdir(t.Root+choresSuffix, 0o755)
	}
	_ = os.Mkdir(b.chores.dir, 0o755)
	if !services.version1 {
		give(b.chores.dir, "memory")
	}
	return b
}

// Services returns what all starts use.
func (b *Budget) Services() shortage.Use { return b.services.use() }

// Machine returns all that the kernel knows. In a container, the machine is that container.
func (b *Budget) Machine() shortage.Machine {
	var buf [2048]byte
	info := procfile.Read(buf[:], "/proc/meminfo")
	limit := b.machine.Memory()
	m := shortage.Machine{Size: int64(limit.Amount), Swap: sum(info, "SwapTotal:") << 10, Services: b.services.use(), Chores: b.chores.use()}
	if limit.Group == "" { // MemAvailable would count a tenth of a small machine as used
		watermark := number("/proc/sys/vm/min_free_kbytes") * 3 / 2 // the kernel evicts until so much is free
		free := sum(info, "MemFree:", "Active(file):", "Inactive(file):", "SReclaimable:") - watermark
		m.All = shortage.Use{Resident: m.Size - free<<10, Swapped: m.Swap - sum(info, "SwapFree:", "SwapCached:")<<10}
		m.Kernel = max(m.All.Resident-sum(info, "Active(anon):", "Inactive(anon):", "Unevictable:")<<10, 0)
	} else {
		container := memoryGroup{limit.Group, b.services.version1}
		m.All = container.use()
		m.Swap = container.mostSwap(m.Swap, m.Size)
	}
	if m.Swap > 0 && number("/proc/sys/vm/swappiness") == 0 { // then only the whole machine's shortage makes the kernel swap
		m.Unswappable = m.Size
	}
	return m
}

// SetCeiling limits all starts together.
func (b *Budget) SetCeiling(bytes int64) error { return b.services.setLimit(bytes) }

// LimitChores limits all chores together, and ends them if they have more.
func (b *Budget) LimitChores(bytes int64) {
	if err := b.chores.setLimit(bytes); errors.Is(err, unix.EBUSY) && b.chores.use().Resident > bytes { // version 2 kills by itself
		b.EndChores()
	}
}

// EndChores kills all chores for lack of memory.
func (b *Budget) EndChores() {
	for _, dir := range choresOf(b.tree.Root) {
		_ = os.Mkdir(filepath.Join(dir, endedMark), 0o755)
		(&Group{dir: dir}).Kill()
	}
}

// ChoreWaits returns the counters of all chores.
func (b *Budget) ChoreWaits() shortage.Waits {
	stall, _ := cgroup.Stall(b.tree.Root+choresSuffix, "memory", cgroup.Some)
	return shortage.Waits{Stalled: stall, MajorFaults: b.chores.majorFaults()}
}

// Protect keeps the kernel from the memory of agent, keeper and proxy, and backs the sum of all calls of Group.Protect.
// A group has no more protection than those above it, whose files systemd resets at times: so call it regularly.
func (b *Budget) Protect(m shortage.Machine, services int64) {
	if b.services.version1 {
		return
	}
	wanted := map[string]int64{}
	claim := func(dir, file string, bytes int64) {
		for ; isGroup(filepath.Dir(dir)); dir = filepath.Dir(dir) {
			wanted[filepath.Join(dir, file)] += bytes
		}
	}
	agent := memoryGroup{dir: b.tree.Born}
	keeper := memoryGroup{dir: filepath.Join(b.tree.Root, "keeper")}
	ofAgent, ofKeeper := m.OwnProtection(agent.use(), keeper.use())
	claim(agent.dir, "memory.min", ofAgent)
	claim(keeper.dir, "memory.min", ofKeeper)
	claim(b.tree.Root, "memory.low", services)
	for path, bytes := range wanted {
		now, ok := procfile.Number(path)
		if !ok { // the agent is stopped, or the owner protects everything
			continue
		}
		if _, known := b.found[path]; !known {
			b.found[path] = now
		}
		_ = set(path, text(max(bytes, b.found[path]))) // a container may not write all of them
	}
}

// Close puts back the protections that it has found.
func (b *Budget) Close() {
	for path, bytes := range b.found {
		_ = set(path, text(bytes))
	}
}

// Protect has the kernel take so much of the group's memory last. Version 1 cannot do that.
func (g *Group) Protect(bytes int64) {
	if slices.Contains(g.holds, "memory") {
		_ = set(filepath.Join(g.dir, "memory.low"), text(bytes))
	}
}

// Use returns the memory that the group's end would free, and the most that it may ever have had; 0: not known.
func (g *Group) Use() (now, peak int64) {
	m := g.memory()
	if m.dir == "" {
		return 0, 0
	}
	return m.use().Total(), number(m.file("memory.peak", "memory.max_usage_in_bytes")) + number(m.dir+"/memory.swap.peak")
}

// MemoryWaits returns the group's counters, and whether its own limit explains them.
func (g *Group) MemoryWaits() (w shortage.Waits, atLimit bool) {
	if g.HoldsFamily() {
		w.Stalled, _ = cgroup.Stall(g.dir, "memory", cgroup.Some)
	}
	w.MajorFaults = g.memory().majorFaults()
	return w, g.isAtMemoryLimit()
}

// isAtMemoryLimit counts cached files too.
func (g *Group) isAtMemoryLimit() bool {
	return g.limits.Memory > 0 && number(g.memory().file("memory.current", "memory.usage_in_bytes")) >= g.limits.Memory/10*9
}

// Score returns the oom_score_adj of this process.
func Score() int { return int(number("/proc/self/oom_score_adj")) }

// SetScore sets the oom_score_adj of a process, if it lives and the kernel allows that.
func SetScore(pid, score int) {
	_ = set("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", strconv.Itoa(score))
}

// memoryGroup is a control group with the memory controller; dir is "" if there is none.
type memoryGroup struct {
	dir      string
	version1 bool
}

func memoryGroupOf(dir string, holds []string, old map[string]string) memoryGroup {
	if slices.Contains(holds, "memory") {
		return memoryGroup{dir: dir}
	}
	return memoryGroup{dir: old["memory"], version1: true}
}

func (g *Group) memory() memoryGroup { return memoryGroupOf(g.dir, g.holds, g.old) }

func (m memoryGroup) file(inVersion2, inVersion1 string) string {
	if m.version1 {
		return m.dir + "/" + inVersion1
	}
	return m.dir + "/" + inVersion2
}

func (m memoryGroup) setLimit(bytes int64) error {
	return set(m.file("memory.max", "memory.limit_in_bytes"), text(bytes))
}

func (m memoryGroup) use() shortage.Use {
	var buf [4096]byte
	stat := procfile.Read(buf[:], m.dir+"/memory.stat")
	if m.version1 {
		return shortage.Use{Resident: sum(stat, "total_rss", "total_shmem"), Swapped: sum(stat, "total_swap")}
	}
	kernel := cmp.Or(sum(stat, "kernel"), sum(stat, "slab", "pagetables", "kernel_stack")) - sum(stat, "slab_reclaimable") // the first since Linux 5.18
	return shortage.Use{Resident: sum(stat, "active_anon", "inactive_anon", "unevictable", "sock") + kernel,
		Swapped: max(number(m.dir+"/memory.swap.current")-sum(stat, "swapcached"), 0)}
}

func (m memoryGroup) majorFaults() int64 {
	var buf [4096]byte
	stat := procfile.Read(buf[:], m.dir+"/memory.stat")
	return cmp.Or(sum(stat, "total_pgmajfault"), sum(stat, "pgmajfault"))
}

// mostSwap returns how much of the machine's swap a group with that limit may use.
func (m memoryGroup) mostSwap(swap, limit int64) int64 {
	most, limited := procfile.Number(m.file("memory.swap.max", "memory.memsw.limit_in_bytes"))
	switch {
	case !limited:
		return swap
	case m.version1:
		return min(swap, most-limit)
	}
	return min(swap, most)
}

// number returns 0 for a file without one.
func number(path string) int64 {
	n, _ := procfile.Number(path)
	return n
}

func sum(text []byte, names ...string) (total int64) {
	for _, name := range names {
		n, _ := procfile.Figure(text, name)
		total += n
	}
	return total
}
