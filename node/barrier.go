package node

import (
	"context"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Only model/state knows the rules of an outdated State. So until the leader has upgraded it, an agent runs just what the upgrade needs: the mesh,
// Raft, its own announcements, and the means to regain a quorum.

// HasOutdatedState reports whether the journal in a data directory has a State that only a cold upgrade can bring up to date.
func HasOutdatedState(dir string) bool {
	s, err := paths(dir).journal().Read()
	return err == nil && s.IsOutdated()
}

// refuseServicesOfOutdatedState keeps the agent from starting beside services that it could neither watch nor renew the leases of.
func (n *Node) refuseServicesOfOutdatedState(ctx context.Context) error {
	if !n.known().IsOutdated() || !HasOutdatedState(n.cfg.Dir) {
		return nil
	}
	if busy, err := n.keeper.HasServices(ctx); !busy {
		return err
	}
	return &api.Error{Code: api.CodeConflict, Message: "this node's services are still running, and its cluster is from before release fd2b74a5, so it cannot be upgraded while they run",
		Hint: "Replace the program on every node, and then reboot all of them. To keep the cluster running for now, put the previous program back."}
}

// awaitUsableState returns when this node knows a State that is not outdated, or with ctx's error.
func (n *Node) awaitUsableState(ctx context.Context) error {
	wasOutdated := n.known().IsOutdated()
	if wasOutdated && n.known().Systems.Len() > 0 {
		n.log.Info("no service starts until a leader has upgraded the cluster state, which needs more than half of the voting nodes")
	}
	wait.While(ctx, n.fsm.Watch, func() bool { return n.known().Cluster.ID == "" || n.known().IsOutdated() })
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if wasOutdated { // after a crash, an outdated journal beside running services would keep the agent from starting
		n.logClose("journal", n.journal.Write(n.known()))
	}
	return nil
}
