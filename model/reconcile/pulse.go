package reconcile

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Minimum times for which a primary must be faulty or stalled before it counts as failed, whatever its take_over setting says.
const (
	minPrimaryFaultDuration  = 3 * time.Second  // a restart after a crash takes this long
	minPrimaryStallDuration  = 10 * time.Second // a busy machine may stall for this long
	minRecoveryStallDuration = time.Minute      // crash recovery reports progress only once per WAL segment
	// healthyTimeToForgetFaults is how long a primary must serve before its faults are forgotten, because a primary in a crash loop also serves briefly.
	healthyTimeToForgetFaults = 3 * time.Second
)

// Pulse accumulates a primary's health checks (Vitals) into the times for which it has failed, stalled or served. Time without checks does not count.
type Pulse struct {
	failed, stalled, served time.Duration
	fault                   string
	last                    state.Vitals
}

// After returns p updated with one more health check, which covers the duration step.
func (p Pulse) After(v state.Vitals, step time.Duration) Pulse {
	if p.stalled += step; v.Stall == "" || v.Progress != p.last.Progress {
		p.stalled = 0
	}
	switch {
	case v.Fault != "":
		p.failed, p.served, p.fault = p.failed+step, 0, v.Fault
	case v.Recovers || p.stalled > 0:
		p.served = 0
	default:
		p.served += step
	}
	if p.last = v; p.Steady() {
		p.failed = 0
	}
	return p
}

// Steady reports whether the primary has served without a break for long enough that its earlier faults are forgotten.
func (p Pulse) Steady() bool { return p.served >= healthyTimeToForgetFaults }

// Ails reports whether the last health check found the primary faulty, stalled or recovering.
func (p Pulse) Ails() bool { return p.last != state.Vitals{} }

// Falters reports whether the primary may be about to fail.
func (p Pulse) Falters() bool { return p.last.Fault != "" || p.stalled > 0 }

// Failure returns why the primary cannot commit, once that has lasted longer than its policy allows. Otherwise it returns "".
func (p Pulse) Failure(policy state.StatePolicy) string {
	patience := cmp.Or(max(policy.TakeOver, 0), snapshots.DefaultPromotion)
	switch {
	case p.last.Fault != "" && p.failed >= max(patience, minPrimaryFaultDuration):
		return p.fault
	case p.stalled >= max(patience, minPrimaryStallDuration) && (!p.last.Recovers || p.stalled >= minRecoveryStallDuration):
		return p.last.Stall
	}
	return ""
}

// Cause returns the machine-readable cause that goes with the text of Failure.
func (p Pulse) Cause() state.PrimaryCause { return cmp.Or(p.last.Cause, state.PrimaryFaulty) }

// WatchedPrimary returns the instance that should accept a server's commits on a node. ok is false while the server is stopped on purpose, and while
// a deployment starts a new version: its failure causes a rollback, because it would fail on a replica too.
func WatchedPrimary(s *state.State, component, node string) (r state.Instance, ok bool) {
	r, _ = ReplicatedServer(s, component)
	all := s.Replication.At(component)
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	onTrial := Deployed(s, r) && in.Kind != state.KindAuto && !all.Promoting
	starts := (r.Phase == state.Starting || r.Phase == state.Failed) && !r.Obsolete && !onTrial
	return r, r.Node == node && all.Primary == node && r.Halted == "" && (r.Phase == state.Active || starts)
}
