package drill

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// snapshotsToRestore returns the snapshots that a restore of the whole system from a backup would load, by component. Data that such a restore would
// skip or refuse gets its newest snapshot, so that the drill shows what is wrong with it.
func snapshotsToRestore(now *state.State, from snapshots.RestoreSource) map[string]state.Snapshot {
	chosen := from.SnapshotsFor(now, from.System)
	for _, x := range from.Snapshots {
		if _, has := chosen[x.CustodyKey()]; has || x.System != from.System {
			continue
		}
		chosen[x.CustodyKey()] = x
		if usable := snapshots.UsableSnapshots(from.Snapshots, x.CustodyKey()); len(usable) > 0 {
			chosen[x.CustodyKey()] = usable[len(usable)-1]
		}
	}
	return chosen
}

// setRecoveryTimes sets the time to which each WAL chain is recovered, and leaves out the databases that their server's chain lacks.
func (a *drillRun) setRecoveryTimes() error {
	stores := slices.DeleteFunc(a.scope.Members(), func(r state.InstanceSpec) bool { return a.members[r.Service].Snapshot.ID == "" })
	for _, r := range stores {
		m := a.members[r.Service]
		m.Target = a.recoveryTimeInWALChain(m.Snapshot.Archive, len(stores) == 1)
		a.members[r.Service] = m
		for _, database := range a.databasesNewerThan(m.Snapshot) {
			err := fmt.Errorf("the remote has no WAL since %s started; isonomia backup run sends it", database)
			if database == a.subject.Service {
				return err
			}
			a.scope.LeftOut[database] = err.Error()
		}
	}
	return nil
}

// badNewestSnapshot explains that a restore passes over the newest snapshot in snaps, which are sorted newest first, because that snapshot is bad. It
// returns "" otherwise.
func badNewestSnapshot(snaps []state.Snapshot, restored state.Snapshot) string {
	i := slices.IndexFunc(snaps, func(x state.Snapshot) bool { return x.Kind().ServesTakeOver() })
	if i < 0 || !snaps[i].Bad() || snaps[i].Generation == restored.Generation {
		return ""
	}
	return fmt.Sprintf("a restore gets only the older snapshot %d of %s, because snapshot %d failed its verification: %s",
		restored.Generation, restored.Service, snaps[i].Generation, snaps[i].Verification.Reason)
}

// failIfNewestDataIsBad keeps the older snapshot that a restore falls back on from hiding the damage to the newest one.
func (a *drillRun) failIfNewestDataIsBad() {
	for _, service := range a.outcome.Stores {
		restored := a.snapshotOwner(a.members[service]).Snapshot
		if why := badNewestSnapshot(a.contents.SnapshotsOf(restored.CustodyKey()), restored); why != "" && a.outcome.Verdict == state.DrillPassed {
			a.outcome.Verdict, a.outcome.Reason = state.DrillFailed, why
		}
	}
}

func (a *drillRun) noteIfSnapshotTimesDiffer(stores []state.InstanceSpec) {
	snaps := map[string]state.Snapshot{}
	for _, r := range stores {
		source := a.snapshotOwner(a.members[r.Service])
		snaps[source.Spec.Service] = source.Snapshot
	}
	if !areInOneSnapshotGroup(slices.Collect(maps.Values(snaps))) {
		a.addNote("the snapshots of %s were not all taken at the same moment", strings.Join(state.SortedKeys(snaps), ", "))
	}
}

func areInOneSnapshotGroup(snaps []state.Snapshot) bool {
	return len(snaps) <= 1 || slices.ContainsFunc(snaps, func(one state.Snapshot) bool {
		return !slices.ContainsFunc(snaps, func(x state.Snapshot) bool { return !one.Cut.Includes(x) })
	})
}

func (a *drillRun) databasesNewerThan(snap state.Snapshot) (databases []string) {
	for service, m := range a.members {
		if !snap.IsChain() || m.Spec.Carrier != snap.CustodyKey() {
			continue
		}
		if _, covered := snapshots.EarliestDrillTarget(a.backupState, m.Spec, snap.Archive); !covered {
			databases = append(databases, service)
		}
	}
	return databases
}

// recoveryTimeInWALChain returns the time to recover to: the end of the WAL chain, where lost data would show. A random drill picks any time in the chain,
// unless other services' data must match that time.
func (a *drillRun) recoveryTimeInWALChain(chain state.Archive, isOnlyStore bool) time.Time {
	if chain.Chain == "" {
		return time.Time{}
	}
	end := chain.Until.UTC()
	if !a.begun.Random || !isOnlyStore {
		return end
	}
	from, _ := snapshots.EarliestDrillTarget(a.backupState, a.scope.Subject, chain)
	return end.Add(-rand.N(max(end.Sub(from), 1)).Truncate(time.Microsecond))
}

// snapshotOwner returns the member whose snapshot contains m's data: m itself, or its database server.
func (a *drillRun) snapshotOwner(m Member) Member {
	if !m.Carried {
		return m
	}
	_, server, _ := state.SplitCustodyKey(m.Spec.Carrier)
	return a.members[server]
}
