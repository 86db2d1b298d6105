package state

import (
	"fmt"
	"slices"
)

// A program with the restart policy "no" may have done a part of its work, such as sending mails. So it is started at most once for each command of a
// person. The claim of that start is recorded before it, as Instance.Begun. If nobody knows how it has ended, it has failed. Since Version 26.

// ExitUnknown is the exit code of a program whose end nobody has seen. Docker has the same number.
const ExitUnknown = 255

// RunsOnce reports whether no automatic step may start the program a second time. A connection or a schedule asks for each start of a service on
// demand, and whoever gives a database replicas wants it to fail over.
func (r InstanceSpec) RunsOnce() bool {
	return r.Spec.Launch.Supervision.Restart == RestartNo && !r.Job && r.OnDemand == nil && !r.Replicates
}

// HasUsedItsStart reports whether the only start of such a program is recorded. One from before Version 26 is not, and does not count.
func (r Instance) HasUsedItsStart() bool { return r.RunsOnce() && r.Begun != 0 }

// HasBegun reports whether a program that runs once may have been started, and its end is not recorded.
func (r Instance) HasBegun() bool { return r.Begun != 0 && r.Exit == nil && r.Phase != Done }

// IsCutOff reports whether such a program has begun, and has failed or was lost with its node.
func (r Instance) IsCutOff() bool { return r.HasBegun() && (r.Phase == Lost || r.Phase == Failed) }

// withStartRecorded returns r after the claim of its start. That of an awaited service counts too, because a project's first deployment is retried.
func (t *tx) withStartRecorded(r Instance) Instance {
	if (r.RunsOnce() || r.IsComposeJob()) && r.Begun == 0 && t.s.Version >= eighthRelease {
		r.Begun = t.index
	}
	return r
}

// endsBeforeItMoves reports whether r runs once and leaves its node. all are the instances of its service.
func endsBeforeItMoves(r Instance, all []Instance) bool {
	return r.Obsolete && r.HasBegun() && !slices.ContainsFunc(all, func(o Instance) bool { return !o.Obsolete && o.Node == r.Node })
}

// blockStartIfItRunsElsewhere keeps a program that runs once from running on two nodes at a time.
func blockStartIfItRunsElsewhere(s *State, r Instance) string {
	if !r.RunsOnce() || r.Exit != nil {
		return ""
	}
	all := s.ServiceInstances(r.System, r.Service)
	for _, o := range all {
		if o.Phase.Alive() && endsBeforeItMoves(o, all) {
			return fmt.Sprintf("%s on %s is still running", o.Service, s.NodeName(o.Node))
		}
	}
	return ""
}
