package snapshots

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	verificationInterval   = 24 * time.Hour
	InconclusiveRetryDelay = 10 * time.Minute
	// remoteVerificationInterval applies to snapshots that must be downloaded from a backup remote, which providers charge for.
	remoteVerificationInterval = 7 * verificationInterval
	// After a verification, wait verificationCooldownFactor times its duration. Otherwise frequent schema changes would cause constant verifications.
	verificationCooldownFactor = 10
	// verificationDelayAfterStart keeps a verification from competing with the deployment that has just started the service.
	verificationDelayAfterStart = 10 * time.Second
)

// Verifiable reports whether snapshots of a service type can be restored in isolation from production. Third-party modules and systemd units decide
// for themselves where they write.
func Verifiable(typ string) bool { return typ != types.Dysnomia && typ != types.SystemdUnit }

// LastJudged returns the newest snapshot of a component whose verification has finished.
func LastJudged(s *state.State, component string) (state.Snapshot, bool) {
	return s.NewestSnapshot(component, func(snap state.Snapshot) bool {
		return snap.Verification.Verdict != "" && snap.Verification.Verdict != state.VerdictRunning
	})
}

// DueVerification returns the snapshot of an instance's data that its node should verify now, if there is one.
func DueVerification(s *state.State, r state.Instance, now time.Time) (state.Snapshot, bool) {
	settled := r.Phase == state.Sleeping || r.Phase == state.Active && (r.Slept || hasElapsed(verificationDelayAfterStart, r.At, now))
	if !r.Managed || r.Obsolete || !settled || s.Previews.At(r.System).IsTemporary() || hasJustBegunDeploying(s, r.System, now) {
		return state.Snapshot{}, false
	}
	snaps := slices.DeleteFunc(s.ComponentSnapshots(r.CustodyKey()), func(snap state.Snapshot) bool { return snap.Kind().IsStray() })
	if len(snaps) == 0 || slices.ContainsFunc(snaps, func(snap state.Snapshot) bool {
		return !hasElapsed(min(verificationCooldownFactor*snap.Verification.Took, verificationInterval), snap.Verification.At, now)
	}) {
		return state.Snapshot{}, false
	}
	for _, snap := range snaps {
		if snap.Verification.Verdict == state.VerdictRunning { // This snapshot's verification was interrupted, so repeat it.
			return snap, true
		}
	}
	newest := snaps[len(snaps)-1]
	judged, ok := LastJudged(s, r.CustodyKey())
	if !ok || hasElapsed(verificationResultLifetime(judged, newest), judged.Verification.At, now) {
		return newest, true
	}
	good, ok := s.NewestSnapshot(r.CustodyKey(), func(snap state.Snapshot) bool { return !snap.Bad() })
	return good, ok && newest.Bad() && good.Verification.Verdict == "" // a restore needs to know which is the last good snapshot
}

// hasJustBegunDeploying reports whether a system's deployment began in the last minutes. Verifying snapshots then would lengthen its outage.
func hasJustBegunDeploying(s *state.State, system string, now time.Time) bool {
	const atMost = 5 * time.Minute
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	g, _ := s.Generation(system, sys.Generation)
	return in.Outcome == state.Running && !hasElapsed(atMost, g.At, now)
}

// verificationResultLifetime returns how long the verification result of the snapshot judged also counts for the newest snapshot.
func verificationResultLifetime(judged, newest state.Snapshot) time.Duration {
	imported := judged.Kind() == state.SnapshotImported || newest.Kind() == state.SnapshotImported
	switch {
	case !Verifiable(newest.Type):
		return verificationInterval
	case judged.Verification.Verdict == state.VerdictUntried:
		return InconclusiveRetryDelay
	case judged.Generation != newest.Generation && (judged.Bad() || imported || judged.Server != newest.Server || judged.Schema != newest.Schema):
		return 0
	case newest.Remote != "" && judged.Verification.Verdict == state.VerdictVerified:
		return remoteVerificationInterval
	}
	return verificationInterval
}

// hasElapsed reports whether d has passed since a time. A time that lies d or more ahead also counts, so that a wrong clock blocks nothing.
func hasElapsed(d time.Duration, since, now time.Time) bool { return now.Sub(since).Abs() >= d }
