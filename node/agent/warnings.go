package agent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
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

// warningOfSlowStart returns a context in which a start says why it takes long, and why it goes on after the retries of
// its check: see plan.StartPatience. Call end after the start.
func (i *instances) warningOfSlowStart(ctx context.Context, s *state.State, r state.InstanceSpec, in activate.Instance) (_ context.Context, end func()) {
	h := i.healthOf(&r)
	if h == nil || r.Replicates {
		return ctx, func() {}
	}
	key, began, usual := startWarning{r.Key, "its check"}, time.Now(), plan.StartDeadline(r.Spec, h)
	var emittedAt time.Duration
	warn := func(err error) {
		age, outlook := max(slowStart, h.StartPeriod), "It gets"
		if isExtended := in.Spec.StartDeadline > usual; isExtended && time.Since(began) >= usual {
			age, outlook = usual, "It may be migrating data, so it gets"
		}
		if time.Since(began) < age || age >= in.Spec.ReadyWithin() {
			return
		}
		text := fmt.Sprintf("not healthy after %v: %s. %s %v; start_deadline sets another time, and isonomia abort ends a deploy",
			age, i.withoutSecrets(s, r, err.Error()), outlook, in.Spec.ReadyWithin())
		i.warnings.Store(key, text)
		if age != emittedAt { // a check whose output varies must not flood the events
			emittedAt = age
			i.cfg.emit("unhealthy", r, "%s", text)
		}
	}
	return process.WithFailedProbes(ctx, warn), func() { i.warnings.Delete(key) }
}
