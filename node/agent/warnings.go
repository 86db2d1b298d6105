package agent

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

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

// slowStart is when people are told what the health check of a start says, so that they need not wait for its deadline.
const slowStart = 15 * time.Second

// warnOfSlowStart says why a start takes long, and why it goes on after the retries of its check: see plan.StartPatience.
// Call end after the start.
func (i *instances) warnOfSlowStart(ctx context.Context, s *state.State, r state.InstanceSpec, in activate.Instance) (end func()) {
	check, ok := i.modules.of(r.Spec.Type).Module.(activate.HealthChecker)
	h := i.healthOf(&r)
	if !ok || h == nil || r.Replicates {
		return func() {}
	}
	key, began, usual := startWarning{r.Key, "its check"}, time.Now(), plan.StartDeadline(r.Spec, h)
	ctx, cancel := context.WithCancel(ctx)
	warnAfter := func(age time.Duration, outlook string) {
		if age >= in.Spec.ReadyWithin() {
			return
		}
		if wait.Until(ctx, began.Add(age)); ctx.Err() != nil {
			return
		}
		if err := check.Check(ctx, in); err != nil && ctx.Err() == nil {
			text := fmt.Sprintf("not healthy after %v: %s. %s %v; start_deadline sets another time, and isonomia abort ends a deploy",
				age, i.withoutSecrets(s, r, err.Error()), outlook, in.Spec.ReadyWithin())
			i.warnings.Store(key, text)
			i.cfg.emit("unhealthy", r, "%s", text)
		}
	}
	var waiting sync.WaitGroup
	waiting.Go(func() {
		warnAfter(max(slowStart, h.StartPeriod), "It gets")
		if in.Spec.StartDeadline > usual {
			warnAfter(usual, "It may be migrating data, so it gets")
		}
	})
	return func() {
		cancel()
		waiting.Wait()
		i.warnings.Delete(key)
	}
}
