package reconcile

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// An instance whose program has exited for good stays active in State, so it keeps its data and holds up no dependent. Only
// its keeper remembers the exit. The program therefore runs again after a reboot or a move.

// MayComplete reports whether an exit with status 0 is no failure. A server that is always restarted is not meant to exit.
func MayComplete(r state.InstanceSpec) bool {
	policy := r.Spec.Launch.Supervision.Restart
	return policy != "" && (policy != state.RestartAlways || len(r.Spec.Ports) == 0)
}

// Completed reports whether the program has done its work.
func Completed(r state.InstanceSpec, p Process) bool { return p.Exited && p.Done && MayComplete(r) }

// StaysDown reports whether the program has exited, and its restart policy forbids another start.
func StaysDown(r state.InstanceSpec, p Process) bool {
	s := r.Spec.Launch.Supervision
	spent := s.MaxRestarts > 0 && p.Restarts >= s.MaxRestarts
	return p.Exited && (s.Restart == state.RestartNo || s.Restart == state.RestartOnFailure && (p.Done || spent))
}

// replacesServer reports whether the ports of r are served by a predecessor that still runs.
func (t *turn) replacesServer(r state.Instance) bool {
	return len(r.Spec.Ports) > 0 && slices.ContainsFunc(t.s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		return o.Obsolete && t.own.Processes[o.Key].Running
	})
}
