package keeper

import (
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// family is all processes of one start, however they forked. A group is a cgroup v2, which no process can leave.
// Without a writable cgroup v2, kin finds the processes in /proc.
type family interface {
	// signal sends sig to every process of the family.
	signal(sig syscall.Signal)
	// empty reports whether no process is left; zombies do not count.
	empty() bool
	// still freezes or resumes all processes.
	still(yes bool) error
	// pids are the processes of the family.
	pids() []int
	// has reports whether pid belongs to the family.
	has(pid int) bool
}

// group is a family that a control group holds together.
type group struct{ *confine.Group }

func (g group) signal(sig syscall.Signal) {
	if sig == syscall.SIGKILL {
		g.Kill()
		return
	}
	for _, pid := range g.PIDs() {
		signalIf(pid, sig, func() bool { return g.Has(pid) })
	}
}

func (g group) empty() bool          { return g.Empty() }
func (g group) still(yes bool) error { return g.Freeze(yes) }
func (g group) pids() []int          { return g.PIDs() }
func (g group) has(pid int) bool     { return g.Has(pid) }

// killAll kills until no process is left, for at most patience. It reports whether it succeeded.
func killAll(f family, patience time.Duration) bool {
	give := time.Now().Add(patience)
	for wait := time.Millisecond; !f.empty(); wait = min(2*wait, 50*time.Millisecond) {
		if time.Now().After(give) {
			return false
		}
		f.signal(syscall.SIGKILL)
		time.Sleep(wait)
	}
	return true
}
