package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides when an old copy must be saved or kept. An old copy is a service's data on a node that no longer owns it (has no custody). It may
// contain writes that exist nowhere else.

// Receipt is a node's record that a snapshot contains all acknowledged writes of its copy of the data. The node deletes the receipt before it reports
// the service as active.
type Receipt struct {
	Component string `json:"component"`
	Carrier   string `json:"carrier,omitempty"`
	Snapshot  string `json:"snapshot"`
	// Continued is true if the service resumes from the snapshot. Timeline names the data history on which it resumes.
	Continued bool   `json:"continued,omitempty"`
	Timeline  string `json:"timeline,omitempty"`
	// Removed is the number of removed nodes at the time. Timeline alone is not enough, because data lost with a removed node restarts on the first
	// timeline.
	Removed int `json:"removed,omitempty"`
}

// StrayReceipt returns the receipt for a copy that was saved as a stray snapshot, from which the service does not continue.
func StrayReceipt(r state.InstanceSpec, snapshot string) Receipt {
	return Receipt{Component: r.CustodyKey(), Carrier: r.Carrier, Snapshot: snapshot}
}

// MoveReceipt returns the receipt for a copy from whose snapshot the service continues, as in a move.
func MoveReceipt(s *state.State, r state.InstanceSpec, snapshot string) Receipt {
	x := StrayReceipt(r, snapshot)
	x.Continued = true
	x.Timeline = s.Custody.At(r.CustodyKey()).Timeline
	x.Removed = s.Removed.Len()
	return x
}

// Covers reports whether the copy on r's node may be overwritten without saving it first. Every take-over begins a new timeline, so on the same
// timeline the service has all of the copy's writes, even after the snapshot has expired.
func (x Receipt) Covers(s *state.State, r state.InstanceSpec) bool {
	_, leftByTakeOver := s.AwaitedLoss(r.CustodyKey(), r.Node)
	if x.Component != r.CustodyKey() || x.Carrier != r.Carrier || leftByTakeOver {
		return false
	}
	isConverting := x.Snapshot == ""
	keepsItsName := s.Custody.Has(x.Component) || isConverting // after a rename, a take-over would not change this component's timeline
	isContinued := keepsItsName && x == MoveReceipt(s, r, x.Snapshot)
	return isContinued || s.Copies(x.Component).Reaches(x.Snapshot)
}

// NeedsStray reports whether the dump of the copy on r's node must be recorded as a stray snapshot. An existing snapshot with the same id is not
// enough if the service has left its timeline, because it will expire. However, only a node that hosts the service may record an id twice.
func NeedsStray(s *state.State, r state.InstanceSpec, id string) bool {
	copies := s.Copies(r.CustodyKey())
	loss, _ := s.AwaitedLoss(r.CustodyKey(), r.Node)
	if wentOnFromIt := loss.Base == id; !wentOnFromIt && snapshots.Hosts(s, r.Node, r.CustodyKey()) {
		timeline := s.Custody.At(r.CustodyKey()).Timeline
		copies = copies.Where(func(x state.Copy) bool { return x.Snapshot.Kind().IsStray() || x.Snapshot.Timeline == timeline })
	}
	return !copies.Reaches(id)
}

// Worth returns WorthSpare (redundant) if the service already resumed from the same data as this dump of the old copy on r's node, and "" otherwise.
func (x Receipt) Worth(s *state.State, r state.InstanceSpec, dump string) state.StrayWorth {
	if x == MoveReceipt(s, r, dump) && s.Custody.Has(x.Component) {
		return state.WorthSpare
	}
	return ""
}

// SavesAtOnce reports whether a node should save its old copy of a component now, because it may be the last copy of some writes. A node that is to
// run the service or a replica saves the copy later, before overwriting it.
func SavesAtOnce(s *state.State, component, node string) bool {
	_, awaited := s.AwaitedLoss(component, node)
	isLeftAlone := !snapshots.Hosts(s, node, component) && !s.Custody.At(component).MayReturnTo(node)
	return !s.Nodes.At(node).Down && (s.IsLost(component) || awaited && isLeftAlone)
}

// WhyKept returns why gc must keep a copy that GarbageCopy reports as unneeded, or "" if it may be deleted. While the newer data is unreachable, the
// copy may be the best one. answers reports whether a node is reachable right now, because State learns of failures late.
func WhyKept(s *state.State, r state.InstanceSpec, answers func(node string) bool) string {
	isAway := func(node string) bool {
		return node != r.Node && s.Nodes.Has(node) && (s.Nodes.At(node).Down || !answers(node))
	}
	held, known := s.Custody.Get(r.CustodyKey())
	if !known { // the data may have been renamed, and live on under another key
		for _, other := range s.Custody.Refs(r.System + "/") {
			if isAway(other.Node) {
				return fmt.Sprintf("%s, which has data of this system, is down", s.NodeName(other.Node))
			}
		}
		return ""
	}
	if node := unreachableNodeWithOnlyCopy(s, r.CustodyKey(), isAway); node != "" {
		return fmt.Sprintf("%s, which has the newest data, is down", s.NodeName(node))
	}
	holderIsSick := held.Node != r.Node && s.Nodes.At(held.Node).Sick != ""
	if holderIsSick && len(s.ServiceInstances(r.System, r.Service)) == 0 { // no running service proves that the newest data is readable
		return fmt.Sprintf("%s, which has the newest data, has a disk problem", s.NodeName(held.Node))
	}
	return ""
}

// unreachableNodeWithOnlyCopy returns an unreachable node that has the only copy of a component's newest data, or "" if there is none.
func unreachableNodeWithOnlyCopy(s *state.State, component string, isAway func(node string) bool) string {
	held := s.Custody.At(component)
	copies := s.Copies(component).Where(func(x state.Copy) bool { return !x.IsReplica() }) // ignore replicas, which gc may be about to delete
	for _, x := range copies.LostWithout(func(x state.Copy) bool { return isAway(x.Node) }) {
		isMoving := x.IsStored() && x.Snapshot.ID == held.Snapshot
		mayGoOn := x.Kind == state.CopyOld && held.MayReturnTo(x.Node)
		if x.Kind == state.CopyLive || isMoving || mayGoOn {
			return x.Node
		}
	}
	return ""
}
