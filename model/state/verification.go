package state

import (
	"slices"
	"strings"
	"time"
)

// SnapshotVerdict is the result of restoring a snapshot into a scratch instance.
type SnapshotVerdict string

// Verdicts.
const (
	VerdictRunning  SnapshotVerdict = "running"  // its first verification has begun, so retention must keep it
	VerdictVerified SnapshotVerdict = "verified" // it loaded, and has the fingerprint of its source
	VerdictBad      SnapshotVerdict = "bad"      // it did not
	VerdictUntried  SnapshotVerdict = "untried"  // the node lacked something, so nothing is known about the snapshot
)

// Verification is the last attempt to restore a snapshot into a scratch instance.
type Verification struct {
	Verdict SnapshotVerdict `cbor:"1,keyasint"` // "": there was none
	Node    string          `cbor:"2,keyasint"`
	At      time.Time       `cbor:"3,keyasint"`
	Took    time.Duration   `cbor:"4,keyasint,omitempty"`
	Reason  string          `cbor:"5,keyasint,omitempty"` // why it is bad or untried
}

// Bad reports whether the snapshot failed its verification.
func (s Snapshot) Bad() bool { return s.Verification.Verdict == VerdictBad }

// RecordVerification stores a result with every snapshot of the component that has the same content.
type RecordVerification struct {
	Key          string       `cbor:"1,keyasint"` // in State.Snapshots
	ID           string       `cbor:"2,keyasint"`
	Verification Verification `cbor:"3,keyasint"`
}

func (RecordVerification) command() {}

func (t *tx) recordVerification(c RecordVerification) Result {
	v := c.Verification
	tried, ok := t.s.Snapshots.Get(c.Key)
	component := tried.CustodyKey()
	switch {
	case t.s.Version < VerificationVersion:
		return refuse(ErrInvalid, "verifications need version %d of State", VerificationVersion)
	case !slices.Contains([]SnapshotVerdict{VerdictRunning, VerdictVerified, VerdictBad, VerdictUntried}, v.Verdict) || v.At.IsZero() || len(v.Reason) > MaxVerificationReason:
		return refuse(ErrInvalid, "a verification needs a verdict, a time, and a reason of at most %d bytes", MaxVerificationReason)
	case !ok || tried.ID != c.ID:
		return refuse(ErrStale, "the snapshot has been dropped")
	case !slices.ContainsFunc(t.s.ServiceInstances(tried.System, tried.Service), func(r Instance) bool { return r.Node == v.Node }): // a verdict steers take-overs
		return refuse(ErrStale, "%s is not on %s", tried.Service, t.s.NodeName(v.Node))
	}
	for _, snap := range t.s.ComponentSnapshots(component) {
		if snap.sameContent(tried) {
			t.s.Snapshots = t.s.Snapshots.Set(snap.Key(), snap.after(v))
		}
	}
	return Result{}
}

func (s Snapshot) sameContent(o Snapshot) bool { return s.ID == o.ID && s.Facts == o.Facts }

// after returns the snapshot with the result of an attempt. One that could not be made clears neither a success nor a failure.
func (s Snapshot) after(v Verification) Snapshot {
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

// withKnownVerdict returns a new snapshot with what the catalogue knows of its content, whatever its proposer claims.
func withKnownVerdict(s *State, snap Snapshot) Snapshot {
	same, _ := s.lastSnapshot(snap.CustodyKey(), snap.sameContent)
	snap.Verification, snap.Proven = same.Verification, same.Proven
	if len(snap.Server)+len(snap.Schema) > maxOrigin {
		snap.Server, snap.Schema = "", ""
	}
	return snap
}

// BriefReason fits a reason into a Verification. It keeps both ends: the one says what was done, the other why it failed.
func BriefReason(text string) string {
	const gap, half = " ... ", MaxVerificationReason/2 - 3
	text = strings.ReplaceAll(text, "\n", "; ")
	if len(text) > MaxVerificationReason {
		text = text[:half] + gap + text[len(text)-half:]
	}
	return strings.ToValidUTF8(text, "")
}
