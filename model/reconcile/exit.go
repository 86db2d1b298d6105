package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file handles programs that exit and are not restarted. Such an instance stays active in State, so it keeps its data and blocks no dependent.
// State records the exit, so the program does not run again after a reboot or a move.

// signalPatience is how long a death by a signal is not recorded. A machine that is switched off may kill its programs a moment before its agent, and
// those have not finished.
const signalPatience = 2 * time.Second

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

// RecordsExit reports whether State is told how an instance's program has ended.
func RecordsExit(s *state.State, r state.InstanceSpec) bool {
	policy := r.Spec.Launch.Supervision.Restart
	return policy == state.RestartNo || policy == state.RestartOnFailure || isComposeContainer(s, r)
}

func isComposeContainer(s *state.State, r state.InstanceSpec) bool {
	in := s.Intents.Ref(state.SystemKey(r.System, s.Systems.At(r.System).Intent))
	return r.Spec.Launch.Container.Enabled && in != nil && query.IsComposeProject(in.Source)
}

// MayStartEarly reports whether r runs only because a dependency was reported as unready, and so gets another attempt if it fails.
func MayStartEarly(s *state.State, r state.Instance) bool {
	return !r.Job && !r.IsJob() && !r.RunsOnce() && s.HasUnreadyDependency(&r)
}

// MayFail reports whether a start succeeds even if the program exits with an error. As under Docker, it does for a container that offers nothing which
// could be waited for, and is not restarted for ever.
func MayFail(s *state.State, r state.Instance) bool {
	policy := r.Spec.Launch.Supervision
	isOneShot := len(r.Spec.Ports) == 0 && r.Spec.Health == nil && (policy.Restart == state.RestartNo || policy.MaxRestarts > 0)
	return isComposeContainer(s, r.InstanceSpec) && (isOneShot && (r.MayFail || !Deployed(s, r)) || isExitAwaited(s, r))
}

// isExitAwaited reports whether the command that deploys r waits for its exit rather than for its health, as up --exit-code-from does. A failed
// dependency still fails the deployment, so that its dependents do not start.
func isExitAwaited(s *state.State, r state.Instance) bool {
	in := s.Intents.Ref(state.SystemKey(r.System, s.Systems.At(r.System).Intent))
	return in.AcceptsExits && s.AwaitsJobs(r.System) && !r.Job && r.Spec.Launch.Supervision.Restart == state.RestartNo && len(s.UsersOf(r.InstanceSpec)) == 0
}

// Finishes reports whether the exit of p is to be recorded as the end of the container. An exit that fails a start or a deployment is not.
func Finishes(s *state.State, r state.Instance, p Process) bool {
	isProven := r.Phase == state.Active && !r.Trial && !Deployed(s, r)
	switch {
	case !p.Exited || r.Exit != nil || r.Job || r.OnDemand != nil || !RecordsExit(s, r.InstanceSpec):
		return false
	case p.KilledBy != "":
		return true
	case !StaysDown(r.InstanceSpec, p) || r.Trial && len(r.Spec.Ports) > 0:
		return false
	}
	return Completed(r.InstanceSpec, p) || isProven || MayFail(s, r)
}

// firstCheckAge is how long a container must have run before its health command shows that it has started. The command may pass without asking the
// program, even in the moment before a crash. Docker waits for a whole interval.
const firstCheckAge = time.Second

// LeastAge returns how long a starting program must run before any sign of readiness counts. It is for the new instances of a deployment that
// get no trial, since the deployment succeeds as soon as they are ready. check is the instance's health check, or nil.
func LeastAge(s *state.State, r state.Instance, check *state.HealthSpec, f Failure) time.Duration {
	switch {
	case r.Phase == state.Active || r.Trial || r.Update == nil || !Deployed(s, r): // in a first attempt, r still has the phase before its claim
	case f.Of(r) && !f.Since.IsZero(): // it has crashed before, and one of many attempts is bound to look ready for a moment
		return r.Update.Steady
	case !r.Spec.Launch.Container.Enabled || check == nil || len(check.Command) == 0:
	case len(r.Spec.Ports) == 0 && len(s.UsersOf(r.InstanceSpec)) == 0: // without its check, it would have to last as long
		return r.Update.Steady
	default:
		return min(firstCheckAge, r.Update.Steady)
	}
	return 0
}

// finish records the end of an active instance's program. It reports whether the instance needs no other step now.
func (t *turn) finish(r state.Instance) bool {
	p := t.own.Processes[r.Key]
	switch {
	case r.Exit != nil && p.Running && p.Claim <= t.s.Index && r.Halted == "" && r.RunsOnce(): // it has counted as failed while its node was out of reach
		t.add(Step{Kind: StepKill, Instance: r.Key, Reason: r.Exit.Reason})
	case r.Exit != nil:
	case !Finishes(t.s, r, p) || t.failure(r).Early && p.KilledBy == "":
		return false
	case p.KilledBy == "" && p.Signalled && t.now.Before(p.ExitedAt.Add(signalPatience)):
		t.wakeAt(p.ExitedAt.Add(signalPatience))
	default:
		t.add(Step{Kind: StepFinish, Instance: r.Key, Reason: "the program has exited, and does not run again"})
	}
	return true
}

// replacesListeningInstance reports whether r has ports, and a previous version of its service still runs on this node.
func (t *turn) replacesListeningInstance(r state.Instance) bool {
	return len(r.Spec.Ports) > 0 && slices.ContainsFunc(t.s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		return o.Obsolete && t.own.Processes[o.Key].Running
	})
}
