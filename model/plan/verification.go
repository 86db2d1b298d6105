package plan

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	verifyEvery  = 24 * time.Hour
	retryUntried = 10 * time.Minute
	// verifyRemoteEvery is for snapshots that have to be downloaded, which providers charge for.
	verifyRemoteEvery = 7 * verifyEvery
	// verifyRest times the duration of a verification pass before the state's next one. A schema may change all the time.
	verifyRest = 10
	// verifyAfterStart leaves the machine to a deployment that has just started the service.
	verifyAfterStart = 10 * time.Second
)

// Verifiable reports whether snapshots of a type can be restored where production is out of reach. Other people's modules
// and units choose for themselves where they write.
func Verifiable(typ string) bool { return typ != types.Dysnomia && typ != types.SystemdUnit }

// LastJudged returns the newest snapshot of a component whose verification has come to an end.
func LastJudged(s *state.State, component string) (state.Snapshot, bool) {
	return s.NewestSnapshot(component, func(snap state.Snapshot) bool {
		return snap.Verification.Verdict != "" && snap.Verification.Verdict != state.VerdictRunning
	})
}

// DueVerification returns the snapshot of an instance's state that its node should verify now.
func DueVerification(s *state.State, r state.Instance, now time.Time) (state.Snapshot, bool) {
	settled := r.Phase == state.Sleeping || r.Phase == state.Active && (r.Slept || passed(verifyAfterStart, r.At, now))
	if s.Version < state.VerificationVersion || !r.Managed || r.Obsolete || !settled || isUpdating(s, r.System, now) {
		return state.Snapshot{}, false
	}
	snaps := slices.DeleteFunc(s.ComponentSnapshots(r.CustodyKey()), func(snap state.Snapshot) bool { return snap.Kind().IsStray() })
	if len(snaps) == 0 || slices.ContainsFunc(snaps, func(snap state.Snapshot) bool {
		return !passed(min(verifyRest*snap.Verification.Took, verifyEvery), snap.Verification.At, now)
	}) {
		return state.Snapshot{}, false
	}
	for _, snap := range snaps {
		if snap.Verification.Verdict == state.VerdictRunning { // it was interrupted
			return snap, true
		}
	}
	newest := snaps[len(snaps)-1]
	judged, ok := LastJudged(s, r.CustodyKey())
	if !ok || passed(verdictLasts(judged, newest), judged.Verification.At, now) {
		return newest, true
	}
	good, ok := s.NewestSnapshot(r.CustodyKey(), func(snap state.Snapshot) bool { return !snap.Bad() })
	return good, ok && newest.Bad() && good.Verification.Verdict == "" // a restore will need to know the last good one
}

// isUpdating reports whether a deployment of the system has just begun. Verifying the snapshots ahead of it would lengthen its outage.
func isUpdating(s *state.State, system string, now time.Time) bool {
	const atMost = 5 * time.Minute
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	g, _ := s.Generation(system, sys.Generation)
	return in.Outcome == state.Running && !passed(atMost, g.At, now)
}

// verdictLasts returns for how long the verdict on one snapshot stands for the newest one too.
func verdictLasts(judged, newest state.Snapshot) time.Duration {
	imported := judged.Kind() == state.SnapshotImported || newest.Kind() == state.SnapshotImported
	switch {
	case !Verifiable(newest.Type):
		return verifyEvery
	case judged.Verification.Verdict == state.VerdictUntried:
		return retryUntried
	case judged.Generation != newest.Generation && (judged.Bad() || imported || judged.Server != newest.Server || judged.Schema != newest.Schema):
		return 0
	case newest.Remote != "" && judged.Verification.Verdict == state.VerdictVerified:
		return verifyRemoteEvery
	}
	return verifyEvery
}

// passed also counts a time that lies as far ahead, so that a clock that was wrong once suspends nothing.
func passed(d time.Duration, since, now time.Time) bool { return now.Sub(since).Abs() >= d }

// Verifier returns the node that verifies a snapshot on request: that of its service, or else a holder that is up; "" if
// there is none. r is the service's instance, with an empty key if it is not deployed.
func Verifier(s *state.State, snap state.Snapshot) (node string, r state.Instance) {
	for _, o := range s.ServiceInstances(snap.System, snap.Service) {
		if !o.Obsolete && o.Container == snap.Container {
			r = o
		}
	}
	trust := TrustIn(config.ParseKnown, s)
	trusted := slices.DeleteFunc(slices.Clone(snap.Holders), func(id string) bool { return !trust.Allows(id, snap.CustodyKey(), HoldTestRestore) })
	for _, id := range slices.Concat([]string{r.Node}, trusted, snap.Holders) { // the others have their copy, and get no more
		if n, ok := s.Nodes.Get(id); ok && !n.Down {
			return id, r
		}
	}
	return "", r
}
