package state

import (
	"fmt"
	"slices"
)

// A job is an instance whose program runs once, to completion. It goes from Starting to Done and never starts again. If
// it fails or is interrupted, its deployment is rolled back. During a deployment, instances wait for the jobs that they
// activate after, and their predecessors keep running. Jobs need Version 3.

// AwaitsJobs reports whether a deployment waits for the unfinished jobs of a system. Once it has settled,
// those can only be manual runs.
func (s *State) AwaitsJobs(system string) bool {
	sys := s.Systems.At(system)
	return sys.Settled != sys.Intent
}

// pendingJob describes an unfinished job of a deployment, a start or a restart among the instances of a service; "" = none.
func pendingJob(s *State, system, service string) string {
	if !s.AwaitsJobs(system) && s.Version < seventhRelease {
		return ""
	}
	for o := range s.refsUnder(system + "/" + service + "/") {
		isStopped := o.Halted != "" && s.Version >= seventhRelease
		if o.Job && !o.Obsolete && o.Phase != Done && !isStopped && (s.AwaitsJobs(system) || isRunningAgain(s, o)) {
			return fmt.Sprintf("%s is %s", o.Service, o.Phase)
		}
	}
	return ""
}

// isRunningAgain reports whether a person has started or restarted a job, and its run has not failed. Nothing rolls such a change back, so a failed run
// would block its dependents for ever.
func isRunningAgain(s *State, job *Instance) bool {
	g, _ := s.Generation(job.System, job.First)
	return (g.Kind == KindStart || g.Kind == KindRestart) && job.Phase != Failed && job.Phase != Lost
}

// jobFirst describes the job that must finish before obsolete instance r stops, because r's successor waits for it; ""
// = none. If nothing else can make progress, r stops anyway: it may be blocking the job.
func jobFirst(s *State, r Instance, all []Instance) string {
	if s.Version < secondRelease || r.Job {
		return ""
	}
	for _, o := range all {
		if o.Obsolete {
			continue
		}
		for _, service := range o.After {
			if why := pendingJob(s, r.System, service); why != "" && goesOn(s, r.System) {
				return why
			}
		}
	}
	return ""
}

// isYetToRun reports whether no start was claimed for a job, or for the open Run of a scheduled one.
func (r Instance) isYetToRun() bool {
	return slices.Contains([]Phase{Planned, Prepared, Restored, Sleeping, Lost}, r.Phase)
}

// outlivesItsNode reports whether r is a job that another node may run instead.
func outlivesItsNode(s *State, r Instance) bool {
	return s.Version >= fifthRelease && r.Job && !r.Obsolete && r.isYetToRun()
}

// isSameRun reports whether two jobs stand for one run, in different places or with different addresses.
func isSameRun(a, b InstanceSpec) bool {
	return a.Job && b.Job && a.Service == b.Service && a.Spec.Restarted == b.Spec.Restarted
}

// repeatsJob describes a job that an adjustment would replace although it has begun since that was planned; "" = none.
func repeatsJob(s *State, p Pending) string {
	if s.Version < fifthRelease || p.Begin.Intent == 0 {
		return ""
	}
	var begun []InstanceSpec
	for _, part := range p.Parts {
		for _, key := range part.Gone {
			if old := s.Instances.At(key); old.Job && !old.isYetToRun() {
				begun = append(begun, old.InstanceSpec)
			}
		}
	}
	for _, old := range begun {
		for _, part := range p.Parts {
			if slices.ContainsFunc(part.Added, func(next InstanceSpec) bool { return isSameRun(old, next) }) {
				return old.Service + " has begun meanwhile"
			}
		}
	}
	return ""
}

// inheritRun moves a manual run that has not begun to new instance r, from the one that it replaces in generation g.
func inheritRun(s *State, r Instance, g Generation) Instance {
	if isJob := r.Job || r.IsJob(); !isJob || s.Version < fifthRelease {
		return r
	}
	isAdaptedSchedule := r.IsJob() && g.Kind == KindAdapt
	for _, old := range s.ServiceInstances(r.System, r.Service) {
		continues := isAdaptedSchedule || isSameRun(old.InstanceSpec, r.InstanceSpec)
		if continues && old.Run.Open() && old.isYetToRun() && slices.Contains(g.Gone, old.Key) {
			r.Run = old.Run
			r.Args = old.Args
			old.Run = Run{}
			putInstance(s, old)
		}
	}
	return r
}

// loseJob fails a running job whose node is lost, because its progress is unknown. A finished job keeps its phase.
func (t *tx) loseJob(r Instance, why string) {
	if r.Phase == Done || r.Phase == Failed {
		return
	}
	t.haltWaitingForFailedJob(r.Key)
	r.Reason = why
	if outlivesItsNode(t.s, r) {
		r.Phase = Lost
	} else {
		r.Phase = Failed
	}
	t.setInstance(r)
}

// Run is a manual run of a job. It has its own outcome, because a scheduled job goes back to sleep afterwards.
type Run struct {
	Generation uint64 `cbor:"1,keyasint,omitempty"` // the generation that requested the run
	Ended      Phase  `cbor:"2,keyasint,omitempty"` // Done or Failed; "" = not yet
	ExitCode   int    `cbor:"3,keyasint,omitempty"` // as a shell has it; 0 also if it is not known
	Reason     string `cbor:"4,keyasint,omitempty"` // why it failed
}

// Open reports whether the run was asked for and has not ended.
func (r Run) Open() bool { return r.Generation != 0 && r.Ended == "" }

// after returns the run, updated by a report about its instance.
func (r Run) after(of Instance, item Report) Run {
	switch {
	case !r.Open():
	case item.Phase == Failed:
		r.Ended, r.ExitCode, r.Reason = Failed, item.ExitCode, of.Reason
	case item.Phase == Stopped && (of.Job || of.Obsolete || of.Halted != ""):
		r.Ended, r.Reason = Failed, "it was stopped"
	case item.Phase == Stopped || item.Phase == Active && of.Job:
		r.Ended = Done
	}
	return r
}
