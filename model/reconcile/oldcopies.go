package reconcile

import (
	"fmt"
	"slices"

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
	if x.Component != r.CustodyKey() || x.Carrier != r.Carrier {
		return false
	}
	return x == MoveReceipt(s, r, x.Snapshot) || len(inReach(s, x.Component, x.Snapshot)) > 0
}

// NeedsStray reports whether the dump of the copy on r's node must be recorded. A snapshot with the same id is not enough if the
// service has left its timeline, for retention will drop it. But only a node that hosts the service may record an id twice.
func NeedsStray(s *state.State, r state.InstanceSpec, id string) bool {
	same := inReach(s, r.CustodyKey(), id)
	if !plan.Hosts(s, r.Node, r.CustodyKey()) {
		return len(same) == 0
	}
	return !slices.ContainsFunc(same, func(snap state.Snapshot) bool {
		return snap.Kind().IsStray() || snap.Timeline == s.Custody.At(r.CustodyKey()).Timeline
	})
}

// inReach returns a component's snapshots with that id that a remote or a live node has.
func inReach(s *state.State, component, id string) []state.Snapshot {
	return slices.DeleteFunc(s.ComponentSnapshots(component), func(snap state.Snapshot) bool {
		return snap.ID != id || !state.HeldByOther(s, snap, "")
	})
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
		return fmt.Sprintf("%s, which has the newest data, has trouble with its disk", s.NodeName(held.Node))
	}
	return ""
}

// awayHolder returns a node without which a component's newest data are out of reach; "" if there is none.
func awayHolder(s *state.State, component string, isAway func(node string) bool) string {
	held := s.Custody.At(component)
	if isAway(held.Node) {
		return held.Node
	}
	if held.TakingOver() && isAway(held.Attempt.From) {
		return held.Attempt.From
	}
	snap, moves := s.SnapshotByID(component, held.Snapshot)
	if !moves || snap.Remote != "" {
		return ""
	}
	away := ""
	for _, node := range snap.Holders {
		if isAway(node) {
			away = node
		} else if s.Nodes.Has(node) {
			return ""
		}
	}
	return away
}
