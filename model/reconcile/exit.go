package reconcile

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file handles programs that exit and are not restarted. Such an instance stays active in State, so it keeps its data and blocks no dependent.
// Only the node's keeper (process supervisor) remembers the exit, so the program runs again after a reboot or a move.

// MayComplete reports whether an exit with status 0 counts as success. It does not for a service that has ports and is always restarted.
func MayComplete(r state.InstanceSpec) bool {
	policy := r.Spec.Launch.Supervision.Restart
	return policy != "" && (policy != state.RestartAlways || len(r.Spec.Ports) == 0)
}

// Completed reports whether the instance's program has exited successfully, and is allowed to do so.
func Completed(r state.InstanceSpec, p Process) bool { return p.Exited && p.Done && MayComplete(r) }

// StaysDown reports whether the program has exited, and its restart policy forbids another start.
func StaysDown(r state.InstanceSpec, p Process) bool {
	s := r.Spec.Launch.Supervision
	spent := s.MaxRestarts > 0 && p.Restarts >= s.MaxRestarts
	return p.Exited && (s.Restart == state.RestartNo || s.Restart == state.RestartOnFailure && (p.Done || spent))
}

// replacesListeningInstance reports whether r has ports, and a previous version of its service still runs on this node.
func (t *turn) replacesListeningInstance(r state.Instance) bool {
	return len(r.Spec.Ports) > 0 && slices.ContainsFunc(t.s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		return o.Obsolete && t.own.Processes[o.Key].Running
	})
}
