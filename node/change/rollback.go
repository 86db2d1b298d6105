package change

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func noEarlierDeployment() error {
	return &api.Error{Code: api.CodeNotFound, Message: "there is no earlier deployment to roll back to", Hint: "See isonomia history. To stop all services: isonomia undeploy"}
}

// planRollback goes back to the intent of the generation req.To, or else to the one that State has recorded for a rollback.
func planRollback(s *state.State, system string, req api.PlanRequest) (change, error) {
	s, withdrawn := state.WithoutTrialSecrets(s, system)
	target, err := rollbackTarget(s, system, req.To)
	sys := s.Systems.At(system)
	if undo, failed := timelines.WayBackOf(s, system, sys.Intent-1); failed && req.WithState && req.To == 0 {
		switch {
		case err != nil || sys.Settled != sys.Intent: // there is nothing else that it could mean
			target, err = rollbackTarget(s, system, undo.Generation)
		case len(undo.Services) > 0:
			return change{}, &api.Error{Code: api.CodeConflict, Message: "nothing was changed: the last deployment has failed, so --with-state could go back to two moments",
				Hint: fmt.Sprintf("To undo only what the failed deployment did to the data, add --to %d. To also undo the update before it, and discard all that was written since, add --to %d.", undo.Generation, target.Last)}
		}
	}
	if err != nil {
		return change{}, err
	}
	secrets := diff.SecretsToRestore(s, target)
	restored := secrets.Versions(req.KeepSecrets)
	s, _ = state.WithRestoredSecrets(s, system, restored) // SecretsToRestore has checked that they are kept
	var returns []state.Return
	if req.WithState {
		specs, _ := query.IntentInstances(s, target)
		for _, r := range specs {
			if source := s.ConversionSource(r); r.Managed && source != "" {
				return change{}, InvalidModel(config.Diagnostics{plan.CannotConvertAndRestore(r.Service, source)}, target.Source)
			}
		}
		var lack []string
		if returns, lack = timelines.ChooseReturns(s, system, target); len(returns) == 0 || len(lack) > 0 {
			return change{}, cannotRollBackData(target, lack)
		}
	}
	m, diags := plan.ComposeRollback(s, system, target.Number, plan.WithUndoOfRunningDeployment(s, system, returns))
	if diags.HasErrors() {
		return change{}, InvalidModel(diags, target.Source)
	}
	if err := checkLoads(s, m.Instances, m.Returns); err != nil {
		return change{}, err
	}
	u := newChange(s, system, m, diff.Draft{Kind: state.KindRollback, Source: target.Source, Packages: target.Packages, Schemas: target.Schemas,
		Excluded: target.Excluded, Scaled: target.Scaled, Target: target.Number, Origin: target.Origin, WithdrawsSecrets: len(withdrawn) > 0, RestoresSecrets: restored})
	jobs := plan.JobsOf(&u.plan, s)
	u.plan.StopsBecause(func(c diff.Change) string {
		if jobs[c.Service] {
			return "a rollback does not run jobs"
		}
		return c.Reasons[0]
	})
	u.same = u.same && s.Systems.At(system).Settled == target.Number && len(restored) == 0
	u.changesSecrets = len(restored) > 0
	u.plan.Notes = slices.Insert(u.plan.Notes, 0, describeRollbackTarget(s, target))
	if req.WithState {
		for _, snap := range timelines.SnapshotsBeforeCommands(s, system, target) {
			u.plan.Notes = append(u.plan.Notes, fmt.Sprintf("the data of %s goes back by %v, to the moment before a one-off command first ran in the new image", snap.Service, time.Since(snap.At).Round(time.Second)))
		}
	}
	u.plan.Warnings = append(u.plan.Warnings, secrets.Warnings(req.KeepSecrets)...)
	u.plan.Notes = append(u.plan.Notes, secrets.Notes(req.KeepSecrets)...)
	if len(withdrawn) > 0 {
		u.same, u.plan.Notes = false, append(u.plan.Notes, diff.DescribeWithdrawn(withdrawn))
	}
	return u, nil
}

// describeRollbackTarget names the generation that deployed an intent, as the history lists it.
func describeRollbackTarget(s *state.State, target state.Intent) string {
	number := target.Last
	for _, g := range s.Gens.Prefix(target.System + "/") {
		if g.Intent == target.Number {
			number = min(number, g.Number)
		}
	}
	text := fmt.Sprintf("this goes back to generation %d, which %s deployed on %s", number, target.By, target.At.UTC().Format("2006-01-02 at 15:04 UTC"))
	return strings.TrimSuffix(text+": "+target.Why, ": ")
}

// cannotRollBackData is the answer to a rollback with state that would bring no data back, or not the data in lack.
func cannotRollBackData(target state.Intent, lack []string) error {
	if len(lack) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no data to roll back for generation %d: since then, no service that has or uses managed data has changed", target.Last),
			Hint: "Roll back without --with-state."}
	}
	return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("nothing was changed: there is no snapshot of %s from the update that followed generation %d", strings.Join(lack, ", "), target.Last),
		Hint: "To keep the current data, roll back without --with-state. To go back to other data, choose it in isonomia snapshots, and then run isonomia restore SERVICE@NUMBER."}
}

// runningRepair names a rollback or a restore that has not finished. A rollback that only ended it would leave the last update in
// place, and report success: two people who both type rollback would cancel each other.
func runningRepair(s *state.State, system string) string {
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	switch {
	case in.Outcome.Final() || in.Outcome == state.Stuck:
		return ""
	case in.Kind == state.KindRollback && in.Target != sys.Settled:
		return "another rollback"
	case in.Restores:
		return "a restore"
	}
	return ""
}

func rollbackTarget(s *state.State, system string, to uint64) (state.Intent, error) {
	sys := s.Systems.At(system)
	number := s.RollbackIntent(system)
	if to != 0 {
		g, ok := s.Generation(system, to)
		if !ok {
			return state.Intent{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("generation %d is not in the history of system %q", to, system), Hint: "See isonomia history."}
		}
		number = g.Intent
	} else if what := runningRepair(s, system); what != "" && sys.Settled != sys.Intent {
		return state.Intent{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s is under way in system %s", what, system),
			Hint: "Wait until it has ended; see isonomia status. To cancel it, run isonomia abort, or name a generation: isonomia rollback --to GENERATION."}
	}
	in, ok := s.Intent(system, number)
	switch {
	case number == 0 || !ok:
		return in, noEarlierDeployment()
	case in.Outcome != state.Settled && number != sys.Settled && number != s.RollbackIntent(system): // a restart reopens an intent that has succeeded
		return in, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("cannot roll back to generation %d, which did not succeed (%s)", in.Last, in.Outcome), Hint: "Choose a generation that succeeded from isonomia history."}
	}
	return in, nil
}
