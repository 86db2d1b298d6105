package state

import (
	"slices"
	"strings"
	"time"
)

// SnapshotVerdict is the result of restoring a snapshot into a scratch instance.
type SnapshotVerdict string

// The possible results of a snapshot's test restore.
const (
	VerdictRunning  SnapshotVerdict = "running"  // the snapshot's first verification is in progress, so retention must keep it
	VerdictVerified SnapshotVerdict = "verified" // the snapshot loaded, and its fingerprint matches the source data
	VerdictBad      SnapshotVerdict = "bad"      // the snapshot did not load, or its fingerprint differs
	VerdictUntried  SnapshotVerdict = "untried"  // the node could not run the verification, so nothing is known about the snapshot
)

// Verification is the last attempt to restore a snapshot into a scratch instance.
type Verification struct {
	Verdict SnapshotVerdict `cbor:"1,keyasint"` // empty if the snapshot was never verified
	Node    string          `cbor:"2,keyasint"`
	At      time.Time       `cbor:"3,keyasint"`
	Took    time.Duration   `cbor:"4,keyasint,omitempty"`
	Reason  string          `cbor:"5,keyasint,omitempty"` // why the test restore failed or could not run
}

// Bad reports whether the snapshot failed its verification.
func (s Snapshot) Bad() bool { return s.Verification.Verdict == VerdictBad }

// RecordVerification is the command that stores the result of a test restore on every snapshot of the component with the same content.
type RecordVerification struct {
	Key          string       `cbor:"1,keyasint"` // the snapshot's key in State.Snapshots
	ID           string       `cbor:"2,keyasint"`
	Verification Verification `cbor:"3,keyasint"`
}

func (RecordVerification) command() {}

func (t *tx) recordSnapshotVerification(c RecordVerification) Result {
	v := c.Verification
	tried, ok := t.s.Snapshots.Get(c.Key)
	component := tried.CustodyKey()
	switch {
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "verifications need version %d of State", thirdRelease)
	case !slices.Contains([]SnapshotVerdict{VerdictRunning, VerdictVerified, VerdictBad, VerdictUntried}, v.Verdict) || v.At.IsZero() || len(v.Reason) > MaxVerificationReason:
		return refuse(ErrInvalid, "a verification needs a verdict, a time, and a reason of at most %d bytes", MaxVerificationReason)
	case !ok || tried.ID != c.ID:
		return refuse(ErrStale, "the snapshot has been dropped")
	case !slices.ContainsFunc(t.s.ServiceInstances(tried.System, tried.Service), func(r Instance) bool { return r.Node == v.Node }): // only the service's own nodes may report, because the verdict decides which snapshot a failover uses
		return refuse(ErrStale, "%s is not on %s", tried.Service, t.s.NodeName(v.Node))
	}
	for _, snap := range t.s.ComponentSnapshots(component) {
		if snap.hasSameContent(tried) {
			t.s.Snapshots = t.s.Snapshots.Set(snap.Key(), snap.withVerification(v))
		}
	}
	return Result{}
}

func (s Snapshot) hasSameContent(o Snapshot) bool { return s.ID == o.ID && s.Facts == o.Facts }

// withVerification returns the snapshot updated with a test restore's result. An attempt that could not run clears no earlier success or failure.
func (s Snapshot) withVerification(v Verification) Snapshot {
	switch {
	case v.Verdict == VerdictVerified:
		s.Proven = v.At
	case v.Verdict == VerdictBad:
		s.Proven = time.Time{}
	case s.Bad():
		v.Verdict, v.Reason = VerdictBad, s.Verification.Reason
	}
	s.Verification = v
	return s
}

// withEarlierVerificationResult gives a new snapshot the verification result of an earlier one with the same content. Any proposed result is ignored.
func withEarlierVerificationResult(s *State, snap Snapshot) Snapshot {
	same, _ := s.lastSnapshot(snap.CustodyKey(), snap.hasSameContent)
	snap.Verification, snap.Proven = same.Verification, same.Proven
	if len(snap.Server)+len(snap.Schema) > maxOrigin {
		snap.Server, snap.Schema = "", ""
	}
	return snap
}

// BriefReason shortens text to fit Verification.Reason. It cuts out the middle, because the start names the action and the end gives the cause.
func BriefReason(text string) string {
	const gap, half = " ... ", MaxVerificationReason/2 - 3
	text = strings.ReplaceAll(text, "\n", "; ")
	if len(text) > MaxVerificationReason {
		text = text[:half] + gap + text[len(text)-half:]
	}
	return strings.ToValidUTF8(text, "")
}
