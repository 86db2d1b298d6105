package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A drained node leaves by a log entry. Its agent sees that in State, and exits together with its keeper. systemd would
// restart the agent, so a file in the data directory prevents that unless --rejoin is given.

// leftFile exists in the data directory of a node that left or was removed. After a removal it contains wasRemoved.
const (
	leftFile   = "left"
	wasRemoved = "removed\n"
)

// leavePause gives this node time to answer the request that made it leave.
const leavePause = 500 * time.Millisecond

// errLeft ends the loops of a node that has left.
var (
	errLeft    = errors.New("this node has left the cluster")
	errRemoved = errors.New("this node was removed from the cluster")
)

// mayStart refuses to start a node that was removed, or that has left unless it is to rejoin.
func (n *Node) mayStart() error {
	why, err := os.ReadFile(n.dir.join(leftFile))
	if string(why) == wasRemoved {
		return &api.Error{Code: api.CodeConflict, Message: "this node was removed from its cluster permanently", Hint: "To add this machine again, start it with an empty data directory and a token."}
	}
	if err == nil && !n.cfg.Rejoin {
		return &api.Error{Code: api.CodeConflict, Message: "this node has left the cluster", Hint: "To add it again, start it with --rejoin."}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// leaveLoop stops the agent once its node has left or was removed. With --rejoin it first asks to be a member again.
func (n *Node) leaveLoop(ctx context.Context) error {
	if n.cfg.Rejoin {
		if err := n.rejoin(ctx); err != nil {
			return err
		}
	}
	for range wait.Changes(ctx, n.fsm.Watch) {
		if n.fsm.State().Nodes.At(n.id.ID).Left {
			n.log.Info("this node has left the cluster: its services and its keeper process are being stopped")
			wait.For(ctx, leavePause)
			if err := durable.WriteFile(n.dir.join(leftFile), nil, 0o600); err != nil {
				return err
			}
			return errLeft
		}
		if n.fsm.State().Removed.Has(n.id.ID) {
			n.log.Error("this node was removed from the cluster: its services and its keeper process are being stopped")
			if err := durable.WriteFile(n.dir.join(leftFile), []byte(wasRemoved), 0o600); err != nil {
				return err
			}
			return errRemoved
		}
	}
	return nil
}

// rejoin asks the cluster to take this node back, until somebody answers.
func (n *Node) rejoin(ctx context.Context) error {
	for ctx.Err() == nil {
		err := n.cluster.Propose(ctx, state.Rejoin{ID: n.id.ID})
		if err == nil {
			break
		}
		n.log.Info("cannot rejoin the cluster yet; will try again", "err", err)
		wait.For(ctx, time.Second)
	}
	for ctx.Err() == nil && n.fsm.State().Nodes.At(n.id.ID).Left {
		wait.For(ctx, 50*time.Millisecond)
	}
	err := os.Remove(n.dir.join(leftFile))
	if errors.Is(err, fs.ErrNotExist) || ctx.Err() != nil {
		return nil
	}
	return err
}
