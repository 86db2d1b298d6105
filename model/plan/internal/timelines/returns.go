package timelines

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/internal/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ChooseReturns finds the snapshots to restore in a rollback to an intent. It covers the services with managed state
// that an operator has changed since, or that a changed service uses: see touchedSince. Each gets its newest snapshot from the
// time of the intent or earlier. lack names the services without such a snapshot.
func ChooseReturns(s *state.State, system string, target state.Intent) (returns []state.Return, lack []string) {
	snaps, lack := RollbackSnapshots(s, system, target)
	for _, snap := range snaps {
		returns = append(returns, ReturnTo(s, snap))
	}
	return returns, lack
}

// RollbackSnapshots returns the snapshots of ChooseReturns.
func RollbackSnapshots(s *state.State, system string, target state.Intent) (snaps []state.Snapshot, lack []string) {
	keys, _ := s.Manifest(system, target.Last)
	touched, upgraded := touchedSince(s, system, target.Last), upgradedSince(s, keys)
	for _, k := range keys {
		r := s.Specs.At(k)
		if query.HostsDatabases(r) { // it would take all its databases back
			touched[r.Service] = upgraded[r.CustodyKey()]
		} else if upgraded[r.Carrier] && query.SameJSON(r.Spec.Schema, query.NewestInstance(s, r.CustodyKey()).Spec.Schema) {
			continue // the server's snapshot has its data
		}
		if !touched[r.Service] || !r.HasSnapshots() {
			continue
		}
		snap, ok := s.NewestOwn(r.CustodyKey(), func(x state.Snapshot) bool { return x.Of <= target.Last })
		if !ok {
			lack = append(lack, r.Service)
			continue
		}
		snaps = append(snaps, snap)
	}
	slices.Sort(lack)
	return snaps, slices.Compact(lack)
}

// VolumesOfDependencies returns the volumes that ChooseReturns leaves alone, although a changed service may have changed
// them through their writer, such as the image of a database.
func VolumesOfDependencies(s *state.State, system string, target state.Intent) []string {
	touched, left := touchedSince(s, system, target.Last), map[string]bool{}
	for r := range s.SystemRefs(system) {
		for _, b := range r.Spec.Launch.Binds.List() {
			if touched[r.Service] && !r.Replicates && b.Shared != "" && !b.ReadOnly && !touched[b.Shared] {
				left[b.Shared] = true
			}
		}
	}
	return state.SortedKeys(left)
}

// ReturnTo returns the Return that restores a snapshot in the system's next generation.
func ReturnTo(s *state.State, snap state.Snapshot) state.Return {
	line := fmt.Sprintf("%d from %d", s.Systems.At(snap.System).Generation+1, snap.Generation)
	return state.Return{Service: snap.Service, Container: snap.Container, Snapshot: snap.ID, Timeline: line}
}

// touchedSince returns the services that operators changed since a generation, their direct dependencies, and the
// StatesBehind them that were saved for that change. An older snapshot of those would drop more than the change has written.
// Adaptations do not count: a node that went down or came back is no reason to distrust data.
func touchedSince(s *state.State, system string, generation uint64) map[string]bool {
	touched := map[string]bool{}
	for n := generation + 1; n <= s.Systems.At(system).Generation; n++ {
		g, ok := s.Generation(system, n)
		if !ok || g.Kind == state.KindAdapt {
			continue
		}
		programs := map[string]int{} // by service and program: instances added minus instances removed
		for i, keys := range [][]string{g.Added, g.Gone} {
			for _, k := range keys {
				r := s.Specs.At(k)
				programs[r.Service+" "+query.ProgramText(query.SpecWithoutCarrierSettings(r))] += 1 - 2*i
			}
		}
		for _, k := range slices.Concat(g.Added, g.Gone) {
			r := s.Specs.At(k)
			if programs[r.Service+" "+query.ProgramText(query.SpecWithoutCarrierSettings(r))] == 0 {
				continue // only restarted or moved
			}
			touched[r.Service] = true
			for _, d := range query.StatesBehind(s, r) {
				if _, saved := s.NewestOwn(d.CustodyKey(), func(x state.Snapshot) bool { return x.Of <= generation && x.Before > generation }); saved {
					touched[d.Service] = true
				}
			}
			for _, on := range r.DependsOn {
				if query.MountsReadOnly(r, s.Specs.At(on)) {
					continue // a reader has changed nothing, and no snapshot was taken for it
				}
				if s.Specs.At(on).CustodyKey() != r.Carrier { // the server's other databases keep their data
					touched[query.DependencyService(on, s.Specs.Ref(on))] = true
				}
			}
		}
	}
	touchCutMates(s, system, generation, touched)
	return touched
}

// touchCutMates adds the stores that were cut with a touched one ahead of the change, since most Compose files do not say which
// program uses which database. Only stores with the newer defaults follow: for the others a rollback means what it has meant.
func touchCutMates(s *state.State, system string, generation uint64, touched map[string]bool) {
	ahead := map[string]bool{}
	for _, x := range s.Snapshots.Refs(system + "/") {
		if x.Of <= generation && x.Before > generation && !x.Cut.At.IsZero() {
			ahead[x.Service] = true
		}
	}
	for _, service := range state.SortedKeys(ahead) {
		goesBack := func(mate string) bool { return ahead[mate] && touched[mate] }
		if s.Policy(system, service).SecondCopy && slices.ContainsFunc(query.ApplicationOf(s, system, service), goesBack) {
			touched[service] = true
		}
	}
}

// UndoReturns returns the Returns that an automatic rollback needs, so that the given instances find their old data. Data that
// have left their timeline return to the snapshot taken at that moment. Data with a new schema stay once clients have used them.
// A restore or a migration that has not begun is cancelled.
func UndoReturns(s *state.State, instances []state.InstanceSpec) (returns []state.Return) {
	for _, r := range instances {
		c := s.Custody.At(r.CustodyKey())
		if !r.Managed || r.Spec.Timeline == c.NextTimeline() || s.ConversionSource(r) != "" {
			continue
		}
		back := state.Return{Service: r.Service, Container: r.Container, Timeline: afterTakeOvers(s, r)}
		if back.Timeline == c.NextTimeline() {
			continue
		}
		if c.Timeline != back.Timeline {
			snap, ok := s.NewestOwn(r.CustodyKey(), func(x state.Snapshot) bool { return x.Timeline == back.Timeline })
			if !ok || c.Used {
				continue // the instance is composed for the present data
			}
			back.Snapshot = snap.ID
		}
		returns = append(returns, back)
	}
	return returns
}

// afterTakeOvers returns the timeline that continues an instance's data. A takeover is no part of a deployment, so a rollback
// must not undo it: that would drop all writes since. Each takeover begins its timeline with a snapshot.
func afterTakeOvers(s *state.State, r state.InstanceSpec) string {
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

// DescribeReturn returns what data instance r begins with, for a plan.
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
		return fmt.Sprintf("its state goes back to snapshot %d, of %s (generation %d); what it is now is kept as a snapshot", snap.Generation, snap.At.Format(time.RFC3339), snap.Of)
	}
	return "its state is as it was before"
}

// upgradedSince returns the components of the servers whose major version is no longer that of their instance among keys.
func upgradedSince(s *state.State, keys []string) map[string]bool {
	upgraded := map[string]bool{}
	for _, k := range keys {
		if r := s.Specs.At(k); query.MajorVersion(r) != 0 && query.MajorVersion(query.NewestInstance(s, r.CustodyKey())) > query.MajorVersion(r) {
			upgraded[r.CustodyKey()] = true
		}
	}
	return upgraded
}
