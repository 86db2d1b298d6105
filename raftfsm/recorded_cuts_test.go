package raftfsm

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// recordCuts cuts two stores three times, and removes their node while the last cut has reached another only in part.
func (s *sim) recordCuts() {
	const system = "cuts"
	home := s.admit("cutter")
	holder := s.admit("holder")
	stores := []string{"files", "rows"}
	for i, service := range stores {
		s.activate(state.InstanceSpec{Key: state.InstanceKey(home, service), System: system, Service: service, Node: home, Container: "volume", Managed: true}, uint64(i))
	}
	for round, contents := range [][]string{{"f1", "r1"}, {"f1", "r2"}, {"uncopied", "r3"}} {
		cut := state.Cut{At: s.now.Add(time.Duration(round) * time.Minute), Stores: stores, Pause: time.Second}
		for i, id := range contents {
			snap := state.Snapshot{System: system, Service: stores[i], Container: "volume", ID: id, Node: home, At: cut.At, Cut: cut, SecondCopy: round > 0, Incidental: round > 0}
			s.accept(state.TakeSnapshot{Snapshot: snap, Epoch: 1})
			if kept, _ := s.state.SnapshotByID(snap.CustodyKey(), id); id != "uncopied" {
				s.accept(state.HoldSnapshots{Node: holder, Items: []state.HeldSnapshot{{Key: kept.Key(), ID: id}}})
			}
		}
	}
	s.accept(state.SwitchOff{ID: home, Epoch: 1}, state.RemoveNode{ID: home, At: s.now})
}

// recordKnownPorts has an image with replicas answer at a fixed port, and then loses and removes its node.
func (s *sim) recordKnownPorts() {
	home := s.admit("publisher")
	spec := state.Spec{Ports: map[string]int{"sql": 5432}, Scopes: map[string]state.PortAssign{"sql": state.PortFixed}, Launch: state.Launch{Image: true}}
	s.activate(state.InstanceSpec{Key: state.InstanceKey(home, "db"), System: "published", Service: "db", Node: home, Container: "postgresql", Managed: true, Replicates: true, Spec: spec}, 0)
	s.accept(state.SwitchOff{ID: home, Epoch: 1})
	s.accept(state.RemoveNode{ID: home, At: s.now})
}
