package raftfsm

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// ProposeAround is like Propose, for reporting this node's own disk trouble. While the local raft is blocked on the disk, the node may know no
// leader, or wrongly believe that it leads. So each server is tried as the leader. The entry may never appear in the local State.
func (n *Node) ProposeAround(ctx context.Context, cmds ...state.Command) ([]state.Result, error) {
	entry, err := codec.EncodeCommands(cmds)
	if err != nil {
		return nil, fmt.Errorf("propose: %w", err)
	}
	ctx, cancel := n.withDefaultDeadline(ctx)
	defer cancel()
	p, pauses := proposal{n: n, id: newRequestID(), entry: entry}, wait.Backoff{First: retryPause, Most: retryMost}
	for err = errNoLeader; ctx.Err() == nil && !isClosed(n.closing); wait.For(ctx, pauses.Next()) {
		for _, id := range n.possibleLeaders() {
			try, end := context.WithTimeout(ctx, longestTry+n.Slack())
			var results []state.Result
			results, err = p.try(try, role{Leader: id, Leading: id == n.cfg.ID})
			if end(); err == nil || final(err) {
				return results, err
			}
		}
	}
	return nil, fmt.Errorf("propose: %w: %w", ErrNoQuorum, err)
}

// possibleLeaders returns the Raft servers that this node knows. The node itself comes last, because a local attempt would block on its disk.
func (n *Node) possibleLeaders() (ids []string) {
	add := func(id string) {
		if id != "" && id != n.cfg.ID && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	add(n.Leader())
	for _, s := range n.configuration() {
		add(string(s.ID))
	}
	for _, s := range n.follow.lastTold().Servers {
		add(s.ID)
	}
	return append(ids, n.cfg.ID)
}
