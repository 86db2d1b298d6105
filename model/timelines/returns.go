package timelines

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ReturnTo returns the instruction (Return) that makes the system's next generation restore a snapshot.
func ReturnTo(s *state.State, snap state.Snapshot) state.Return {
	line := fmt.Sprintf("%d from %d", s.Systems.At(snap.System).Generation+1, snap.Generation)
	return state.Return{Service: snap.Service, Container: snap.Container, Snapshot: snap.ID, Timeline: line}
}

// UndoReturns returns the snapshot restores that an automatic rollback needs, so that the given instances find their old data. Data that has changed
// its timeline returns to the snapshot taken at that moment. Data with a new schema stays once clients have used it. A restore or a migration that
// has not begun is cancelled.
func UndoReturns(s *state.State, instances []state.InstanceSpec) (returns []state.Return) {
	for _, r := range instances {
		c := s.Custody.At(r.CustodyKey())
		if !r.Managed || r.Spec.Timeline == c.NextTimeline() || s.ConversionSource(r) != "" {
			continue
		}
		back := state.Return{Service: r.Service, Container: r.Container, Timeline: timelineAfterFailovers(s, r)}
		if back.Timeline == c.NextTimeline() {
			continue
		}
		if c.Timeline != back.Timeline {
			snap, ok := s.NewestOwn(r.CustodyKey(), func(x state.Snapshot) bool { return x.Timeline == back.Timeline })
			if !ok || c.Used {
				continue // no snapshot exists, or clients have used the new data, so the instance keeps the current data
			}
			back.Snapshot = snap.ID
		}
		returns = append(returns, back)
	}
	return returns
}

// timelineAfterFailovers returns the timeline (data history) on which an instance's data continues. A failover is not part of a deployment, so a
// rollback must not undo it: that would lose all writes since. Each failover begins its timeline with a snapshot.
func timelineAfterFailovers(s *state.State, r state.InstanceSpec) string {
	line, onLine := r.Spec.Timeline, false
	for _, snap := range s.ComponentSnapshots(r.CustodyKey()) {
		if !snap.Kind().ServesTakeOver() {
			continue
		}
		if snap.Timeline == r.Spec.Timeline || onLine && state.WasTakenOver(snap.Timeline) {
			line = snap.Timeline
		}
		onLine = snap.Timeline == line
	}
	return line
}

// DescribeReturn returns the text in a plan that says which data the instance r starts with.
func DescribeReturn(s *state.State, r state.InstanceSpec, returns []state.Return) string {
	for _, back := range returns {
		if back.Service != r.Service || back.Container != r.Container {
			continue
		}
		if back.Stays && r.Replicates {
			return "its data is converted, after a snapshot has been taken"
		}
		snap, ok := s.SnapshotByID(r.CustodyKey(), back.Snapshot)
		if !ok {
			break
		}
		if chosen, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return ReturnTo(s, x) == back }); ok {
			snap = chosen // a later restore may have listed the same content again, with another time
		}
		return fmt.Sprintf("the service's data is restored from snapshot %d, taken at %s (generation %d); the current data is kept as a snapshot", snap.Generation, snap.At.Format(time.RFC3339), snap.Of)
	}
	return "the service continues with its previous data"
}

// serversWithChangedMajorVersion returns the data keys of the database servers that now have a higher major version than the given instances.
func serversWithChangedMajorVersion(s *state.State, keys []string) map[string]bool {
	upgraded := map[string]bool{}
	for _, k := range keys {
		if r := s.Specs.At(k); query.MajorVersion(r) != 0 && query.MajorVersion(query.NewestInstance(s, r.CustodyKey())) > query.MajorVersion(r) {
			upgraded[r.CustodyKey()] = true
		}
	}
	return upgraded
}
