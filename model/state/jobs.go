package state

import "fmt"

// A job is an instance whose program runs to its end, once. It goes from Starting to Done, and never starts again: a deployment whose
// job failed, or was cut off, is rolled back. While a deployment is under way, its instances wait for the jobs that they activate after,
// and what they replace runs on until then. All this is so since Version 3.

// pendingJob names a job among the instances of a service that has to be done before others start; "" = none. Once a deployment has settled,
// nobody waits for a job: somebody has run it again.
func pendingJob(s *State, system, service string) string {
	if sys := s.Systems.At(system); sys.Settled == sys.Intent {
		return ""
	}
	for _, o := range s.ServiceInstances(system, service) {
		if o.Job && !o.Obsolete && o.Phase != Done {
			return fmt.Sprintf("%s is %s", o.Service, o.Phase)
		}
	}
	return ""
}

// jobFirst says which job has to be done before the obsolete instance r ends, because what follows r waits for it. A job that cannot start while r
// is there does not keep it.
func jobFirst(s *State, r Instance) string {
	if s.Version < 3 || r.Job {
		return ""
	}
	for _, o := range s.ServiceInstances(r.System, r.Service) {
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

// loseJob says what becomes of a job when its node is lost. One that is done stays so, and nobody knows how far another one came.
func (t *tx) loseJob(r Instance, why string) {
	if r.Phase == Done || r.Phase == Failed {
		return
	}
	r.Phase, r.Reason = Failed, why
	t.setInstance(r)
}

// Run is a run of a job that a person asked for. It has an outcome of its own, because a job with a timetable goes on after it.
type Run struct {
	Generation uint64 `cbor:"1,keyasint,omitempty"` // that asked for it
	Ended      Phase  `cbor:"2,keyasint,omitempty"` // Done or Failed; "" = not yet
	ExitCode   int    `cbor:"3,keyasint,omitempty"` // as a shell has it; 0 also if it is not known
	Reason     string `cbor:"4,keyasint,omitempty"` // why it failed
}

// Open reports whether the run was asked for and has not ended.
func (r Run) Open() bool { return r.Generation != 0 && r.Ended == "" }

// after returns the run as a report of its instance leaves it.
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
