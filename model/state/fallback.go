package state

import (
	"fmt"
	"slices"
	"time"
)

// Attempt is a take-over whose service has not become active yet. No write has been acknowledged on its timeline, so it
// can be given up for another copy, or for the data on the old node.
type Attempt struct {
	Timeline string    `cbor:"1,keyasint"`
	Snapshot uint64    `cbor:"2,keyasint"` // generation of the copy that is being tried
	First    uint64    `cbor:"3,keyasint"` // generation of the copy that was tried first
	At       time.Time `cbor:"4,keyasint"` // of the take-over

	// From is the old node, and OldTimeline and OldUsed are of its custody. Overwritten says that a restore has begun there since.
	From        string `cbor:"5,keyasint"`
	OldTimeline string `cbor:"6,keyasint,omitempty"`
	OldUsed     bool   `cbor:"7,keyasint,omitempty"`
	Overwritten bool   `cbor:"8,keyasint,omitempty"`

	Manual bool `cbor:"9,keyasint,omitempty"`  // a person asked for it
	Final  bool `cbor:"10,keyasint,omitempty"` // no other copy is tried
	// To and Why are those of the last FallBack.
	To  string `cbor:"11,keyasint,omitempty"`
	Why string `cbor:"12,keyasint,omitempty"`

	// Failed says that an instance has failed since the take-over. RejectedBy is the node that blames the present copy.
	Failed     bool   `cbor:"13,keyasint,omitempty"`
	RejectedBy string `cbor:"14,keyasint,omitempty"`
	// RemoteFailed is that of the last report of a failure. Since Version 17.
	RemoteFailed bool `cbor:"15,keyasint,omitempty" json:",omitempty"`
}

// TakingOver reports whether c.Attempt is under way. It is not while a deployment has the data on another timeline.
func (c Custody) TakingOver() bool {
	return c.Attempt.Timeline != "" && c.Attempt.Timeline == c.Timeline
}

// MayReturnTo reports whether a take-over is under way, and node still has the data that it replaces.
func (c Custody) MayReturnTo(node string) bool {
	return c.TakingOver() && c.Attempt.From == node && !c.Attempt.Overwritten
}

// FallBack gives up the attempt of a take-over, for another attempt or for the data on the old node.
type FallBack struct {
	Component string    `cbor:"1,keyasint"`           // key in State.Custody
	Timeline  string    `cbor:"2,keyasint"`           // of the attempt
	Snapshot  uint64    `cbor:"3,keyasint,omitempty"` // generation to try; 0: the old node gets custody back
	To        string    `cbor:"4,keyasint,omitempty"` // the node that should try it; "": the same one
	Final     bool      `cbor:"5,keyasint,omitempty"`
	Why       string    `cbor:"6,keyasint"`
	At        time.Time `cbor:"7,keyasint"`
}

func (FallBack) command() {}

// CanFallBack returns "" if the command may be applied now, else why not.
func CanFallBack(s *State, c FallBack) string {
	held := s.Custody.At(c.Component)
	if !held.TakingOver() || held.Timeline != c.Timeline {
		return "that take-over is not under way"
	}
	system, service, container := SplitCustodyKey(c.Component)
	old := held.Attempt.From
	for _, r := range s.ServiceInstances(system, service) {
		switch {
		case r.Phase == Starting: // its report would bring custody
			return fmt.Sprintf("%s on %s is starting", service, s.NodeName(r.Node))
		case !r.Obsolete && r.Managed && r.Node != old && r.Spec.Timeline != held.Timeline:
			return "the generation has not been adapted to it yet"
		}
	}
	switch {
	case c.Snapshot != 0 && (c.Snapshot > held.Attempt.First || !s.Snapshots.Has(SnapshotKey(system, service, container, c.Snapshot))):
		return fmt.Sprintf("snapshot %d is no copy from before the take-over", c.Snapshot)
	case c.Snapshot == 0 && (!held.MayReturnTo(old) || !s.IsMember(old) || s.Nodes.At(old).Down):
		return fmt.Sprintf("%s is not back with its data", s.NodeName(old))
	}
	return ""
}

// fallBack gives no lease back: the old node claims its start like any other, through the gates.
func (t *tx) fallBack(c FallBack) Result {
	if why := CanFallBack(t.s, c); why != "" {
		return refuse(ErrStale, "%s", why)
	}
	a := t.s.Custody.At(c.Component).Attempt
	system, service, container := SplitCustodyKey(c.Component)
	dropTimeline(t.s, c.Component, a.Timeline)
	if c.Snapshot == 0 {
		putCustody(t.s, c.Component, Custody{Node: a.From, Epoch: t.index, Timeline: a.OldTimeline, Used: a.OldUsed})
		forgetLoss(t.s, c.Component, a.From)
		return Result{Value: a.OldTimeline}
	}
	a.To, a.Why, a.Final, a.Failed, a.RejectedBy = c.To, cut(c.Why, MaxOutput), c.Final, true, ""
	a.RemoteFailed = false
	snap := t.fetchable(t.s.Snapshots.At(SnapshotKey(system, service, container, c.Snapshot)))
	t.rebaseLoss(a, snap)
	return t.attempt(a, snap, c.At)
}

// firstAttempt returns the attempt that replaces a node's custody with a snapshot.
func firstAttempt(held Custody, node string, snap Snapshot, at time.Time) Attempt {
	a := Attempt{First: snap.Generation, At: at, From: node, OldTimeline: held.Timeline, OldUsed: held.Used}
	a.Overwritten = IsMirror(held.Carrier) // the disk ends with its last state, so there is no way back
	return a
}

// attempt gives custody to a snapshot, on a new timeline.
func (t *tx) attempt(a Attempt, snap Snapshot, at time.Time) Result {
	a.Timeline, a.Snapshot = TakenOver(t.index, snap), snap.Generation
	if t.s.Version >= CopiesVersion { // the age of the data limits the next take-over
		at = snap.At
	}
	setCustody(t.s, snap.CustodyKey(), Custody{Snapshot: snap.ID, Epoch: t.index, Timeline: a.Timeline, Attempt: a}, at)
	return Result{Value: a.Timeline}
}

// dropTimeline removes the entries with which an attempt's timeline began, so that neither a restore nor a rollback takes
// them for the newest data. The entry that they repeat gets their holders.
func dropTimeline(s *State, component, timeline string) {
	for _, again := range slices.Backward(s.ComponentSnapshots(component)) {
		if again.Timeline != timeline {
			continue
		}
		s.Snapshots = s.Snapshots.Delete(again.Key())
		if original, ok := s.SnapshotByID(component, again.ID); ok {
			for _, id := range again.Holders {
				original.Holders = withHolder(original.Holders, id)
			}
			s.Snapshots = s.Snapshots.Set(original.Key(), original)
		}
	}
}

// noteAttempt records what the new phase of r means for a take-over of its state.
func noteAttempt(s *State, r Instance, failure Report) {
	if !r.Managed {
		return
	}
	c := s.Custody.At(r.CustodyKey())
	switch {
	case r.Phase == Restoring && r.Node == c.Attempt.From:
		c.Attempt.Overwritten = true
	case !c.TakingOver() || r.Obsolete || r.Spec.Timeline != c.Timeline:
		return
	case r.Phase == Failed && failure.Unloadable:
		c.Attempt.Failed, c.Attempt.RejectedBy = true, r.Node
	case r.Phase == Failed:
		c.Attempt.Failed = true
		c.Attempt.RemoteFailed = failure.RemoteFailed
	case r.Phase == Restored:
		c.Attempt.RejectedBy = ""
	default:
		return
	}
	putCustody(s, r.CustodyKey(), c)
}

// predatesTakeOver reports whether r was composed before the take-over that is under way, as the target of a move. If r became active,
// its successor would load the copy again, over r's writes.
func predatesTakeOver(s *State, r InstanceSpec) bool {
	c := s.Custody.At(r.CustodyKey())
	return s.Version >= CopiesVersion && c.TakingOver() && r.Spec.Timeline != c.Timeline
}

// Abandoned reports whether r was composed for a take-over whose timeline the data have left. The next adaptation replaces it.
func Abandoned(s *State, r InstanceSpec) bool {
	return s.Version >= FallBackVersion && WasTakenOver(r.Spec.Timeline) && r.Spec.Timeline != s.Custody.At(r.CustodyKey()).NextTimeline()
}
