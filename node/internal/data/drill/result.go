package drill

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// conclude records the result for each store, and returns these results, the subject's first. That is recorded last: until then
// the next leader repeats the drill.
func (a *attempt) conclude(ctx context.Context) ([]api.Drill, error) {
	stores := a.stores()
	a.noteMoments(stores)
	results := make([]api.Drill, len(stores))
	summary := make([]api.DrilledStore, len(stores))
	ended := time.Now()
	for i, r := range slices.Backward(stores) {
		d := a.resultFor(r.Service, ended)
		if err := a.record(ctx, r.CustodyKey(), func(record *state.Drills) { d = a.enter(record, r.Service, d) }); err != nil {
			return nil, err
		}
		results[i] = a.describe(r.Service, d)
		summary[i] = api.DrilledStore{Service: r.Service, Verdict: results[i].Verdict, Generation: d.Generation, Taken: d.Taken}
	}
	for i := range results {
		results[i].Stores = summary
		results[i].Notes = a.notes
	}
	return results, nil
}

// stores returns those for which the verdict counts. A drill that could not try leaves the others their own turn.
func (a *attempt) stores() []state.InstanceSpec {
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

func (a *attempt) resultFor(store string, ended time.Time) state.Drill {
	source := a.sourceOf(a.members[store])
	d := state.Drill{Verdict: a.outcome.Verdict, Reason: state.BriefReason(a.outcome.Reason), At: ended.UTC(), Took: ended.Sub(a.began), Node: a.ranOn,
		Backup: a.backup, Generation: source.Snapshot.Generation, Taken: cmp.Or(source.Target, source.Snapshot.At), Target: source.Target}
	if a.report.Restore > 0 {
		d.Restore = a.opening + a.report.Restore
	}
	if a.whole {
		d.LeftOut = state.BriefReason(a.leftOut().String())
	}
	return d
}

func (a *attempt) leftOut() (all api.DrillOmissions) {
	for _, service := range state.SortedKeys(a.outcome.LeftOut) {
		all = append(all, api.DrillOmission{Service: service, Reason: a.outcome.LeftOut[service]})
	}
	return all
}

func (a *attempt) amountsOf(store string) state.Amounts {
	if store == a.subject.Service {
		return a.report.Amounts
	}
	return a.report.OtherAmounts[store]
}

// enter puts a result into a store's record, and returns it once the amounts have been compared.
func (a *attempt) enter(record *state.Drills, store string, d state.Drill) state.Drill {
	isSubject := store == a.subject.Service
	record.Incidental = !isSubject && (record.Incidental || record.Revision == 0)
	if a.whole && d.Verdict == state.DrillPassed && (!a.begun.Random || record.Baseline.Setup == "") {
		record.Baseline = a.outcome.Baseline
	}
	interrupted := record.Begun
	record.Begun = a.begun
	*record, d = plan.AfterDrill(*record, d, a.amountsOf(store))
	if !isSubject {
		record.Begun = interrupted
	}
	switch shrink := plan.Shrink(*record); {
	case shrink == "":
	case !isSubject:
		a.notef("the data of %s has shrunk: %s", store, shrink)
	case d.Verdict != state.DrillShrunk:
		a.notef("the newest data has shrunk: %s", shrink)
	}
	return d
}

// describe has the reason in full.
func (a *attempt) describe(store string, d state.Drill) api.Drill {
	out := api.Drill{System: a.subject.System, Service: store, Verdict: api.DrillVerdict(d.Verdict), Reason: cmp.Or(a.outcome.Reason, d.Reason),
		Remote: a.begun.Remote, Backup: d.Backup, Generation: d.Generation, Taken: d.Taken, Target: d.Target, Node: d.Node, At: d.At,
		RestoreSeconds: d.Restore.Seconds(), Amounts: a.amountsOf(store), LeftOut: a.leftOut()}
	if !a.onlyRead {
		out.Verify = a.members[store].Verify
	}
	return out
}
