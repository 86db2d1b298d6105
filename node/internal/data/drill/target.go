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

// chooseMoment gives the stores snapshots of one cut, as far as the backup has them.
func (a *attempt) chooseMoment(b backup.Backup) error {
	var stores []Member
	var candidates []state.Candidates
	for _, r := range a.scope.Members() {
		if m := a.members[r.Service]; m.Snapshot.ID != "" {
			stores = append(stores, m)
			all := append(b.SnapshotsOf(r.CustodyKey()), stepsOf(m.Snapshot, a.then, a.cfg.Replica.State())...)
			candidates = append(candidates, a.candidatesOf(m.Snapshot, all))
		}
	}
	chosen := state.OfOneMoment(candidates)
	for i, m := range stores {
		if isStepOf(m.Snapshot, chosen[i]) {
			m.Snapshot.Cut = chosen[i].Cut
		} else {
			m.Snapshot = chosen[i]
		}
		m.Target = a.targetIn(chosen[i].Archive, len(stores) == 1)
		a.members[m.Spec.Service] = m
		for _, database := range a.newerThan(m.Snapshot) {
			err := fmt.Errorf("the remote has no WAL since %s started; isonomia backup run sends it", database)
			if database == a.subject.Service {
				return err
			}
			a.scope.LeftOut[database] = err.Error()
		}
	}
	return nil
}

// stepsOf returns the earlier snapshots of a chain. A backup lists only the newest, which can be recovered to the end of each.
func stepsOf(head state.Snapshot, catalogues ...*state.State) (steps []state.Snapshot) {
	for _, s := range catalogues {
		steps = append(steps, s.ComponentSnapshots(head.CustodyKey())...)
	}
	return slices.DeleteFunc(steps, func(x state.Snapshot) bool { return !isStepOf(head, x) })
}

func isStepOf(head, x state.Snapshot) bool {
	return x.Archive.Chain == head.Archive.Chain && head.Archive.Covers(x.Archive.Until)
}

// candidatesOf hides no bad snapshot behind an older one. Nor does it go back beyond a deployment, whose migrations a drill does not run.
func (a *attempt) candidatesOf(first state.Snapshot, all []state.Snapshot) state.Candidates {
	others := slices.DeleteFunc(all, func(x state.Snapshot) bool { return first.Bad() || x.Of < first.Of || len(a.newerThan(x)) > 0 })
	return state.CandidatesOf(first, others, 0)
}

func (a *attempt) noteMoments(stores []state.InstanceSpec) {
	snaps := map[string]state.Snapshot{}
	for _, r := range stores {
		source := a.sourceOf(a.members[r.Service])
		snaps[source.Spec.Service] = source.Snapshot
	}
	if !areOfOneCut(slices.Collect(maps.Values(snaps))) {
		a.notef("the snapshots of %s were not all taken at the same moment", strings.Join(state.SortedKeys(snaps), ", "))
	}
}

func areOfOneCut(snaps []state.Snapshot) bool {
	return len(snaps) <= 1 || slices.ContainsFunc(snaps, func(one state.Snapshot) bool {
		return !slices.ContainsFunc(snaps, func(x state.Snapshot) bool { return !one.Cut.Includes(x) })
	})
}

// newerThan returns the databases that began in a server after the end of its chain.
func (a *attempt) newerThan(snap state.Snapshot) (databases []string) {
	for service, m := range a.members {
		if !snap.IsChain() || m.Spec.Carrier != snap.CustodyKey() {
			continue
		}
		if _, covered := plan.EarliestDrillTarget(a.then, m.Spec, snap.Archive); !covered {
			databases = append(databases, service)
		}
	}
	return databases
}

// targetIn returns the end of a chain, where a loss of data shows. A random drill takes any time of it, if no other store has
// to agree.
func (a *attempt) targetIn(chain state.Archive, isOnlyStore bool) time.Time {
	if chain.Chain == "" {
		return time.Time{}
	}
	end := chain.Until.UTC()
	if !a.begun.Random || !isOnlyStore {
		return end
	}
	from, _ := plan.EarliestDrillTarget(a.then, a.scope.Subject, chain)
	return end.Add(-rand.N(max(end.Sub(from), 1)).Truncate(time.Microsecond))
}

// sourceOf returns the member whose snapshot has the data of m.
func (a *attempt) sourceOf(m Member) Member {
	if !m.Carried {
		return m
	}
	_, server, _ := state.SplitCustodyKey(m.Spec.Carrier)
	return a.members[server]
}
