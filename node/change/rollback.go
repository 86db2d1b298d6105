package change

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// planEffectiveRollback is planRollback, but for a stored Compose project it passes over deployments whose undoing would change
// nothing. Such a deployment comes from a restore, or from an up that only starts or recreates services, and nobody counts it as an update.
// The flags of a rollback do not change where it leads.
func planEffectiveRollback(s *state.State, system string, req api.PlanRequest) (change, error) {
	sys := s.Systems.At(system)
	settled, _ := s.Intent(system, sys.Settled)
	if req.To != 0 || sys.Settled != sys.Intent || len(settled.Source.Project) == 0 {
		return planRollback(s, system, req, req.To)
	}
	var to uint64
	u, err := planRollback(s, system, api.PlanRequest{}, to)
	for err == nil && !u.changesSecrets {
		target, _ := s.Intent(system, u.draft.Target)
		if !u.plan.Empty() && !deploysTheSame(target, settled) {
			break
		}
		if len(diff.SecretsToRestore(s, target).Warnings(false)) > 0 { // the person must learn of those
			break
		}
		earlier, _ := s.Intent(system, s.LastIntentThatRan(system, target.Parent))
		if len(earlier.Source.Files) == 0 {
			if undo, failed := timelines.WayBackOf(s, system, sys.Intent-1); failed && req.WithState { // it undoes only what the failed deploy wrote
				to = undo.Generation
				break
			}
			return change{}, noEarlierDeployment()
		}
		to = earlier.Last
		u, err = planRollback(s, system, api.PlanRequest{}, to)
	}
	if !req.WithState && !req.KeepSecrets {
		return u, err
	}
	return planRollback(s, system, req, to)
}

// deploysTheSame reports whether two intents have the same model and packages. Their containers may still differ, as after down and up.
func deploysTheSame(a, b state.Intent) bool {
	return maps.EqualFunc(a.Source.Files, b.Source.Files, bytes.Equal) && maps.Equal(a.Packages, b.Packages) &&
		slices.Equal(a.Excluded, b.Excluded) && maps.Equal(a.Scaled, b.Scaled)
}

func noEarlierDeployment() error {
	return &api.Error{Code: api.CodeNotFound, Message: "there is no earlier deployment to roll back to", Hint: "See isonomia history. To stop all services: isonomia undeploy"}
}

// planRollback goes back to the intent of the generation to. Without one it goes back to the intent that the newest settled
// one replaced, or, during a deployment, to the newest settled one.
func planRollback(s *state.State, system string, req api.PlanRequest, to uint64) (change, error) {
	s, withdrawn := state.WithoutTrialSecrets(s, system)
	undo, failed := timelines.WayBackOf(s, system, s.Systems.At(system).Intent-1)
	mayMeanUndo := failed && req.WithState && req.To == 0
	target, err := rollbackTarget(s, system, to)
	if err != nil && mayMeanUndo { // there is nothing earlier that it could mean
		target, err = rollbackTarget(s, system, undo.Generation)
	}
	if err != nil {
		return change{}, err
	}
	secrets := diff.SecretsToRestore(s, target)
	restored := secrets.Versions(req.KeepSecrets)
	s, _ = state.WithRestoredSecrets(s, system, restored) // SecretsToRestore has checked that they are kept
	var returns []state.Return
	if req.WithState {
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
	u.plan.Warnings = append(u.plan.Warnings, secrets.Warnings(req.KeepSecrets)...)
	u.plan.Notes = append(u.plan.Notes, secrets.Notes(req.KeepSecrets)...)
	if len(withdrawn) > 0 {
		u.same, u.plan.Notes = false, append(u.plan.Notes, diff.DescribeWithdrawn(withdrawn))
	}
	if mayMeanUndo && target.Last != undo.Generation {
		u.plan.Warnings = append(u.plan.Warnings, fmt.Sprintf("this rollback also undoes the last successful deploy. To undo only the failed deploy's changes to the data, add --to %d", undo.Generation))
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
	number := s.LastIntentThatRan(system, sys.Settled)
	if to != 0 {
		g, ok := s.Generation(system, to)
		if !ok {
			return state.Intent{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("generation %d is not in the history of system %q", to, system), Hint: "See isonomia history."}
		}
		number = g.Intent
	} else if sys.Settled == sys.Intent {
		number = s.RollbackIntent(system)
	} else if what := runningRepair(s, system); what != "" {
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
