package agent

import (
	"context"
	"maps"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// goneEvery is how often the files of states are looked for: somebody may have deleted them, or not mounted their disk.
const goneEvery = 5 * time.Second

// watchStates looks for the states of what is active here. Without it, a service whose data are gone would be "active" until its next start.
func (i *instances) watchStates(ctx context.Context) {
	suspects := map[string]bool{}
	for range wait.Ticks(ctx, goneEvery) {
		s, gone := i.cfg.Replica.State(), map[string]string{}
		for r := range i.active(s) {
			if r.Obsolete || i.own.busy(r.Key) || i.isMirrorUnavailable(r.InstanceSpec) {
				continue
			}
			if err := i.checkStateDir(ctx, s, r); err != nil {
				gone[r.Key] = err.Error()
			} else if err := i.watchHostPath(ctx, s, r.InstanceSpec); err != nil {
				gone[r.Key] = err.Error()
			}
		}
		i.tellGone(s, suspects, gone)
		suspects = map[string]bool{}
		for inst := range gone {
			suspects[inst] = true
		}
	}
}

// tellGone records the states that were missing in two checks in a row. One miss may be a state in transit between two steps.
func (i *instances) tellGone(s *state.State, suspects map[string]bool, gone map[string]string) {
	sure := maps.Clone(gone)
	maps.DeleteFunc(sure, func(inst, _ string) bool { return !suspects[inst] })
	before := i.own.setGone(sure)
	for inst, why := range sure {
		if before[inst] == "" {
			i.cfg.emit("unhealthy", s.Instances.At(inst).InstanceSpec, "%s", why)
		}
	}
	if !maps.Equal(before, sure) {
		for _, m := range i.modules {
			m.changed()
		}
		i.wake()
	}
}

// setGone notes why the states of some instances are not there, and returns what was noted before.
func (o *own) setGone(gone map[string]string) (before map[string]string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before, o.gone = o.gone, maps.Clone(gone)
	return before
}

// busy reports whether a step of an instance is under way.
func (o *own) busy(inst string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, busy := o.running[inst]
	return busy
}

// tellAbsent marks active instances as degraded if their state is missing or they are being repaired. o.mu is held.
func (o *own) tellAbsent(s *state.State, out map[string]Observation) {
	for inst, why := range o.gone {
		if ob := out[inst]; ob.Trouble == "" && s.Instances.At(inst).Phase == state.Active {
			ob.Health, ob.Trouble = "degraded", why
			out[inst] = ob
		}
	}
	for inst, step := range o.running {
		if _, seen := out[inst]; !seen && step.kind == reconcile.StepRepair && s.Instances.At(inst).Phase == state.Active {
			out[inst] = Observation{Health: "degraded", Trouble: "the service has exited or does not answer, and is being started again"}
		}
	}
}

// tellUnmet marks active instances as degraded until they are ready after a boot, of which State knows nothing. o.mu is held.
func (o *own) tellUnmet(s *state.State, out map[string]Observation) {
	if o.seen == nil { // they may have outlived the agent before
		return
	}
	for inst, r := range s.Instances.Refs(o.node + "/") {
		if o.met[inst] || r.Phase != state.Active || r.IsJob() || r.Halted != "" || o.blind[r.Spec.Type] != nil {
			continue
		}
		if ob := out[inst]; ob.Trouble == "" && !ob.Done {
			ob.Health, ob.Trouble = "degraded", "the service has not started yet"
			out[inst] = ob
		}
	}
}
