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

// startWarning is the key of a warning for the user who deploys an instance. Warnings do not fail the deployment.
type startWarning struct{ instance, about string }

// The topics of start warnings, for startWarning.about.
const (
	topicWaiting     = "its check"
	topicPorts       = "its ports"
	topicProgress    = "its progress"
	topicPreparation = "its preparation"
)

// liveWarning returns the current text of a warning about a running program, or "" once the warning no longer applies.
type liveWarning func(pid int) string

// skippedSnapshot is the warning that the data of a service, which is its topic, got no snapshot before the update.
type skippedSnapshot string

// preparationWait describes the snapshot that an instance is waiting for before it can start. It is not a warning, and is shown only if the wait is long.
type preparationWait struct {
	text  string
	since time.Time
}

const slowPreparationThreshold = 2 * time.Second

// addStartWarnings adds the start warnings to the observations, and deletes the warnings that no longer apply.
func (i *instances) addStartWarnings(s *state.State, all map[string]Observation) {
	for k, warning := range i.warnings.Range {
		key := k.(startWarning)
		ob, observed := all[key.instance]
		if waits, isPreparation := warning.(preparationWait); isPreparation {
			if time.Since(waits.since) > slowPreparationThreshold {
				ob.Trouble, ob.WaitsForSnapshot = waits.text, true
				all[key.instance] = ob
			}
			continue
		}
		text, _ := warning.(string)
		if skipped, isSkip := warning.(skippedSnapshot); isSkip {
			text = string(skipped)
			if ob.SkippedSnapshots == nil {
				ob.SkippedSnapshots = map[string]string{}
			}
			ob.SkippedSnapshots[key.about] = text
		}
		live, isLive := warning.(liveWarning)
		if isLive && ob.Running {
			text = live(ob.PID)
		}
		_, progressing := i.warnings.Load(startWarning{key.instance, topicProgress})
		switch {
		case !s.Instances.Has(key.instance) || text == "" && ob.Running:
			i.warnings.Delete(key)
		case key.about == topicWaiting && progressing: // skip this warning, because it names a time limit that has since been extended
		case observed && text != "":
			ob.StartWarning = strings.TrimPrefix(ob.StartWarning+"; "+text, "; ")
			ob.StartIncomplete = ob.StartIncomplete || isLive || progressing || key.about == topicWaiting
			ob.Progressing = progressing
			all[key.instance] = ob
		}
	}
}

// slowStartThreshold is the time after which users are told what a start is waiting for, so that they need not wait for its deadline.
const slowStartThreshold = 15 * time.Second

// withSlowStartWarnings returns a context in which a start warns why it takes long, and why it continues after its health check has used up its
// retries; see plan.StartPatience. Call end after the start.
func (i *instances) withSlowStartWarnings(ctx context.Context, s *state.State, r state.InstanceSpec, in activate.Instance) (_ context.Context, end func()) {
	h := i.healthCheckOf(&r)
	if r.Replicates {
		return ctx, func() {}
	}
	key, began, usual := startWarning{r.Key, topicWaiting}, time.Now(), plan.StartDeadline(r.Spec, h)
	goal, kind, quiet := "ready", "warning", slowStartThreshold
	if h != nil {
		goal = "healthy"
		kind = "unhealthy"
		quiet = max(slowStartThreshold, h.StartPeriod)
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
		if age != emittedAt { // a health check whose output varies must not flood the events
			emittedAt = age
			i.cfg.emit(kind, r, "%s", text)
		}
	}
	return process.WithFailedProbes(ctx, warn), func() { i.warnings.Delete(key) }
}
