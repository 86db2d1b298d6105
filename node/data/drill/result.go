package drill

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// recordResults records and returns a result for each service whose data was tested, the main service's first. The main service's result is recorded
// last, because until then a new leader would repeat the drill.
func (a *drillRun) recordResults(ctx context.Context) ([]api.Drill, error) {
	stores := a.testedServices()
	a.noteIfSnapshotTimesDiffer(stores)
	results := make([]api.Drill, len(stores))
	summary := make([]api.DrilledStore, len(stores))
	ended := time.Now()
	for i, r := range slices.Backward(stores) {
		d := a.resultForService(r.Service, ended)
		if err := a.updateDrillRecord(ctx, r.CustodyKey(), func(record *state.Drills) { d = a.addResultToDrillRecord(record, r.Service, d) }); err != nil {
			return nil, err
		}
		results[i] = a.describeResult(r.Service, d)
		summary[i] = api.DrilledStore{Service: r.Service, Verdict: results[i].Verdict, Generation: d.Generation, Taken: d.Taken}
	}
	for i := range results {
		results[i].Stores = summary
		results[i].Notes = a.notes
	}
	return results, nil
}

// testedServices returns the services to which the verdict applies. If the drill could not run, that is only the main service, so the others still
// get their own drills.
func (a *drillRun) testedServices() []state.InstanceSpec {
	all := []state.InstanceSpec{a.subject}
	if a.outcome.Verdict == state.DrillUntried {
		return all
	}
	for _, service := range a.outcome.Stores {
		if r := a.members[service].Spec; service != a.subject.Service && a.cfg.Replica.State().Custody.Has(r.CustodyKey()) {
			all = append(all, r)
		}
	}
	return all
}

func (a *drillRun) resultForService(store string, ended time.Time) state.Drill {
	source := a.snapshotOwner(a.members[store])
	d := state.Drill{Verdict: a.outcome.Verdict, Reason: state.BriefReason(a.outcome.Reason), At: ended.UTC(), Took: ended.Sub(a.began), Node: a.ranOn,
		Backup: a.backup, Generation: source.Snapshot.Generation, Taken: cmp.Or(source.Target, source.Snapshot.At), Target: source.Target}
	if a.report.Restore > 0 {
		d.Restore = a.openDuration + a.report.Restore
	}
	d.LeftOut = state.BriefReason(a.omittedServices().String())
	return d
}

func (a *drillRun) omittedServices() (all api.DrillOmissions) {
	for _, service := range state.SortedKeys(a.outcome.LeftOut) {
		all = append(all, api.DrillOmission{Service: service, Reason: a.outcome.LeftOut[service]})
	}
	return all
}

func (a *drillRun) dataAmountsOf(store string) state.Amounts {
	if store == a.subject.Service {
		return a.report.Amounts
	}
	return a.report.OtherAmounts[store]
}

// addResultToDrillRecord adds a result to a service's drill record, and returns the result after comparing the amount of data with earlier drills.
func (a *drillRun) addResultToDrillRecord(record *state.Drills, store string, d state.Drill) state.Drill {
	isSubject := store == a.subject.Service
	record.Incidental = !isSubject && (record.Incidental || record.Revision == 0)
	if d.Verdict == state.DrillPassed && (!a.begun.Random || record.Baseline.Setup == "") {
		record.Baseline = a.outcome.Baseline
	}
	interrupted := record.Begun
	record.Begun = a.begun
	*record, d = drills.AfterDrill(*record, d, a.dataAmountsOf(store))
	if !isSubject {
		record.Begun = interrupted
	}
	switch shrink := drills.Shrink(*record); {
	case shrink == "":
	case !isSubject:
		a.addNote("the data of %s has shrunk: %s", store, shrink)
	case d.Verdict != state.DrillShrunk:
		a.addNote("the newest data has shrunk: %s", shrink)
	}
	return d
}

// describeResult converts a drill result for the API, with the failure reason at full length.
func (a *drillRun) describeResult(store string, d state.Drill) api.Drill {
	out := api.Drill{System: a.subject.System, Service: store, Verdict: api.DrillVerdict(d.Verdict), Reason: cmp.Or(a.outcome.Reason, d.Reason),
		Remote: a.begun.Remote, Backup: d.Backup, Generation: d.Generation, Taken: d.Taken, Target: d.Target, Node: d.Node, At: d.At,
		RestoreSeconds: d.Restore.Seconds(), Amounts: a.dataAmountsOf(store), LeftOut: a.omittedServices()}
	if !a.onlyRead {
		out.Verify = a.members[store].Verify
	}
	return out
}
