package plan

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Restart names instances that start anew although nothing about them changed. A restart is an update to the same version: the new
// instance starts beside the old one where that is possible.
type Restart struct {
	Services []string
	Node     string // id: only there; "" = everywhere
	Index    *int   // only that one of the siblings; nil = all
	// Useless says that the old instances do not serve anyway, so the new ones skip their trial.
	Useless bool
	Args    []string // for the run of a job
	// Recreated names those of the Services whose containers also get a new writable layer.
	Recreated []string

	finished []state.Slot // instances of other services that run again
}

// with returns a copy of r, which may be nil, that also restarts these services.
func (r *Restart) with(services ...string) *Restart {
	more := *cmp.Or(r, &Restart{})
	more.Services = slices.Concat(more.Services, services)
	return &more
}

func (r *Restart) of(i state.InstanceSpec) bool {
	return r.names(i.Service) && (r.Node == "" || r.Node == i.Node) && (r.Index == nil || *r.Index == i.Index) || r != nil && slices.Contains(r.finished, i.Slot())
}

func (r *Restart) names(service string) bool { return r != nil && slices.Contains(r.Services, service) }

// Restarting returns the plan that starts instances of the newest intent anew.
func Restarting(parse config.Parser, s *state.State, in state.Intent, what Restart) (diff.Plan, config.Diagnostics) {
	return replan(parse, s, in, func(again *Compose) { again.Restart = &what })
}

// RestartingByHand is Restarting for a person's command. It also starts the services of a Compose project that are stopped. Unless noDeps is set, it
// also restarts the services that name a restarted one in restart_with.
func RestartingByHand(parse config.Parser, s *state.State, in state.Intent, what Restart, noDeps bool) (diff.Plan, config.Diagnostics) {
	return replan(parse, s, in, func(again *Compose) {
		if !noDeps && what.Node == "" {
			what.Services = withRestartingDependents(again.Model, what.Services)
		}
		again.Restart, again.Halt = &what, maps.Collect(maps.All(again.Halt))
		for _, name := range what.Services {
			if what.Node == "" && again.Model.FollowsDocker(again.Model.Service(name)) {
				again.Halt[name] = false
			}
		}
	})
}

// UndoingRestarts returns the plan that keeps the running instances which the generations from first on were to replace. ok is false unless that plan
// keeps the predecessor of the instance refused.
func UndoingRestarts(parse config.Parser, s *state.State, in state.Intent, first uint64, refused state.Instance) (p diff.Plan, ok bool) {
	instances := s.SystemInstances(in.System)
	running := map[state.Slot]state.InstanceSpec{}
	for _, r := range instances {
		if r.Obsolete && r.Phase == state.Active && r.First < first && r.Last+1 >= first {
			running[r.Slot()] = r.InstanceSpec
		}
	}
	p, diags := replan(parse, s, in, func(again *Compose) {
		for _, r := range instances {
			if old, isReplaced := running[r.Slot()]; isReplaced && !r.Obsolete {
				again.Prefer = append(again.Prefer, old)
			} else if !r.Obsolete {
				again.Prefer = append(again.Prefer, r.InstanceSpec)
			}
		}
	})
	return p, !diags.HasErrors() && slices.ContainsFunc(p.Added, func(r state.InstanceSpec) bool { return r.Key == running[refused.Slot()].Key })
}

func withRestartingDependents(m *config.Model, services []string) []string {
	return withDependents(m, services, func(s *config.Service) []string { return s.RestartWith })
}

// replan composes the stored model of an intent again, with the inputs that adjust sets, and returns what changes.
func replan(parse config.Parser, s *state.State, in state.Intent, adjust func(*Compose)) (diff.Plan, config.Diagnostics) {
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return diff.Plan{}, diags
	}
	again := composeParsed(s, in, m)
	adjust(&again)
	manifest, diags := again.Run()
	if diags.HasErrors() {
		return diff.Plan{}, diags
	}
	return adjustment(s, in, manifest), nil
}

// restarted returns Spec.Restarted for r: the next generation if r is restarted now, else the value of its predecessor.
func (c *composer) restarted(r state.InstanceSpec) uint64 {
	if c.in.Restart.of(r) {
		return c.in.State.Systems.At(r.System).Generation + 1
	}
	on := serviceOn{r.Service, r.Node}
	if generation, preferred := c.restarts[r.Slot()]; preferred {
		return generation
	}
	for _, old := range c.existing[on] {
		if !old.Obsolete && old.Index == r.Index {
			return old.Spec.Restarted
		}
	}
	return 0
}

// RestartAfter returns how long r's health check must keep failing before r is restarted. ever is false if r is never restarted.
func RestartAfter(r state.InstanceSpec) (after time.Duration, ever bool) {
	// A server is only reported: a restart would wait for its databases, which cannot be prepared while it hangs.
	if r.Spec.Launch.Supervision.Restart == state.RestartNo || r.Replicates {
		return types.RestartAfter, false
	}
	if h := r.Spec.Health; h != nil {
		return cmp.Or(h.RestartAfter, types.RestartAfter), h.RestartAfter >= 0
	}
	return types.RestartAfter, true
}

// StartWithin returns how long r may take to start.
func StartWithin(r state.InstanceSpec) time.Duration {
	return cmp.Or(r.Spec.StartWait, types.StartDeadline)
}
