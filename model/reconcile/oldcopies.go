package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// An old copy is what a node still has of a state that it does not hold. It may have writes that nothing else has.

// Receipt is a node's note that its copy has no acknowledged write beyond a snapshot. The node discards it before it reports
// the service active.
type Receipt struct {
	Component string `json:"component"`
	Carrier   string `json:"carrier,omitempty"`
	Snapshot  string `json:"snapshot"` // id
	// Continued says that the service goes on from the snapshot, on Timeline.
	Continued bool   `json:"continued,omitempty"`
	Timeline  string `json:"timeline,omitempty"`
	// Removed is how many nodes had been removed. Data that were lost with a node begin anew, on the first timeline again.
	Removed int `json:"removed,omitempty"`
}

// StrayReceipt returns the receipt for a copy whose writes are only kept in a snapshot.
func StrayReceipt(r state.InstanceSpec, snapshot string) Receipt {
	return Receipt{Component: r.CustodyKey(), Carrier: r.Carrier, Snapshot: snapshot}
}

// MoveReceipt returns the receipt for a copy from whose data the service goes on.
func MoveReceipt(s *state.State, r state.InstanceSpec, snapshot string) Receipt {
	x := StrayReceipt(r, snapshot)
	x.Continued = true
	x.Timeline = s.Custody.At(r.CustodyKey()).Timeline
	x.Removed = s.Removed.Len()
	return x
}

// Covers reports whether the copy on r's node may be replaced without being saved. Each take-over begins a timeline, so on the
// same one the service has all writes of the copy, even once retention has dropped the snapshot.
func (x Receipt) Covers(s *state.State, r state.InstanceSpec) bool {
	_, leftByTakeOver := s.AwaitedLoss(r.CustodyKey(), r.Node)
	if x.Component != r.CustodyKey() || x.Carrier != r.Carrier || leftByTakeOver {
		return false
	}
	isConverting := x.Snapshot == ""
	keepsItsName := s.Custody.Has(x.Component) || isConverting // under another one, a take-over would not show
	isContinued := keepsItsName && x == MoveReceipt(s, r, x.Snapshot)
	return isContinued || s.Copies(x.Component).Reaches(x.Snapshot)
}

// NeedsStray reports whether the dump of the copy on r's node must be recorded. A snapshot with the same id is not enough if the
// service has left its timeline, for retention will drop it. But only a node that hosts the service may record an id twice.
func NeedsStray(s *state.State, r state.InstanceSpec, id string) bool {
	copies := s.Copies(r.CustodyKey())
	loss, _ := s.AwaitedLoss(r.CustodyKey(), r.Node)
	if wentOnFromIt := loss.Base == id; !wentOnFromIt && plan.Hosts(s, r.Node, r.CustodyKey()) {
		timeline := s.Custody.At(r.CustodyKey()).Timeline
		copies = copies.Where(func(x state.Copy) bool { return x.Snapshot.Kind().IsStray() || x.Snapshot.Timeline == timeline })
	}
	return !copies.Reaches(id)
}

// Worth returns that of a dump of the copy on r's node.
func (x Receipt) Worth(s *state.State, r state.InstanceSpec, dump string) state.StrayWorth {
	if x == MoveReceipt(s, r, dump) && s.Custody.Has(x.Component) {
		return state.WorthSpare
	}
	return ""
}

// SavesAtOnce reports whether a node should save its old copy of a component now, because that may have the last of some writes.
// Where the service is to run, or a replica, the copy is saved before it is replaced.
func SavesAtOnce(s *state.State, component, node string) bool {
	_, awaited := s.AwaitedLoss(component, node)
	isLeftAlone := !plan.Hosts(s, node, component) && !s.Custody.At(component).MayReturnTo(node)
	return !s.Nodes.At(node).Down && (s.IsLost(component) || awaited && isLeftAlone)
}

// WhyKept returns why gc must leave a copy that GarbageCopy finds unwanted; "" if it may go. While the newer data are out of
// reach, that copy may be the best one. answers tells whether another node can be reached now, for State learns of a death late.
func WhyKept(s *state.State, r state.InstanceSpec, answers func(node string) bool) string {
	isAway := func(node string) bool {
		return node != r.Node && s.Nodes.Has(node) && (s.Nodes.At(node).Down || !answers(node))
	}
	held, known := s.Custody.Get(r.CustodyKey())
	if !known { // the data may go on under another name
		for _, other := range s.Custody.Refs(r.System + "/") {
			if isAway(other.Node) {
				return fmt.Sprintf("%s, which has data of this system, is down", s.NodeName(other.Node))
			}
		}
		return ""
	}
	if node := awayHolder(s, r.CustodyKey(), isAway); node != "" {
		return fmt.Sprintf("%s, which has the newest data, is down", s.NodeName(node))
	}
	holderIsSick := held.Node != r.Node && s.Nodes.At(held.Node).Sick != ""
	if holderIsSick && len(s.ServiceInstances(r.System, r.Service)) == 0 { // no service shows that they can be read
		return fmt.Sprintf("%s, which has the newest data, has a disk problem", s.NodeName(held.Node))
	}
	return ""
}

// awayHolder returns a node without which a component's newest data are out of reach; "" if there is none.
func awayHolder(s *state.State, component string, isAway func(node string) bool) string {
	held := s.Custody.At(component)
	copies := s.Copies(component).Where(func(x state.Copy) bool { return !x.IsReplica() }) // gc may be about to delete those
	for _, x := range copies.LostWithout(func(x state.Copy) bool { return isAway(x.Node) }) {
		isMoving := x.IsStored() && x.Snapshot.ID == held.Snapshot
		mayGoOn := x.Kind == state.CopyOld && held.MayReturnTo(x.Node)
		if x.Kind == state.CopyLive || isMoving || mayGoOn {
			return x.Node
		}
	}
	return ""
}
