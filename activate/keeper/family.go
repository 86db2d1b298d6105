package keeper

import (
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// family is all processes of one start, however they forked. There are two: group, which nothing can leave, and
// kin, which finds them in /proc where there is no cgroup v2 to write to.
type family interface {
	// signal sends sig to every process of the family.
	signal(sig syscall.Signal)
	// empty says that none is left; zombies do not count.
	empty() bool
	// still holds all of it still, or lets it go on.
	still(yes bool) error
	// pids are the processes of the family.
	pids() []int
	// has reports whether pid is one of it.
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

// killAll kills until nothing is left, at most patience; it reports whether it succeeded.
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
