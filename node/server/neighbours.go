package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkUseOfForeignResources refuses a change in which a system starts to use resources of other systems or of the machine, unless the caller has the right. It
// warns about what the system will share.
func (n *deploys) checkUseOfForeignResources(ctx context.Context, s *state.State, u *change) error {
	model := u.model
	if model == nil { // a rollback has no parsed model yet
		target, _ := s.Intent(u.plan.System, u.draft.Target)
		stored, diags := plan.StoredModel(ParseModel, s, target)
		if diags.HasErrors() {
			return invalid(diags, target.Source)
		}
		model = stored
	}
	uses := u.plan.NewUses(s, model, u.draft.Excluded)
	if err := checkAccessToOtherSystems(ctx, s, uses); err != nil {
		return err
	}
	if err := n.checkLoginAccounts(ctx, s, &u.plan, uses); err != nil {
		return err
	}
	for _, use := range uses {
		if warning := use.Warning(); warning != "" {
			u.plan.Warnings = append(u.plan.Warnings, warning)
		}
	}
	return nil
}

// checkAccessToOtherSystems refuses a change that would give a service access to another system for which the caller has no right.
func checkAccessToOtherSystems(ctx context.Context, s *state.State, uses []plan.NewUse) error {
	isForeign := func(system string) bool { return !access.MaySee(ctx, s, system) }
	for _, use := range uses {
		if use.ReachesAll != "" && !access.MaySeeAll(ctx, s) {
			return resourceUseDeniedError(fmt.Sprintf("%s %s", use, use.ReachesAll), "a user who may deploy all systems")
		}
		if i := slices.IndexFunc(use.Systems, isForeign); i >= 0 {
			return resourceUseDeniedError(fmt.Sprintf("%s belongs to a system that you may not deploy, %s, or overlaps with what that system uses", use, use.Systems[i]), "a user who may deploy both systems")
		}
	}
	return nil
}

func resourceUseDeniedError(why, who string) error {
	return &api.Error{Code: api.CodeDenied, Message: "refused: " + why,
		Hint: fmt.Sprintf("Leave that out, or ask %s to run this deployment once. After that you can deploy it yourself.", who)}
}
