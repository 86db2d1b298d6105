package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/schedule"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// CutOff is the reason for the failure of a run whose process disappeared without an exit code.
const CutOff = "its run was cut off, and it is not known how far it came"

// rest puts an instance to sleep if it is idle or has exited by itself, and fails a broken run. It reports whether it added a step.
func (t *turn) rest(r state.Instance) bool {
	p := t.own.Processes[r.Key]
	if f := t.failure(r); r.IsJob() && !p.Running && !p.Done && !r.Obsolete && r.Halted == "" {
		t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: cmp.Or(f.Reason, CutOff)})
		return true
	}
	if r.IsJob() && p.Running && r.OnDemand.MaxAge > 0 {
		end := p.Since.Add(r.OnDemand.MaxAge)
		if !t.now.Before(end) {
			t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: fmt.Sprintf("it still ran after %v, which is all that it may take", r.OnDemand.MaxAge)})
			return true
		}
		t.wakeAt(end)
	}
	done := p.Done && !t.called(r)
	if r.OnDemand == nil || !done && !t.own.Idle[r.Key] || state.CanSleep(t.s, r) != "" {
		return false
	}
	why := fmt.Sprintf("the service has not been used for %v", r.OnDemand.Idle)
	if done {
		why = "the program has exited on its own"
	}
	t.add(Step{Kind: StepSleep, Instance: r.Key, Generation: t.generation(r), Reason: why})
	return true
}

// firstStep returns the step that makes an instance active. A scheduled job does not run just because its state was restored.
func (t *turn) firstStep(r state.Instance) StepKind {
	if r.IsJob() && r.Phase == state.Restored && !r.Run.Open() {
		if due, _ := t.run(r); due.IsZero() {
			return StepTake
		}
	}
	return StepStart
}

// RunsOut reports whether a change must wait for the current run of a scheduled job before it stops anything. A
// deployment, a new secret and a drain wait. A rollback, a restart and the loss of a node do not.
func RunsOut(s *state.State, old state.Instance) bool {
	if !old.Obsolete || !old.IsJob() || old.Phase != state.Starting && old.Phase != state.Active {
		return false
	}
	g, _ := s.Generation(old.System, s.Systems.At(old.System).Generation)
	isLost := func(key string) bool { n, ok := s.Nodes.Get(s.Specs.At(key).Node); return !ok || n.Down || n.Left }
	return g.Kind == state.KindDeploy || g.Kind == state.KindAdapt && slices.Contains(g.Gone, old.Key) && !slices.ContainsFunc(g.Gone, isLost)
}

// worn restarts an instance that is too old or too large and never idle, if that causes no downtime.
func (t *turn) worn(r state.Instance) {
	why := t.own.Worn[r.Key]
	if _, ill := t.own.Unwell[r.Key]; ill || why == "" || r.Obsolete || r.Halted != "" || r.Trial || state.WhyAlone(r.InstanceSpec, r.InstanceSpec) != "" {
		return
	}
	t.add(Step{Kind: StepRestart, Instance: r.Key, Reason: why})
}

// asleep wakes a sleeping instance if a client or a dependent needs it. If its dependencies sleep too, it reports the
// call, so that their nodes start them first.
func (t *turn) asleep(r state.Instance) {
	if r.Obsolete || r.Halted != "" {
		return
	}
	run, missed := t.run(r)
	if r.Run.Open() { // a manual run has its own arguments, so it does not replace a scheduled run
		run, missed = time.Time{}, 0
	}
	p := t.own.Processes[r.Key] // it is running if it was armed and a client connected
	called := t.called(r) || p.Running || !run.IsZero() || r.OnDemand == nil || r.Run.Open()
	by := state.NeededBy(t.s, r.InstanceSpec)
	switch {
	case (called || by != "") && state.CanStart(t.s, r) == "":
		if t.blockedByLeftover(r) || !t.mayRun(r) || !t.due(t.own.Failures[r.Key]) {
			return
		}
		why := "a client or another service needs the sleeping service"
		switch {
		case r.OnDemand == nil:
			why = "the service no longer runs on demand"
		case missed > 0:
			why = fmt.Sprintf("the run scheduled for %s is due, and %d earlier runs were missed", run.Format(time.DateTime), missed)
		case !run.IsZero():
			why = fmt.Sprintf("the run scheduled for %s is due", run.Format(time.DateTime))
		case !called:
			why = by + " needs it"
		}
		t.add(Step{Kind: StepStart, Instance: r.Key, Claim: state.Starting, Generation: t.generation(r), Run: run, Reason: why})
	case (called || by != "") && state.CanRestore(t.s, r) == "":
		if !t.blockedByLeftover(r) && t.due(t.failure(r)) {
			t.add(Step{Kind: StepRestore, Instance: r.Key, Claim: state.Restoring, Generation: t.generation(r), Reason: "the sleeping service is needed, and its data must be restored from a snapshot"})
		}
	case !called && state.CanStore(t.s, r) == "" && !othersAlive(t.s, r):
		t.add(Step{Kind: StepSave, Instance: r.Key, Claim: state.Saving, Generation: t.generation(r), Reason: "it sleeps"})
	case !called && !p.Armed && !t.own.Armless[r.Key] && armable(t.s, r):
		t.add(Step{Kind: StepArm, Instance: r.Key, Reason: "it sleeps"})
	case called != r.Called:
		t.add(Step{Kind: StepCall, Instance: r.Key, Reason: "its clients are waiting: " + state.CanStart(t.s, r)})
	}
}

// othersAlive reports whether another instance of r's service may be writing to the state. A successor sleeps from the start,
// while the instance that it replaces can still be awake.
func othersAlive(s *state.State, r state.Instance) bool {
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool { return o.Key != r.Key && o.Phase.Alive() })
}

// armable reports whether the keeper may start a sleeping instance without a claim. It must be safe to run twice, and
// no dependency may sleep. It then does not wait for the log, and wakes even without an agent or a leader.
func armable(s *state.State, r state.Instance) bool {
	if !wakes(r) || r.Exclusive || r.Managed || !r.Spec.Floating {
		return false
	}
	for _, on := range r.DependsOn {
		if d, ok := s.Dependency(on); !ok || d.Phase != state.Active || d.OnDemand != nil {
			return false
		}
	}
	return true
}

// run returns the scheduled time of the run that must begin now (zero: none), and how many earlier runs were missed.
func (t *turn) run(r state.Instance) (due time.Time, missed int) {
	next := NextRun(r.OnDemand)
	if next == nil {
		return time.Time{}, 0
	}
	if due, missed = schedule.Last(next, r.Passed, t.now); due.IsZero() {
		if at := next(r.Passed); !at.IsZero() {
			t.wakeAt(at)
		}
		return due, 0
	}
	return due, missed - 1
}

// NextRun returns a function that computes the next scheduled run after a time; nil for an instance without a schedule.
func NextRun(d *state.OnDemand) func(time.Time) time.Time {
	if !d.Timed() {
		return nil
	}
	zone := time.UTC
	if d.TimeZone != "" {
		var err error
		if zone, err = schedule.Zone(d.TimeZone); err != nil {
			return nil // only a later release knows it
		}
	}
	if d.Every > 0 {
		return schedule.Every(d.Every, zone)
	}
	table, err := schedule.Parse(d.Schedule)
	if err != nil {
		return nil // cannot happen: the parser refuses such a model
	}
	return table.In(zone)
}

// called reports whether a client waits at an address of the instance.
func (t *turn) called(r state.Instance) bool {
	for _, n := range r.Spec.Ports {
		if t.own.Callers[n] {
			return true
		}
	}
	return false
}
