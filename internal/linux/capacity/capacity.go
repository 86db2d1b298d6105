// Package capacity reports how much memory and CPU is available to this process and the others on its machine: the machine's total, or the lowest
// limit of the cgroups that contain the process, as in a container. Limits can change, so nothing is cached.
package capacity

import (
	"fmt"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Memory returns the machine's total memory in bytes, or the cgroup limit if that is lower.
func Memory() int64 { return int64(Around("memory").Memory().Amount) }

// Limit is the available amount of a resource, and the cgroup that limits it.
type Limit struct {
	Amount float64
	Group  string // the cgroup's directory; empty if the limit is the machine's size
}

// Groups are the directories of nested control groups, the innermost first.
type Groups []string

// Around returns the visible cgroups that contain this process, in the hierarchy that has the given controller.
func Around(controller string) (groups Groups) {
	dir, err := cgroup.Locate("self", controller)
	if err != nil {
		dir, err = cgroup.Locate("self", "")
	}
	for ; err == nil && unix.Access(dir+"/cgroup.procs", unix.F_OK) == nil; dir = filepath.Dir(dir) {
		if !isServicesParentCgroup(dir) {
			groups = append(groups, dir)
		}
	}
	return groups
}

// isServicesParentCgroup reports whether dir is the cgroup that contains all of a node's services. Its limit is the services' memory budget, which
// the proxy must not mistake for the machine's size.
func isServicesParentCgroup(dir string) bool {
	is, _ := filepath.Match(cgroup.KeeperGlob, filepath.Base(dir))
	return is
}

// Memory returns the lowest memory limit of the groups in bytes, or the machine's memory if that is lower.
func (g Groups) Memory() Limit {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // fails only for an invalid pointer
	return g.lowestLimit(float64(info.Totalram)*float64(info.Unit), memoryLimit)
}

// Cores returns the lowest CPU quota of the groups in cores, or the machine's cores if that is lower.
func (g Groups) Cores() Limit { return g.lowestLimit(float64(runtime.NumCPU()), cpuQuota) }

// lowestLimit returns the lowest limit among the cgroups and the machine. On a tie it picks the outer cgroup, which reaches its limit first.
func (g Groups) lowestLimit(machine float64, limitOf func(dir string) float64) Limit {
	lowest := Limit{Amount: machine}
	for _, dir := range g {
		amount := limitOf(dir)
		limits := amount > 0 && amount < machine
		if limits && amount <= lowest.Amount {
			lowest = Limit{amount, dir}
		}
	}
	return lowest
}

// memoryLimit returns a cgroup's memory limit, or 0 if it has none. In cgroup v1 this includes the limits of ancestors that a container cannot see.
func memoryLimit(dir string) (bytes float64) {
	if scanNumbersFromFile(dir+"/memory.max", &bytes) {
		return bytes
	}
	var buf [2048]byte
	inherited, _ := procfile.Figure(procfile.Read(buf[:], dir+"/memory.stat"), "hierarchical_memory_limit")
	return float64(inherited)
}

// cpuQuota returns a cgroup's CPU limit in cores, or 0 or less if it has none.
func cpuQuota(dir string) float64 {
	var allowed, period float64
	if scanNumbersFromFile(dir+"/cpu.max", &allowed, &period) {
		return allowed / period
	}
	if scanNumbersFromFile(dir+"/cpu.cfs_quota_us", &allowed) && scanNumbersFromFile(dir+"/cpu.cfs_period_us", &period) {
		return allowed / period
	}
	return 0
}

func scanNumbersFromFile(path string, numbers ...any) bool {
	var buf [64]byte
	_, err := fmt.Sscan(string(procfile.Read(buf[:], path)), numbers...)
	return err == nil
}
