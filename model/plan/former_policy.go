package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// DecideFormerData settles, from the history of deployments, whether the data that an earlier release has undeployed belongs in the backups on a
// remote. It returns the rows of State.Offsite that add such data. Where the history no longer tells, the data is neither uploaded against its owner's
// possible wish nor left out in silence: it is a gap.
func DecideFormerData(parse config.Parser, s *state.State, remote string) (owed map[string]state.OffsiteCopy, gaps []snapshots.BackupGap) {
	owed = map[string]state.OffsiteCopy{}
	for _, component := range snapshots.WithoutBackupChoice(s, remote) {
		switch policy, known := lastPolicyInHistory(parse, s, component); {
		case !known:
			_, service, _ := state.SplitCustodyKey(component)
			gaps = append(gaps, snapshots.BackupGap{Component: component,
				Reason: "it was undeployed too long ago to tell whether it may be backed up; deploy it again, or delete it with isonomia gc --service " + service})
		case !policy.NotOffsite:
			owed[component] = state.OffsiteCopy{ID: snapshots.OwedCopy}
		}
	}
	return owed, gaps
}

// lastPolicyInHistory returns the policy of a component in the newest kept deployment that had it.
func lastPolicyInHistory(parse config.Parser, s *state.State, component string) (_ state.StatePolicy, known bool) {
	system, service, _ := state.SplitCustodyKey(component)
	var last state.Intent
	for _, in := range s.Intents.Prefix(system + "/") {
		specs, _ := query.IntentInstances(s, in)
		if slices.ContainsFunc(specs, func(r state.InstanceSpec) bool { return r.Managed && r.CustodyKey() == component }) {
			last = in
		}
	}
	model, diags := StoredModel(parse, s, last)
	if diags.HasErrors() {
		return state.StatePolicy{}, false
	}
	policy, known := policies(model.Services)[service]
	return policy, known
}
