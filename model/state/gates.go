package state

import (
	"fmt"
	"iter"
)

// A gate is the precondition of a step. The gates run when a claim is applied, so they are part of the log format.
// Change them only behind a StateVersion, which the leader raises once every member supports it. A gate returns "" if
// it holds; otherwise it returns what the step waits for, as text for an operator.

// CanStart returns "" if instance r may be started now, else what it waits for.
func CanStart(s *State, r Instance) string {
	switch {
	case r.Obsolete:
		return "it is not part of the newest generation"
	case r.Halted != "":
		return "it was stopped by " + r.Halted
	case r.Phase != Prepared && r.Phase != Restored && r.Phase != Sleeping:
		return "it is " + string(r.Phase)
	}
	if why := generationOpened(s, r.System); why != "" && r.Phase != Sleeping { // a sleeping instance is not new, so it need not wait
		return why
	}
	for _, check := range []func(*State, Instance) string{dependenciesActive, afterActive, placeFree, portsFree, noOtherHolder, blockStartIfItRunsElsewhere, blockStartIfVolumeUsedByOther, custodyHere, blockStartIfOutdatedClientRuns, blockStartIfOldWriterOnMount, blockStartIfOwnFilesInUse, itsTurn} {
		if why := check(s, r); why != "" {
			return why
		}
	}
	return ""
}

// CanStop returns "" if instance r may be stopped now, else what it waits for. It must be obsolete or halted, or be allowed to
// sleep, and nothing alive may depend on it.
func CanStop(s *State, r Instance) string {
	switch {
	case !r.Obsolete && r.Halted == "":
		return CanSleep(s, r)
	case r.Phase != Active && r.Phase != Starting:
		return "it is " + string(r.Phase)
	case MustSave(s, r):
		return "its state must be saved first"
	}
	if why := generationOpened(s, r.System); why != "" {
		return why
	}
	all := s.ServiceInstances(r.System, r.Service)
	if why := mayEnd(s, r, all); why != "" || !r.Obsolete {
		return why
	}
	if why := jobFirst(s, r, all); why != "" {
		return why
	}
	return keptUp(s, r, all)
}

// generationOpened holds when the new instances of a system's newest generation are prepared.
func generationOpened(s *State, system string) string {
	if g := s.Gens.Ref(SystemKey(system, s.Systems.At(system).Generation)); g == nil || !g.Opened {
		return "the generation is not prepared yet"
	}
	return ""
}

// mayEnd holds when nothing alive needs the obsolete instance r any more. all are the instances of its service. The
// caller checks generationOpened first, because that is cheaper than finding them.
func mayEnd(s *State, r Instance, all []Instance) string {
	if why := notReplaceable(s, r, all); why != "" {
		return why
	}
	for k := range s.Dependents.Prefix(r.Key + "|") {
		d := s.Instances.At(k[len(r.Key)+1:])
		if d.Phase.Alive() && !isStoppedAlone(s, &d, &r) {
			return fmt.Sprintf("%s depends on it and is %s", d.Service, d.Phase)
		}
	}
	if s.Version >= secondRelease && replaced(r, all) {
		return ""
	}
	place := r.Place() + "|"
	for k := range s.Dependents.Prefix(place) {
		if d := s.Instances.At(k[len(place):]); d.Phase.Alive() && !isStoppedAlone(s, &d, &r) {
			return fmt.Sprintf("%s depends on it and is %s", d.Service, d.Phase)
		}
	}
	return stopsAfter(s, r)
}

// stopsAfter applies activates_after in reverse: an obsolete instance stops after the obsolete instances that started
// after it. Only instances count that shared a generation with r and became obsolete no later. The order of one
// generation has no cycles, but the orders of two generations may contradict each other.
func stopsAfter(s *State, r Instance) string {
	prefix := afterKey(r.System, r.Service)
	for k := range s.Dependents.Prefix(prefix) {
		o := s.Instances.At(k[len(prefix):])
		together := o.Obsolete && r.First <= o.Last && o.Last <= r.Last
		if together && o.Phase.Alive() && o.Key != r.Key {
			return fmt.Sprintf("%s activates after it and is %s", o.Service, o.Phase)
		}
	}
	return ""
}

func dependenciesActive(s *State, r Instance) string {
	for _, on := range r.DependsOn {
		d, ok := s.Dependency(on)
		if !ok {
			return "a dependency is gone"
		}
		if d.Phase != Active && !(r.Phase == Sleeping && servedInPlace(s, on)) && !doesWithout(s, r, d) && !mayStartBeforeDependency(s, &r, &d) {
			return fmt.Sprintf("%s on %s is %s", d.Service, s.NodeName(d.Node), d.Phase)
		}
	}
	return ""
}

func afterActive(s *State, r Instance) string {
	for _, service := range r.After {
		if why := pendingJob(s, r.System, service); why != "" {
			return why
		}
		for _, o := range s.ServiceInstances(r.System, service) {
			if goesFirst(s, r, o) {
				return fmt.Sprintf("%s is %s", o.Service, o.Phase)
			}
		}
	}
	return ""
}

// goesFirst reports whether r has to wait for o, an instance of a service that it activates after.
func goesFirst(s *State, r, o Instance) bool {
	return !o.Job && !o.Obsolete && !o.Answers() && o.Halted == "" && !isDispensable(s, o) && !doesWithout(s, r, o)
}

// placeFree holds when no other instance of the same service, node and container is alive, other than siblings.
func placeFree(s *State, r Instance) string {
	for o := range s.refsUnder(r.System + "/" + r.Service + "/") {
		if o.Key != r.Key && o.Node == r.Node && o.Container == r.Container && o.Phase.Alive() && !beside(r, *o) && !mayCoexistOnOneNode(&r, o) {
			return fmt.Sprintf("the %s it replaces is %s", o.Service, o.Phase)
		}
	}
	return ""
}

// portsFree holds when no other live instance on the node has one of r's port numbers.
func portsFree(s *State, r Instance) string {
	for _, name := range SortedKeys(r.Spec.Ports) {
		n := r.Spec.Ports[name]
		for o := range s.PortHolders(r.Node, n) {
			if o.Key != r.Key && !beside(r, o) && !mayCoexistOnOneNode(&r, &o) && !s.SharesNumber(&r, &o, n) {
				return fmt.Sprintf("port %d is still %s of %s, which is %s", n, PortName(o, n), o.Service, o.Phase)
			}
		}
	}
	return ""
}

// PortName returns the name of the instance's port with the given number; "" if there is none.
func PortName(r Instance, number int) string {
	for _, name := range SortedKeys(r.Spec.Ports) {
		if r.Spec.Ports[name] == number {
			return name
		}
	}
	return ""
}

// noOtherHolder holds for a service that is not exclusive, and for an exclusive one when nothing of it is alive
// anywhere. An instance whose node is down counts as alive until the node is fenced, and its lease is over.
func noOtherHolder(s *State, r Instance) string {
	if !r.Exclusive {
		return ""
	}
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		slept := o.Slept && o.Claim == 0 && !o.MayRun // it was asleep when its node was lost
		if o.Key != r.Key && !overlap(r, o) && (o.Phase.Alive() || o.Phase == Lost && o.Node != r.Node && !s.Nodes.At(o.Node).Fenced && !slept) {
			return fmt.Sprintf("%s on %s may still be running", o.Service, s.NodeName(o.Node))
		}
	}
	return blockStartIfLeaseHeldElsewhere(s, r)
}

// overlap reports whether one of two exclusive instances replaces the other without stopping it first.
func overlap(a, b Instance) bool { return beside(a, b) || beside(b, a) }

// NodeName returns a node's name, or the beginning of its id when it is not a member any more.
func (s *State) NodeName(id string) string {
	if n, ok := s.Nodes.Get(id); ok {
		return n.Name
	}
	if r, ok := s.Removed.Get(id); ok {
		return r.Name
	}
	return id[:min(8, len(id))]
}

// CanSettle returns "" if the newest generation of a system is complete, else what it waits for. Every instance must be
// active or dispensable, and no obsolete instance may be alive on a node that is up.
func CanSettle(s *State, system string) string {
	for _, why := range unfinishedInstances(s, system) {
		return why
	}
	return ""
}

// unfinishedInstances yields the instances that keep the newest generation of a system from being complete, each with the reason.
func unfinishedInstances(s *State, system string) iter.Seq2[Instance, string] {
	return func(yield func(Instance, string) bool) {
		for k := range s.Unsettled.Prefix(system + "/") {
			r := s.Instances.At(instanceOfServiceKey(k))
			if why := whyUnfinished(s, r); why != "" && !yield(r, why) {
				return
			}
		}
	}
}

func whyUnfinished(s *State, r Instance) string {
	isFailedRun := r.Job && !r.Obsolete && r.Phase == Failed && !s.AwaitsJobs(r.System) // its failure was reported to its operator
	switch {
	case r.cycles() && r.OnDemand != nil || isFailedRun || isDispensable(s, r):
	case !r.Obsolete && r.Halted != "":
		return fmt.Sprintf("%s on %s is being stopped", r.Service, s.NodeName(r.Node))
	case r.AwaitsReload():
		return fmt.Sprintf("%s on %s has to reload its settings", r.Service, s.NodeName(r.Node))
	case !r.Obsolete && r.Phase == Active:
		return fmt.Sprintf("%s on %s has to prove itself", r.Service, s.NodeName(r.Node))
	case !r.Obsolete:
		return fmt.Sprintf("%s on %s is %s", r.Service, s.NodeName(r.Node), r.Phase)
	case r.Phase.Alive():
		return fmt.Sprintf("obsolete %s on %s is %s", r.Service, s.NodeName(r.Node), r.Phase)
	}
	return ""
}
