package drill

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
)

// chooseSnapshotGroup gives all services snapshots that were taken at the same moment, as far as the backup has such snapshots.
func (a *drillRun) chooseSnapshotGroup(b backup.Backup) error {
	var stores []Member
	var candidates []state.Candidates
	for _, r := range a.scope.Members() {
		if m := a.members[r.Service]; m.Snapshot.ID != "" {
			stores = append(stores, m)
			all := append(b.SnapshotsOf(r.CustodyKey()), earlierChainSnapshots(m.Snapshot, a.backupState, a.cfg.Replica.State())...)
			candidates = append(candidates, a.snapshotCandidates(m.Snapshot, all))
		}
	}
	chosen := state.OfOneMoment(candidates)
	for i, m := range stores {
		if isCoveredByWALChain(m.Snapshot, chosen[i]) {
			m.Snapshot.Cut = chosen[i].Cut
		} else {
			m.Snapshot = chosen[i]
		}
		m.Target = a.recoveryTimeInWALChain(chosen[i].Archive, len(stores) == 1)
		a.members[m.Spec.Service] = m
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

// earlierChainSnapshots returns the earlier snapshots of a WAL chain. A backup lists only the newest, from which each of them can be recovered.
func earlierChainSnapshots(head state.Snapshot, catalogues ...*state.State) (steps []state.Snapshot) {
	for _, s := range catalogues {
		steps = append(steps, s.ComponentSnapshots(head.CustodyKey())...)
	}
	return slices.DeleteFunc(steps, func(x state.Snapshot) bool { return !isCoveredByWALChain(head, x) })
}

func isCoveredByWALChain(head, x state.Snapshot) bool {
	return x.Archive.Chain == head.Archive.Chain && head.Archive.Covers(x.Archive.Until)
}

// snapshotCandidates returns the snapshots that may replace the snapshot first. It offers none if first is bad, since that would hide the damage, and
// none from before a deployment, because a drill does not run migrations.
func (a *drillRun) snapshotCandidates(first state.Snapshot, all []state.Snapshot) state.Candidates {
	others := slices.DeleteFunc(all, func(x state.Snapshot) bool { return first.Bad() || x.Of < first.Of || len(a.databasesNewerThan(x)) > 0 })
	return state.CandidatesOf(first, others, 0)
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
		if _, covered := plan.EarliestDrillTarget(a.backupState, m.Spec, snap.Archive); !covered {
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
	from, _ := plan.EarliestDrillTarget(a.backupState, a.scope.Subject, chain)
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
