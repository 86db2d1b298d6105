package plan

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// UnreadyAfter is how long a program runs without becoming ready before its node reports that: see model/state/unready.go.
const UnreadyAfter = 30 * time.Second

// ReportsUnreadyAt returns the age of r's program at which its node reports Unready; ok is false if no report is needed.
func ReportsUnreadyAt(s *state.State, r *state.Instance) (age time.Duration, ok bool) {
	if !s.MayBeUnready(r) || r.IsUnready() {
		return 0, false
	}
	return UnreadyAfter, RunsWhileUnready(s, r) || s.HoldsUpDependents(r)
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
