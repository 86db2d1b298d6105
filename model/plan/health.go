package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Docker's defaults for a HEALTHCHECK.
const (
	defaultImageHealthInterval = 30 * time.Second
	defaultImageHealthTimeout  = 30 * time.Second
	defaultImageHealthRetries  = 3
)

// Upper limits for the health check settings that an image asks for.
const (
	maxImageHealthWait    = 24 * time.Hour
	maxImageHealthRetries = 1000
)

// UsesImageHealth reports whether the HEALTHCHECK of an instance's image applies, if it has one. That check is stored in the package, not in the
// spec.
func UsesImageHealth(r *state.InstanceSpec) bool {
	l := &r.Spec.Launch
	return l.Image && !l.Supervision.NoImageHealth && !r.Job && !r.IsJob() && (r.Spec.Health == nil || r.Spec.Health.Inherits())
}

// ImageHealth returns an image's health check, with the times that the model overrides. It returns nil if the image has no check.
func ImageHealth(spec state.Spec, ofImage state.HealthSpec) *state.HealthSpec {
	h := *cmp.Or(spec.Health, &state.HealthSpec{})
	if h.Command = ofImage.Command; h.Command == nil {
		return nil
	}
	bounded := func(d time.Duration) time.Duration { return min(max(d, 0), maxImageHealthWait) }
	h.Interval = cmp.Or(h.Interval, bounded(ofImage.Interval), defaultImageHealthInterval)
	h.Timeout = cmp.Or(h.Timeout, bounded(ofImage.Timeout), min(defaultImageHealthTimeout, cmp.Or(spec.StartWait, types.StartDeadline)))
	h.StartPeriod = cmp.Or(h.StartPeriod, bounded(ofImage.StartPeriod))
	h.Retries = cmp.Or(h.Retries, min(max(ofImage.Retries, 0), maxImageHealthRetries), defaultImageHealthRetries)
	return &h
}

// StartDeadline returns how long a start with the health check h may take. The default is extended to the time that Docker would allow.
func StartDeadline(spec state.Spec, h *state.HealthSpec) time.Duration {
	if h == nil || spec.StartWait != types.StartDeadline {
		return spec.StartWait
	}
	return max(spec.StartWait, min(h.StartPeriod+time.Duration(h.Retries)*h.Interval, maxImageHealthWait))
}

// How long a container may set up or migrate its data before its health check must pass.
const (
	firstSetupTimeout    = 2 * time.Minute // applies in a system's first deployment, where a wrong health check is more likely than a migration
	dataMigrationTimeout = 30 * time.Minute
)

// StartPatience is like StartDeadline, but gives more time to a container that can change data. Its health check was written for Docker, which only
// marks a container as unhealthy. Killing a migration may leave data that neither version can use.
func StartPatience(s *state.State, r state.InstanceSpec, h *state.HealthSpec) time.Duration {
	deadline := StartDeadline(r.Spec, h)
	onlyLabels := r.Spec.Launch.Container.Enabled && h != nil && h.Retries > 0 && r.Spec.StartWait == types.StartDeadline
	switch {
	case !onlyLabels || !canChangePersistentData(s, r) || OnlyMoves(s, s.Instances.At(r.Key)):
		return deadline
	case wasNeverDeployed(s, r.System):
		return max(deadline, firstSetupTimeout)
	}
	return max(deadline, dataMigrationTimeout)
}

// wasNeverDeployed reports whether no deployment of a system has succeeded yet. Unlike HasNothingToGoBackTo, it is false after an undeploy.
func wasNeverDeployed(s *state.State, system string) bool {
	settled, ok := s.Intent(system, s.Systems.At(system).Settled)
	return query.HasNothingToGoBackTo(s, system) && (!ok || settled.Kind == state.KindAuto)
}

func canChangePersistentData(s *state.State, r state.InstanceSpec) bool {
	writes := func(r state.InstanceSpec) bool { return len(r.Spec.Launch.Writes()) > 0 } // also to host paths that get no snapshots
	return writes(r) || timelines.ReachesData(s, r) || slices.ContainsFunc(r.DependsOn, func(on string) bool {
		d, _ := s.Dependency(on)
		return writes(d.InstanceSpec)
	})
}

// UnreadyAfter is how long a program runs without becoming ready before its node reports that: see model/state/unready.go.
const UnreadyAfter = 30 * time.Second

// NeedsUnreadyReport reports whether r's node must report r as not ready once its program has run for UnreadyAfter.
func NeedsUnreadyReport(s *state.State, r *state.Instance) bool {
	return s.MayBeUnready(r) && !r.IsUnready() && (RunsWhileUnready(s, r) || s.HoldsUpDependents(r))
}

// RunsWhileUnready reports whether r's start has no deadline. The container has failed in a first deployment, which has nothing to
// go back to. It may be unhealthy until its owner has completed a setup page, so it keeps running, as under Docker.
func RunsWhileUnready(s *state.State, r *state.Instance) bool {
	return s.MayBeUnready(r) && r.Spec.Launch.Container.Enabled && r.Retry > 0 && s.IsStuckAtFirstDeployment(r.System)
}

// DeadlineWithSetUp returns the deadline of r's start, given its usual one. If dependents start before r is ready, they get time to
// set r up. A model that allows a start less than UnreadyAfter keeps its deadline.
func DeadlineWithSetUp(s *state.State, r *state.Instance, usual time.Duration) time.Duration {
	if usual < UnreadyAfter || !s.MayBeUnready(r) || !r.IsUnready() && !s.HoldsUpDependents(r) {
		return usual
	}
	return UnreadyAfter + max(usual, firstSetupTimeout)
}
