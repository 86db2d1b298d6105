package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/sys/user"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// authorizeUses is the change.Authorizer of the routes.
func (n *Server) authorizeUses(ctx context.Context, s *state.State, p *diff.Plan, uses []external.NewUse) error {
	if err := checkAccessToOtherSystems(ctx, s, uses); err != nil {
		return err
	}
	return n.checkLoginAccounts(ctx, s, p, uses)
}

// checkAccessToOtherSystems refuses a change that would give a service access to another system for which the caller has no right.
func checkAccessToOtherSystems(ctx context.Context, s *state.State, uses []external.NewUse) error {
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

// checkLoginAccounts refuses new uses of the machines' login accounts and their home directories, unless the caller is an admin.
// It asks every node that could get the service, because a failover makes no plan that a person sees.
func (n *Server) checkLoginAccounts(ctx context.Context, s *state.State, p *diff.Plan, uses []external.NewUse) error {
	concernsAccount := func(use external.NewUse) bool { return use.Kind == external.UseAccount || use.Kind == external.UsePath }
	if access.IsAdmin(ctx, s) || !slices.ContainsFunc(uses, concernsAccount) {
		return nil
	}
	var nodes []string
	for id, node := range s.Nodes.Refs("") {
		if s.IsMember(id) && !node.Down && node.Accepts(p.System) {
			nodes = append(nodes, id)
		}
	}
	asking, cancel := context.WithTimeout(ctx, n.cluster.QueryTimeout(change.DeployedPackageTimeout))
	defer cancel()
	var machines []external.MachineAccounts
	for _, answer := range rpc.OnEach(asking, callAccounts, n.cluster.All, nodes, struct{}{}, readMachineAccounts) {
		machines = append(machines, external.MachineAccounts{Node: answer.Node, Known: answer.Err == nil, Accounts: answer.Value})
	}
	for _, use := range uses {
		if why := plan.NeedsAdmin(p, s, use.Use, machines, access.MaySeeAll(ctx, s)); why != "" {
			return resourceUseDeniedError(why+", and login accounts belong to the admins", "an admin")
		}
	}
	return nil
}

func readMachineAccounts(context.Context, struct{}) (accounts []rights.Account, err error) {
	entries, err := user.ParsePasswdFile("/etc/passwd")
	for _, e := range entries {
		accounts = append(accounts, rights.Account{Name: e.Name, Home: e.Home, Shell: e.Shell, UID: e.Uid, GID: e.Gid})
	}
	return accounts, err
}
