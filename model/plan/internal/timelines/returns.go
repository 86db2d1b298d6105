package timelines

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/internal/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ChooseReturns finds the snapshots to restore in a rollback to an earlier deployment (intent). It covers the services with managed data that an
// operator has changed since, and those that a changed service uses. Each gets its newest snapshot from the time of that deployment or earlier. lack
// names the services without such a snapshot.
func ChooseReturns(s *state.State, system string, target state.Intent) (returns []state.Return, lack []string) {
	snaps, lack := RollbackSnapshots(s, system, target)
	for _, snap := range snaps {
		returns = append(returns, ReturnTo(s, snap))
	}
	return returns, lack
}

// RollbackSnapshots returns the snapshots that a rollback with data would restore, as chosen by ChooseReturns.
func RollbackSnapshots(s *state.State, system string, target state.Intent) (snaps []state.Snapshot, lack []string) {
	keys, _ := s.Manifest(system, target.Last)
	touched, upgraded := servicesChangedSinceGeneration(s, system, target.Last), serversWithChangedMajorVersion(s, keys)
	for _, k := range keys {
		r := s.Specs.At(k)
		if query.HostsDatabases(r) { // restoring a whole server would roll back all its databases, so do that only after a major upgrade
			touched[r.Service] = upgraded[r.CustodyKey()]
		} else if upgraded[r.Carrier] && query.SameJSON(r.Spec.Schema, query.NewestInstance(s, r.CustodyKey()).Spec.Schema) {
			continue // the snapshot of the hosting server contains this database's data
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

// VolumesOfDependencies returns the volumes that a rollback does not restore, although a changed service may have modified them indirectly, for
// example through a database container.
func VolumesOfDependencies(s *state.State, system string, target state.Intent) []string {
	touched, left := servicesChangedSinceGeneration(s, system, target.Last), map[string]bool{}
	for r := range s.SystemRefs(system) {
		for _, b := range r.Spec.Launch.Binds.List() {
			if touched[r.Service] && !r.Replicates && b.Shared != "" && !b.ReadOnly && !touched[b.Shared] {
				left[b.Shared] = true
			}
		}
	}
	return state.SortedKeys(left)
}

// ReturnTo returns the instruction (Return) that makes the system's next generation restore a snapshot.
func ReturnTo(s *state.State, snap state.Snapshot) state.Return {
	line := fmt.Sprintf("%d from %d", s.Systems.At(snap.System).Generation+1, snap.Generation)
	return state.Return{Service: snap.Service, Container: snap.Container, Snapshot: snap.ID, Timeline: line}
}

// servicesChangedSinceGeneration returns the services that operators changed since a generation, their direct dependencies, and the indirect ones
// that were snapshotted for that change. Restoring an older snapshot of those would lose more than the change wrote. Automatic adaptations to a
// failed or returning node do not count, because they do not damage data.
func servicesChangedSinceGeneration(s *state.State, system string, generation uint64) map[string]bool {
	touched := map[string]bool{}
	for n := generation + 1; n <= s.Systems.At(system).Generation; n++ {
		g, ok := s.Generation(system, n)
		if !ok || g.Kind == state.KindAdapt {
			continue
		}
		programs := map[string]int{} // counts the instances added minus those removed, by service and program text
		for i, keys := range [][]string{g.Added, g.Gone} {
			for _, k := range keys {
				r := s.Specs.At(k)
				programs[r.Service+" "+query.ProgramText(query.SpecWithoutCarrierSettings(r))] += 1 - 2*i
			}
		}
		for _, k := range slices.Concat(g.Added, g.Gone) {
			r := s.Specs.At(k)
			if programs[r.Service+" "+query.ProgramText(query.SpecWithoutCarrierSettings(r))] == 0 {
				continue // the service was only restarted or moved, and its program is unchanged
			}
			touched[r.Service] = true
			for _, d := range query.StatesBehind(s, r) {
				if _, saved := s.NewestOwn(d.CustodyKey(), func(x state.Snapshot) bool { return x.Of <= generation && x.Before > generation }); saved {
					touched[d.Service] = true
				}
			}
			for _, on := range r.DependsOn {
				if query.MountsReadOnly(r, s.Specs.At(on)) {
					continue // a service that only reads the data has not changed it, and no snapshot was taken for that service
				}
				if s.Specs.At(on).CustodyKey() != r.Carrier { // the server's other databases keep their data
					touched[query.DependencyService(on, s.Specs.Ref(on))] = true
				}
			}
		}
	}
	markSnapshotGroupPeersChanged(s, system, generation, touched)
	return touched
}

// markSnapshotGroupPeersChanged adds to touched the volumes and databases snapshotted together with a changed one before the update, since Compose
// files rarely say who uses which database. Data deployed with the older defaults is not added.
func markSnapshotGroupPeersChanged(s *state.State, system string, generation uint64, touched map[string]bool) {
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
		return fmt.Sprintf("its state goes back to snapshot %d, of %s (generation %d); what it is now is kept as a snapshot", snap.Generation, snap.At.Format(time.RFC3339), snap.Of)
	}
	return "its state is as it was before"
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
