package reconcile

import (
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A node is offline while it reaches no quorum, or is marked down. It can claim nothing then, but keeps serving what
// it served before: it restarts what crashes or hangs, and wakes what sleeps. Nothing new starts, and nothing ends.

// AsServed returns s with the phases of an offline node's instances as that node knows them. An instance that was lost
// with the node is active or asleep as before, and one that has started without a report is active.
func AsServed(s *state.State, self string, own Own) *state.State {
	local := *s
	for key, r := range s.Instances.Prefix(self + "/") {
		if phase := servedPhase(s, r, own); phase != r.Phase {
			r.Phase = phase
			local.Instances = local.Instances.Set(key, r)
		}
	}
	return &local
}

func servedPhase(s *state.State, r state.Instance, own Own) state.Phase {
	lost := r.Phase == state.Lost || r.Phase == state.Planned || r.Phase == state.Prepared
	sleeps := r.Slept && (lost || r.Phase == state.Sleeping || r.Phase == state.Stopping)
	switch {
	case lost && r.ServedIn != 0 && !r.Slept && r.Halted == "": // also one that has a spare elsewhere
		return state.Active
	case r.Obsolete || r.Halted != "" || r.Job || r.IsJob() || r.Trial || !hasItsData(s, r):
	case !r.Slept && Deployed(s, r): // a rollback of the data must know whether clients have reached it
	case (sleeps || r.Phase == state.Starting) && own.Processes[r.Key].Running && !own.Busy[r.Key]:
		return state.Active
	case sleeps:
		return state.Sleeping
	}
	return r.Phase
}

// hasItsData reports whether the files on an instance's node are the state that it is to serve.
func hasItsData(s *state.State, r state.Instance) bool {
	c := s.Custody.At(r.CustodyKey())
	return !r.Managed || c.Node == r.Node && c.Timeline == r.Spec.Timeline
}

// Behind reports whether the node runs a process that was claimed after s, and that s does not know. Then s is too old to act on.
func Behind(s *state.State, own Own) bool {
	for key, p := range own.Processes {
		if p.Running && p.Claim > s.Index && !s.Instances.At(key).Answers() {
			return true
		}
	}
	return false
}

// Offline is NextOffline without the time to call again.
func Offline(s *state.State, self string, own Own, now time.Time) (steps []Step) {
	steps, _ = NextOffline(s, self, own, now)
	return steps
}

// NextOffline is Next for a node that is offline. s comes from AsServed. None of the steps needs the log.
func NextOffline(s *state.State, self string, own Own, now time.Time) (steps []Step, wake time.Time) {
	o := offline{turn: &turn{s: s, own: own, now: now}, coming: map[string]bool{}}
	for _, r := range s.Instances.Prefix(self + "/") {
		switch {
		case r.Phase == state.Active && own.Processes[r.Key].Running:
			if _, ill := own.Unwell[r.Key]; ill && !own.Busy[r.Key] && o.mayStart(r) && !state.NeedsOtherNodes(s, r) {
				o.unwell(r)
			}
		case r.OnDemand != nil && own.Processes[r.Key].Done && !o.called(r): // it has gone to sleep by itself
		case r.Phase == state.Active, r.Phase == state.Starting, r.Phase == state.Sleeping && o.called(r):
			o.bringUp(r)
		}
	}
	return o.steps, o.wake
}

type offline struct {
	*turn
	coming map[string]bool // the results of bringUp, by instance
}

// bringUp starts an instance after its dependencies on this node. It reports whether the instance is about to run.
func (o offline) bringUp(r state.Instance) bool {
	if coming, seen := o.coming[r.Key]; seen {
		return coming
	}
	o.coming[r.Key] = false
	f, p := o.failure(r), o.own.Processes[r.Key]
	switch {
	case o.own.Busy[r.Key]:
	case p.Running || p.Armed || StaysDown(r.InstanceSpec, p) || !o.mayStart(r) || !o.due(f):
		return false
	case !o.awaitsDependency(r):
		o.add(Step{Kind: StepRepair, Instance: r.Key, Reason: "the service's process is no longer running"})
	}
	o.coming[r.Key] = f.Attempts == 0 // a dependency that keeps failing must not keep its users down
	return o.coming[r.Key]
}

func (o offline) awaitsDependency(r state.Instance) (waits bool) {
	for _, on := range r.DependsOn {
		if d, ok := o.s.Dependency(on); ok && d.Node == r.Node && o.bringUp(d) {
			waits = true
		}
	}
	return waits
}

// mayStart reports whether an instance may start without a claim.
func (o offline) mayStart(r state.Instance) bool {
	switch {
	case r.Halted != "" || r.Job || r.IsJob() || r.Obsolete && r.Phase != state.Active:
		return false
	case r.Phase != state.Active && r.Phase != state.Starting && r.Phase != state.Sleeping:
		return false
	case !hasItsData(o.s, r) || o.collides(r):
		return false
	case !r.Exclusive:
		return true
	}
	permit, held := o.own.Permits[r.LeaseKey()]
	return held && o.s.Index >= permit.Mark && o.mayRun(r) && o.filesReady(r)
}

// filesReady reports whether the states whose files an instance uses are on its node, and are not being saved or restored.
func (o offline) filesReady(r state.Instance) bool {
	for _, key := range o.s.LeaseGroup(r.LeaseKey()) {
		for _, d := range o.s.ServiceInstances(state.SplitLeaseKey(key)) {
			if d.Managed && d.Node == r.Node && (d.Moving() || o.s.Custody.At(d.CustodyKey()).Node != r.Node) {
				return false
			}
		}
	}
	return true
}

// collides does the work of the gates: it reports whether a process that runs or starts here cannot run beside r.
func (o offline) collides(r state.Instance) bool {
	inTheWay := func(key string) bool {
		other := o.s.Specs.Ref(key)
		switch {
		case key == r.Key:
			return false
		case other == nil:
			return r.Exclusive
		case other.System == r.System && other.Service == r.Service:
			if r.PerNode && other.PerNode && r.Index != other.Index { // siblings, whatever the order of their updates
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
	for key := range o.own.inUse() {
		if inTheWay(key) {
			return true
		}
	}
	return slices.ContainsFunc(o.steps, func(st Step) bool { return inTheWay(st.Instance) })
}

// inUse yields the keys of the instances that run, or have a step under way. A key may come twice.
func (own Own) inUse() iter.Seq[string] {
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
