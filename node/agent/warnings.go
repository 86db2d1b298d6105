package agent

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// startWarning identifies something that the person who deploys an instance should know, and that does not fail it.
type startWarning struct{ instance, about string }

// tellWarnings adds the warnings to the observations, and forgets those of instances that are gone.
func (i *instances) tellWarnings(s *state.State, all map[string]Observation) {
	for key, text := range i.warnings.Range {
		inst := key.(startWarning).instance
		if ob, observed := all[inst]; !s.Instances.Has(inst) {
			i.warnings.Delete(key)
		} else if observed {
			ob.StartWarning = strings.TrimPrefix(ob.StartWarning+"; "+text.(string), "; ")
			all[inst] = ob
		}
	}
}

// warnOfSlowStart says why a start goes on after the retries of its check: see plan.StartPatience. Call end after the start.
func (i *instances) warnOfSlowStart(ctx context.Context, s *state.State, r state.InstanceSpec, in activate.Instance) (end func()) {
	usual := plan.StartDeadline(r.Spec, i.healthOf(&r))
	check, ok := i.modules.of(r.Spec.Type).Module.(activate.HealthChecker)
	if !ok || in.Spec.StartDeadline <= usual {
		return func() {}
	}
	key := startWarning{r.Key, "its check"}
	ctx, cancel := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	waiting.Go(func() {
		if wait.For(ctx, usual); ctx.Err() != nil {
			return
		}
		if err := check.Check(ctx, in); err != nil && ctx.Err() == nil {
			text := fmt.Sprintf("not healthy after %v: %s. It may be migrating data, so it gets %v; start_deadline sets another time, and isonomia abort ends a deploy",
				usual, i.withoutSecrets(s, r, err.Error()), in.Spec.StartDeadline)
			i.warnings.Store(key, text)
			i.cfg.emit("unhealthy", r, "%s", text)
		}
	})
	return func() {
		cancel()
		waiting.Wait()
		i.warnings.Delete(key)
	}
}
