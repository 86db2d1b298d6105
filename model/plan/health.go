package plan

import (
	"cmp"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Docker's defaults for a HEALTHCHECK.
const (
	imageInterval = 30 * time.Second
	imageTimeout  = 30 * time.Second
	imageRetries  = 3
)

// Bounds on what an image asks for.
const (
	maxImageWait    = 24 * time.Hour
	maxImageRetries = 1000
)

// UsesImageHealth reports whether the HEALTHCHECK of an instance's image counts, if there is one. It is in no spec: the
// package defines it.
func UsesImageHealth(r *state.InstanceSpec) bool {
	l := &r.Spec.Launch
	return l.Image && !l.Supervision.NoImageHealth && !r.Job && !r.IsJob() && (r.Spec.Health == nil || r.Spec.Health.Inherits())
}

// ImageHealth returns the check of an image with the times that the model gives; nil if the image has none.
func ImageHealth(spec state.Spec, ofImage state.HealthSpec) *state.HealthSpec {
	h := *cmp.Or(spec.Health, &state.HealthSpec{})
	if h.Command = ofImage.Command; h.Command == nil {
		return nil
	}
	bounded := func(d time.Duration) time.Duration { return min(max(d, 0), maxImageWait) }
	h.Interval = cmp.Or(h.Interval, bounded(ofImage.Interval), imageInterval)
	h.Timeout = cmp.Or(h.Timeout, bounded(ofImage.Timeout), min(imageTimeout, cmp.Or(spec.StartWait, types.StartDeadline)))
	h.StartPeriod = cmp.Or(h.StartPeriod, bounded(ofImage.StartPeriod))
	h.Retries = cmp.Or(h.Retries, min(max(ofImage.Retries, 0), maxImageRetries), imageRetries)
	return &h
}

// StartDeadline returns how long a start with the check h may take. The default grows to the time that Docker would allow.
func StartDeadline(spec state.Spec, h *state.HealthSpec) time.Duration {
	if h == nil || spec.StartWait != types.StartDeadline {
		return spec.StartWait
	}
	return max(spec.StartWait, min(h.StartPeriod+time.Duration(h.Retries)*h.Interval, maxImageWait))
}

// How long a container may work on its data before its check passes.
const (
	setupPatience     = 2 * time.Minute // in a system's first deploy, where a wrong check is likelier than a migration
	migrationPatience = 30 * time.Minute
)

// StartPatience is StartDeadline, but longer for a container that can change data. The retries of its check were written
// for Docker, where they only label it. A migration that is killed may leave data that neither version can use.
func StartPatience(s *state.State, r state.InstanceSpec, h *state.HealthSpec) time.Duration {
	deadline := StartDeadline(r.Spec, h)
	onlyLabels := r.Spec.Launch.Container.Enabled && h != nil && h.Retries > 0 && r.Spec.StartWait == types.StartDeadline
	switch {
	case !onlyLabels || !reachesData(s, r):
		return deadline
	case hasNeverRun(s, r.System):
		return max(deadline, setupPatience)
	}
	return max(deadline, migrationPatience)
}

// hasNeverRun also holds after the rollback of a first deploy.
func hasNeverRun(s *state.State, system string) bool {
	settled, ok := s.Intent(system, s.Systems.At(system).Settled)
	return !ok || settled.Kind == state.KindAuto && len(settled.Source.Files) == 0
}

// checkSupervision refuses what nodes of an earlier release would ignore.
func (c *composer) checkSupervision(s *config.Service, spec state.Spec) {
	if spec.Launch.Database != "" && c.in.State.Version < state.EngineVersion {
		c.fail(s.Range, fmt.Sprintf("service %q sets database, which not all nodes support yet", s.Name), upgradeHint)
	}
	h := s.Health
	isNew := h != nil && (h.Retries > 0 || h.StartPeriod > 0 || h.Command == nil && spec.Health.Inherits())
	shapesRequest := h != nil && h.Request != nil
	if version := c.in.State.Version; (isNew || spec.Launch.Supervision != state.Supervision{}) && version < state.SupervisionVersion || shapesRequest && version < state.VisitVersion {
		c.fail(s.Range, fmt.Sprintf("service %q uses restart, notify_access or a health check setting that not all nodes support yet", s.Name), upgradeHint)
	}
}
