package server

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkPackagesNotEvicted refuses a rollback whose packages were deleted on all nodes to free disk space. If some node has not answered, it only warns.
func (n *deploys) checkPackagesNotEvicted(ctx context.Context, s *state.State, u *change) error {
	target, _ := s.Intent(u.plan.System, u.draft.Target)
	lacking, silent := n.content.Lacking(ctx, plan.ReturningPackages(s, u.plan, target))
	if len(lacking) == 0 {
		return nil
	}
	services := slices.DeleteFunc(state.SortedKeys(target.Packages), func(name string) bool { return !slices.Contains(lacking, target.Packages[name]) })
	what := fmt.Sprintf("the package or image that %s had in generation %d", strings.Join(services, ", "), target.Last)
	if len(silent) > 0 {
		u.plan.Warnings = append(u.plan.Warnings, fmt.Sprintf("%s was not found on any node that responds; unless %s has it, deploy that version again", what, strings.Join(silent, " or ")))
		return nil
	}
	return &api.Error{Code: api.CodeNotFound, Message: what + " is on no node that is up: old packages and images are deleted when a disk is nearly full",
		Hint: "Nothing was stopped. Deploy that version again, or choose a later generation from isonomia history."}
}
