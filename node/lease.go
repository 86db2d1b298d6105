package node

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// askLease asks the leader whether this node may go on running its exclusive services.
func (n *Node) askLease(ctx context.Context, epoch uint64) error {
	if n.soleVoter() && reconcile.CanLease(n.known(), n.id.ID, epoch) == "" {
		return nil // raft may be waiting for the disk
	}
	return n.fsm.WithLeader(ctx, func(ctx context.Context, leader string) error {
		if leader == n.id.ID {
			return n.leader.GrantLease(ctx, n.id.ID, epoch)
		}
		_, err := rpc.Ask(ctx, rpc.Lease, n.peers, leader, epoch)
		return err
	})
}

// soleVoter reports whether nothing can be decided without this node.
func (n *Node) soleVoter() bool { return slices.Equal(n.cluster.Voters(), []string{n.id.ID}) }
