package server

import (
	"context"
	"slices"

	"github.com/moby/sys/user"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// checkLoginAccounts refuses new uses of the machines' login accounts and their home directories, unless the caller is an admin.
// It asks every node that could get the service, because a failover makes no plan that a person sees.
func (n *deploys) checkLoginAccounts(ctx context.Context, s *state.State, p *plan.Plan, uses []plan.NewUse) error {
	concernsAccount := func(use plan.NewUse) bool { return use.Kind == plan.UseAccount || use.Kind == plan.UsePath }
	if access.IsAdmin(ctx, s) || !slices.ContainsFunc(uses, concernsAccount) {
		return nil
	}
	var nodes []string
	for id, node := range s.Nodes.Refs("") {
		if s.IsMember(id) && !node.Down && node.Accepts(p.System) {
			nodes = append(nodes, id)
		}
	}
	asking, cancel := context.WithTimeout(ctx, queryTimeout(n.fsm, deployedPackageTimeout))
	defer cancel()
	var machines []plan.MachineAccounts
	for _, answer := range peer.Each(nodes, func(id string) ([]rights.Account, error) {
		if id == n.id.ID {
			return readMachineAccounts(asking, struct{}{})
		}
		return rpc.Ask(asking, callAccounts, n.nodes.Peers, id, struct{}{})
	}) {
		machines = append(machines, plan.MachineAccounts{Node: answer.Node, Known: answer.Err == nil, Accounts: answer.Value})
	}
	for _, use := range uses {
		if why := p.NeedsAdmin(s, use.Use, machines, access.MaySeeAll(ctx, s)); why != "" {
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
