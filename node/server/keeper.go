package server

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

func nodesWithOutdatedKeeper(s *state.State) (names []string) {
	for _, n := range s.Nodes.All() {
		if n.HasOldKeeper() && !n.Down && !n.Left && !n.Removed {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// upgradeKeeper waits this long, polling this often, until State shows the new keeper (process supervisor), on which the next plan depends.
const keeperAnnounceTimeout, keeperAnnouncePollInterval = 10 * time.Second, 20 * time.Millisecond

func (n *Server) upgradeKeeper(ctx context.Context, req api.UpgradeKeeperRequest) (out api.KeeperUpgrade, err error) {
	_, node, err := n.memberNow(ctx, req.Node)
	switch {
	case err != nil:
		return out, err
	case node.Down || node.Left:
		return out, &api.Error{Code: api.CodeConflict, Message: "node " + node.Name + " is not up", Hint: "See isonomia members."}
	case node.ID != n.id.ID:
		out, err = rpc.Ask(ctx, callUpgradeKeeper, n.cfg.Peers, node.ID, req)
		if api.CodeOf(err) == api.CodeNotFound {
			err = &api.Error{Code: api.CodeConflict, Message: "the agent of " + node.Name + " runs an earlier release", Hint: "Upgrade the isonomia binary on that node first."}
		}
		return out, err
	}
	replaced, err := n.cfg.Agent.ReplaceOldKeeper(context.WithoutCancel(ctx))
	if replaced {
		wait.Retry(ctx, keeperAnnounceTimeout, keeperAnnouncePollInterval, func() bool { return !n.fsm.State().Nodes.At(node.ID).HasOldKeeper() })
	}
	return api.KeeperUpgrade{Node: node.Name, Replaced: replaced}, err
}
