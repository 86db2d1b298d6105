package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Attempt is a take-over (failover from a snapshot) whose service is not active yet. No write has been acknowledged on its timeline, so it can still
// be abandoned in favour of another snapshot, or of the data on the old node.
type Attempt struct {
	Timeline string    `cbor:"1,keyasint"`
	Snapshot uint64    `cbor:"2,keyasint"` // number of the snapshot that is being tried
	First    uint64    `cbor:"3,keyasint"` // number of the snapshot that was tried first
	At       time.Time `cbor:"4,keyasint"` // when the failover began

	// From is the failed node. OldTimeline and OldUsed come from its data ownership record (Custody). Overwritten is set once a restore has begun
	// there.
	From        string `cbor:"5,keyasint"`
	OldTimeline string `cbor:"6,keyasint,omitempty"`
	OldUsed     bool   `cbor:"7,keyasint,omitempty"`
	Overwritten bool   `cbor:"8,keyasint,omitempty"`

	Manual bool `cbor:"9,keyasint,omitempty"`  // a user requested the failover
	Final  bool `cbor:"10,keyasint,omitempty"` // no other snapshot will be tried after this one
	// To is the node for the next failover attempt, and Why is its reason. Both are copied from the latest FallBack command.
	To  string `cbor:"11,keyasint,omitempty"`
	Why string `cbor:"12,keyasint,omitempty"`

	// Failed is set if an instance has failed since the failover began. RejectedBy is the node that found the current snapshot unloadable.
	Failed     bool   `cbor:"13,keyasint,omitempty"`
	RejectedBy string `cbor:"14,keyasint,omitempty"`
	// RemoteFailed is set if the latest failure report said that a backup remote could not be read. Since Version 17.
	RemoteFailed bool `cbor:"15,keyasint,omitempty" json:",omitempty"`
	// Files is set only for a host path that is recovered from a backup. Since Version 26.
	Files FilesChoice `cbor:"16,keyasint,omitempty" json:",omitempty"`
}

// TakingOver reports whether the failover in c.Attempt is in progress. It is false while a deployment has put the data on another timeline.
func (c Custody) TakingOver() bool {
	return c.Attempt.Timeline != "" && c.Attempt.Timeline == c.Timeline
}

// MayReturnTo reports whether a failover away from node is in progress, and node's old data has not been overwritten.
func (c Custody) MayReturnTo(node string) bool {
	return c.TakingOver() && c.Attempt.From == node && !c.Attempt.Overwritten
}

// FallBack is the command that abandons a failover attempt, in favour of another snapshot or of the data on the old node.
type FallBack struct {
	Component string    `cbor:"1,keyasint"`           // the data's key in State.Custody
	Timeline  string    `cbor:"2,keyasint"`           // timeline of the attempt to abandon
	Snapshot  uint64    `cbor:"3,keyasint,omitempty"` // number of the snapshot to try next; 0 returns the data to the old node
	To        string    `cbor:"4,keyasint,omitempty"` // the node for the next attempt; empty means the same node
	Final     bool      `cbor:"5,keyasint,omitempty"`
	Why       string    `cbor:"6,keyasint"`
	At        time.Time `cbor:"7,keyasint"`
	// Files replaces Attempt.Files, unless it is empty. Since Version 26.
	Files FilesChoice `cbor:"8,keyasint,omitempty"`
}

func (FallBack) command() {}

// CanFallBack returns the reason why the command cannot be applied now, or "" if it can.
func CanFallBack(s *State, c FallBack) string {
	held := s.Custody.At(c.Component)
	if !held.TakingOver() || held.Timeline != c.Timeline {
		return "that take-over is not under way"
	}
	system, service, container := SplitCustodyKey(c.Component)
	old := held.Attempt.From
	for _, r := range s.ServiceInstances(system, service) {
		switch {
		case r.Phase == Starting: // reporting this instance as active would make its node the owner of the data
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

// abandonFailoverAttempt applies a FallBack. It does not return the lease to the old node, which must pass the usual preconditions to start the service.
func (t *tx) abandonFailoverAttempt(c FallBack) Result {
	if why := CanFallBack(t.s, c); why != "" {
		return refuse(ErrStale, "%s", why)
	}
	a := t.s.Custody.At(c.Component).Attempt
	system, service, container := SplitCustodyKey(c.Component)
	dropTimelineSnapshots(t.s, c.Component, a.Timeline)
	if c.Snapshot == 0 {
		putCustody(t.s, c.Component, Custody{Node: a.From, Epoch: t.index, Timeline: a.OldTimeline, Used: a.OldUsed})
		deletePendingDataLossRecord(t.s, c.Component, a.From)
		return Result{Value: a.OldTimeline}
	}
	a.To, a.Why, a.Final, a.Failed, a.RejectedBy = c.To, cut(c.Why, MaxOutput), c.Final, true, ""
	a.RemoteFailed, a.Files = false, cmp.Or(c.Files, a.Files)
	snap := t.recordRemoteAsSnapshotHolder(t.s.Snapshots.At(SnapshotKey(system, service, container, c.Snapshot)))
	t.updateDataLossBaseSnapshot(a, snap)
	return t.beginTakeOverAttempt(a, snap, c.At)
}

func newTakeOverAttempt(held Custody, node string, snap Snapshot, at time.Time) Attempt {
	a := Attempt{First: snap.Generation, At: at, From: node, OldTimeline: held.Timeline, OldUsed: held.Used}
	a.Overwritten = IsMirror(held.Carrier) // a mirror is deleted with its last volume, so the old data cannot be used again
	return a
}

// beginTakeOverAttempt makes a snapshot the authoritative copy of the data (custody), on a new timeline.
func (t *tx) beginTakeOverAttempt(a Attempt, snap Snapshot, at time.Time) Result {
	a.Timeline, a.Snapshot = TakenOver(t.index, snap), snap.Generation
	if t.s.Version >= fifthRelease { // record the snapshot's time, because the age of the data limits the next failover
		at = snap.At
	}
	setCustody(t.s, snap.CustodyKey(), Custody{Snapshot: snap.ID, Epoch: t.index, Timeline: a.Timeline, Attempt: a}, at)
	return Result{Value: a.Timeline}
}

// dropTimelineSnapshots deletes the snapshot entries of an abandoned timeline, so that no restore or rollback mistakes them for the newest data.
// Their holders are added to the original entry with the same id.
func dropTimelineSnapshots(s *State, component, timeline string) {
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

// updateTakeOverAttempt records how the new phase of r affects a failover of its data that is in progress.
func updateTakeOverAttempt(s *State, r Instance, failure Report) {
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

// wasPlannedBeforeFailover reports whether r was planned as the target of a move before the current failover began. If r became active, its successor would
// load the snapshot again and overwrite r's writes.
func wasPlannedBeforeFailover(s *State, r InstanceSpec) bool {
	c := s.Custody.At(r.CustodyKey())
	return s.Version >= fifthRelease && c.TakingOver() && r.Spec.Timeline != c.Timeline
}

// Abandoned reports whether r was planned for a failover attempt that has since been given up. The leader's next replanning replaces r.
func Abandoned(s *State, r InstanceSpec) bool {
	return s.Version >= thirdRelease && WasTakenOver(r.Spec.Timeline) && r.Spec.Timeline != s.Custody.At(r.CustodyKey()).NextTimeline()
}
