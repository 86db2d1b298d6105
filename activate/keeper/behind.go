package keeper

import (
	"iter"
	"strconv"
	"strings"
	"syscall"
)

// behind implements address.Starts: it tells the table of addresses about the keeper's starts.
type behind struct{ k *keeper }

// Alive reports whether anything of a start runs.
func (b behind) Alive(id string) bool {
	if pid, other := processOf(id); other {
		return syscall.Kill(pid, 0) == nil
	}
	in := b.find(id)
	if in == nil {
		return false
	}
	select {
	case <-in.gone:
		return false
	default:
		return true
	}
}

// Processes returns the processes of a start. The main one comes first: it is usually the listener, and finding the others is slow.
func (b behind) Processes(id string) iter.Seq[int] {
	return func(yield func(int) bool) {
		if pid, other := processOf(id); other {
			yield(pid)
			return
		}
		in := b.find(id)
		if in == nil || !b.Alive(id) { // the pid of a dead process may have been reused
			return
		}
		main := in.main()
		if !yield(main) {
			return
		}
		for _, pid := range in.family.pids() {
			if pid != main && !yield(pid) {
				return
			}
		}
	}
}

// ProcessTarget returns the target id of a process that is not a start: the agent, which relays clients to other nodes.
func ProcessTarget(pid int) string { return processPrefix + strconv.Itoa(pid) }

const processPrefix = "pid:"

func processOf(id string) (pid int, ok bool) {
	digits, ok := strings.CutPrefix(id, processPrefix)
	if !ok {
		return 0, false
	}
	pid, err := strconv.Atoi(digits)
	return pid, err == nil && pid > 0
}

// find returns a start, or nil. It does not wait for a launch in progress.
func (b behind) find(id string) *instance {
	b.k.mu.Lock()
	defer b.k.mu.Unlock()
	return b.k.instances[id]
}
