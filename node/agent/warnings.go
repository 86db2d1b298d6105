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

// What warnings are about.
const (
	aboutWaiting     = "its check"
	aboutPorts       = "its ports"
	aboutProgress    = "its progress"
	aboutPreparation = "its preparation"
)

// liveWarning returns the text of a warning about a running program; "" once it no longer holds.
type liveWarning func(pid int) string

// preparation is what an instance that has not started waits for. It is no warning, and is told only once it takes long.
type preparation struct {
	text  string
	since time.Time
}

const slowPreparation = 2 * time.Second

// tellWarnings adds the warnings to the observations, and forgets those that are over.
func (i *instances) tellWarnings(s *state.State, all map[string]Observation) {
	for k, warning := range i.warnings.Range {
		key := k.(startWarning)
		ob, observed := all[key.instance]
		if waits, isPreparation := warning.(preparation); isPreparation {
			if time.Since(waits.since) > slowPreparation {
				ob.Trouble = waits.text
				all[key.instance] = ob
			}
			continue
		}
		text, _ := warning.(string)
		live, isLive := warning.(liveWarning)
		if isLive && ob.Running {
			text = live(ob.PID)
		}
		_, progressing := i.warnings.Load(startWarning{key.instance, aboutProgress})
		switch {
		case !s.Instances.Has(key.instance) || text == "" && ob.Running:
			i.warnings.Delete(key)
		case key.about == aboutWaiting && progressing: // it names a time that has passed
		case observed && text != "":
			ob.StartWarning = strings.TrimPrefix(ob.StartWarning+"; "+text, "; ")
			ob.StartIncomplete = ob.StartIncomplete || isLive || progressing || key.about == aboutWaiting
			ob.Progressing = progressing
			all[key.instance] = ob
		}
	}
}

// slowStart is when people are told what a start waits for, so that they need not wait for its deadline.
const slowStart = 15 * time.Second

// warningOfSlowStart returns a context in which a start says why it takes long, and why it goes on after the retries of
// its check: see plan.StartPatience. Call end after the start.
func (i *instances) warningOfSlowStart(ctx context.Context, s *state.State, r state.InstanceSpec, in activate.Instance) (_ context.Context, end func()) {
	h := i.healthOf(&r)
	if r.Replicates {
		return ctx, func() {}
	}
	key, began, usual := startWarning{r.Key, aboutWaiting}, time.Now(), plan.StartDeadline(r.Spec, h)
	goal, kind, quiet := "ready", "warning", slowStart
	if h != nil {
		goal = "healthy"
		kind = "unhealthy"
		quiet = max(slowStart, h.StartPeriod)
	}
	var emittedAt time.Duration
	warn := func(err error) {
		age, outlook := quiet, "The time limit is"
		if isExtended := in.Spec.StartDeadline > usual; isExtended && time.Since(began) >= usual {
			age, outlook = usual, "It may be migrating data, so the time limit is"
		}
		if time.Since(began) < age || age >= in.Spec.ReadyWithin() {
			return
		}
		text := fmt.Sprintf("not %s after %v: %s. %s %v; start_deadline sets another limit, and isonomia abort ends a deploy",
			goal, age, i.withoutSecrets(s, r, err.Error()), outlook, in.Spec.ReadyWithin())
		i.warnings.Store(key, text)
		if age != emittedAt { // a check whose output varies must not flood the events
			emittedAt = age
			i.cfg.emit(kind, r, "%s", text)
		}
	}
	return process.WithFailedProbes(ctx, warn), func() { i.warnings.Delete(key) }
}
