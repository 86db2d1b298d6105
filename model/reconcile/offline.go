package reconcile

import (
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides what an offline node does: one that reaches no quorum, or is marked down. It cannot write to the raft log, but keeps serving: it
// restarts instances that crash or hang, and wakes on-demand services. It starts nothing new, and stops nothing.

// AsServed returns s with the phases of an offline node's instances corrected to what that node knows. An instance that the cluster marked as lost is
// active or asleep as before, and an instance whose start could not be reported is active.
func AsServed(s *state.State, self string, own Own) *state.State {
	local := *s
	for key, r := range s.Instances.Prefix(self + "/") {
		if phase := phaseWhileOffline(s, r, own); phase != r.Phase {
			r.Phase = phase
			local.Instances = local.Instances.Set(key, r)
		}
	}
	return &local
}

func phaseWhileOffline(s *state.State, r state.Instance, own Own) state.Phase {
	lost := r.Phase == state.Lost || r.Phase == state.Planned || r.Phase == state.Prepared
	sleeps := r.Slept && (lost || r.Phase == state.Sleeping || r.Phase == state.Stopping)
	switch {
	case lost && r.ServedIn != 0 && !r.Slept && r.Halted == "": // the instance keeps serving, even if it has a replacement on another node
		return state.Active
	case r.Obsolete || r.Halted != "" || r.Job || r.IsJob() || r.Trial || !hasCurrentData(s, r):
	case !r.Slept && Deployed(s, r): // do not treat a newly deployed instance as active: a rollback of its data needs a record of whether clients reached it
	case (sleeps || r.Phase == state.Starting) && own.Processes[r.Key].Running && !own.Busy[r.Key]:
		return state.Active
	case sleeps:
		return state.Sleeping
	}
	return r.Phase
}

// hasCurrentData reports whether the instance needs no data, or its node owns the data on the timeline that the instance expects.
func hasCurrentData(s *state.State, r state.Instance) bool {
	c := s.Custody.At(r.CustodyKey())
	return !r.Managed || c.Node == r.Node && c.Timeline == r.Spec.Timeline
}

// Behind reports whether the node runs a process that was started after s, and that s does not list. In that case s is too old to act on.
func Behind(s *state.State, own Own) bool {
	for key, p := range own.Processes {
		if p.Running && p.Claim > s.Index && !s.Instances.At(key).Answers() {
			return true
		}
	}
	return false
}

// NextOffline returns the steps that a node without a quorum should take now. s must come from AsServed. No step writes to the Raft log.
func NextOffline(s *state.State, self string, own Own, now time.Time) (steps []Step, wake time.Time) {
	o := offlinePlanner{turn: &turn{s: s, own: own, now: now}, isStarting: map[string]bool{}}
	for _, r := range s.Instances.Prefix(self + "/") {
		switch {
		case r.Phase == state.Active && own.Processes[r.Key].Running:
			if _, ill := own.Unwell[r.Key]; ill && !own.Busy[r.Key] && o.mayStart(r) && !state.NeedsOtherNodes(s, r) {
				o.unwell(r)
			}
		case r.OnDemand != nil && own.Processes[r.Key].Done && !o.called(r): // the on-demand program has exited by itself, and no client is waiting
		case r.Phase == state.Active, r.Phase == state.Starting, r.Phase == state.Sleeping && o.called(r):
			o.startWithDependencies(r)
		}
	}
	return o.steps, o.wake
}

type offlinePlanner struct {
	*turn
	isStarting map[string]bool // caches the results of startWithDependencies, by instance key
}

// startWithDependencies starts an instance, after its dependencies on this node. It reports whether the instance is about to run.
func (o offlinePlanner) startWithDependencies(r state.Instance) bool {
	if coming, seen := o.isStarting[r.Key]; seen {
		return coming
	}
	o.isStarting[r.Key] = false
	f, p := o.failure(r), o.own.Processes[r.Key]
	switch {
	case o.own.Busy[r.Key]:
	case p.Running || p.Armed || StaysDown(r.InstanceSpec, p) || !o.mayStart(r) || !o.due(f):
		return false
	case !o.awaitsDependency(r):
		o.add(Step{Kind: StepRepair, Instance: r.Key, Reason: "the service's process is no longer running"})
	}
	o.isStarting[r.Key] = f.Attempts == 0 // dependents do not wait for a dependency that keeps failing
	return o.isStarting[r.Key]
}

func (o offlinePlanner) awaitsDependency(r state.Instance) (waits bool) {
	for _, on := range r.DependsOn {
		if d, ok := o.s.Dependency(on); ok && d.Node == r.Node && o.startWithDependencies(d) {
			waits = true
		}
	}
	return waits
}

// mayStart reports whether it is safe to start an instance without first recording a claim in the raft log.
func (o offlinePlanner) mayStart(r state.Instance) bool {
	switch {
	case r.Halted != "" || r.Exit != nil || r.Job || r.IsJob() || r.HasUsedItsStart() || r.Obsolete && r.Phase != state.Active:
		return false
	case r.Phase != state.Active && r.Phase != state.Starting && r.Phase != state.Sleeping:
		return false
	case !hasCurrentData(o.s, r) || o.conflictsWithRunning(r):
		return false
	case !r.Exclusive:
		return true
	}
	permit, held := o.own.Permits[r.LeaseKey()]
	return held && o.s.Index >= permit.Mark && o.mayRun(r) && o.isInstanceDataReady(r)
}

// isInstanceDataReady reports whether all data whose files the instance uses is on its node, and is not being saved or restored.
func (o offlinePlanner) isInstanceDataReady(r state.Instance) bool {
	for _, key := range o.s.LeaseGroup(r.LeaseKey()) {
		for _, d := range o.s.ServiceInstances(state.SplitLeaseKey(key)) {
			if d.Managed && d.Node == r.Node && (d.Moving() || o.s.Custody.At(d.CustodyKey()).Node != r.Node) {
				return false
			}
		}
	}
	return true
}

// conflictsWithRunning reports whether a process that runs or starts on this node must not run beside r. When online, Apply checks this instead.
func (o offlinePlanner) conflictsWithRunning(r state.Instance) bool {
	inTheWay := func(key string) bool {
		other := o.s.Specs.Ref(key)
		switch {
		case key == r.Key:
			return false
		case other == nil:
			return r.Exclusive
		case other.System == r.System && other.Service == r.Service:
			if r.PerNode && other.PerNode && r.Index != other.Index { // instances with different indexes may run together, whatever their versions
				return false
			}
			return r.Alone || state.WhyAlone(r.InstanceSpec, *other) != ""
		}
		for _, port := range other.Spec.Ports {
			if state.PortName(r, port) != "" {
				return true
			}
		}
		return false
	}
	for key := range o.own.instancesInUse() {
		if inTheWay(key) {
			return true
		}
	}
	return slices.ContainsFunc(o.steps, func(st Step) bool { return inTheWay(st.Instance) })
}

// instancesInUse yields the keys of the instances that are running or have a step in progress. It may yield a key twice.
func (own Own) instancesInUse() iter.Seq[string] {
	return func(yield func(string) bool) {
		for key, p := range own.Processes {
			if p.Running && !yield(key) {
				return
			}
		}
		for key, busy := range own.Busy {
			if busy && !strings.HasPrefix(key, packagePrefix) && !yield(key) {
				return
			}
		}
	}
}
