// Package capacity tells how much memory and processor time this process and its neighbours have together: what the machine
// has, or the lowest limit of the control groups around the process, as in a container. Limits can change, so nothing is cached.
package capacity

import (
	"fmt"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Memory returns the memory in bytes.
func Memory() int64 { return int64(Around("memory").Memory().Amount) }

// Cores returns the number of processors, which is a fraction under a quota.
func Cores() float64 { return Around("cpu").Cores().Amount }

// Limit is the amount of a resource, and what sets it.
type Limit struct {
	Amount float64
	Group  string // the directory of a control group; "": the machine
}

// Groups are the directories of nested control groups, the innermost first.
type Groups []string

// Around returns the visible groups around this process, in the hierarchy that has a controller.
func Around(controller string) (groups Groups) {
	dir, err := cgroup.Locate("self", controller)
	if err != nil {
		dir, err = cgroup.Locate("self", "")
	}
	for ; err == nil && unix.Access(dir+"/cgroup.procs", unix.F_OK) == nil; dir = filepath.Dir(dir) {
		if !isKeepersRoot(dir) {
			groups = append(groups, dir)
		}
	}
	return groups
}

// isKeepersRoot reports whether a group's limit is the ceiling of the services, which the proxy must not take for the machine.
func isKeepersRoot(dir string) bool {
	is, _ := filepath.Match("isonomia.????????????????", filepath.Base(dir))
	return is
}

// Memory returns the lowest limit in bytes.
func (g Groups) Memory() Limit {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // it fails only for a bad address
	return g.lowest(float64(info.Totalram)*float64(info.Unit), memoryLimit)
}

// Cores returns the lowest limit in processors.
func (g Groups) Cores() Limit { return g.lowest(float64(runtime.NumCPU()), quota) }

// lowest prefers the outer of two groups with the same limit, which reaches it first.
func (g Groups) lowest(machine float64, limitOf func(dir string) float64) Limit {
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

// memoryLimit returns 0 for none. Version 1 also tells the limits of ancestors that a container cannot see.
func memoryLimit(dir string) (bytes float64) {
	if scan(dir+"/memory.max", &bytes) {
		return bytes
	}
	var buf [2048]byte
	inherited, _ := procfile.Figure(procfile.Read(buf[:], dir+"/memory.stat"), "hierarchical_memory_limit")
	return float64(inherited)
}

// quota returns 0 or less for none.
func quota(dir string) float64 {
	var allowed, period float64
	if scan(dir+"/cpu.max", &allowed, &period) {
		return allowed / period
	}
	if scan(dir+"/cpu.cfs_quota_us", &allowed) && scan(dir+"/cpu.cfs_period_us", &period) {
		return allowed / period
	}
	return 0
}

// scan reports whether a file begins with so many numbers.
func scan(path string, numbers ...any) bool {
	var buf [64]byte
	_, err := fmt.Sscan(string(procfile.Read(buf[:], path)), numbers...)
	return err == nil
}
