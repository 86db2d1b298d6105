package node

import (
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// faultTag tells the other nodes by gossip that this one no longer applies the log, and why.
const faultTag = "fault"

// Values of faultTag.
const (
	faultUpgrade  = "upgrade"
	faultDiverged = "diverged"
)

// faultLoop reports when this node can no longer apply the log. Its services go on. A node that diverged before this
// start gets an empty log as soon as there is a leader to fill it.
func (n *Node) faultLoop(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-n.fsm.Failed():
	}
	err := n.fsm.Err()
	diverged, _ := errors.AsType[*raftfsm.DivergedError](err)
	fault := faultUpgrade
	if diverged != nil {
		fault = faultDiverged
	}
	n.log.Error("this node no longer applies the cluster's Raft log; its services keep running", "reason", err)
	n.emit(api.Event{Kind: "fault", Message: "this node no longer applies the cluster's Raft log, but its services keep running: " + err.Error()})
	tags := n.tags()
	tags[faultTag] = fault
	if terr := n.mesh.SetTags(tags); terr != nil {
		n.log.Warn("cannot notify the other nodes of this node's fault", "err", terr)
	}
	if diverged == nil || !diverged.Earlier {
		return nil
	}
	for ctx.Err() == nil {
		if n.fsm.Leader() != "" {
			n.emit(api.Event{Kind: "anew", Message: "this node's copy of the cluster state had diverged: its raft directory is set aside, and the node starts again with the leader's state"})
			if err := n.fsm.ResetLog(); err != nil {
				return err
			}
			n.restart()
			return nil
		}
		wait.For(ctx, factsEvery)
	}
	return nil
}

// tags returns this node's gossip tags.
func (n *Node) tags() map[string]string {
	return map[string]string{"name": n.cfg.Name, "version": Version}
}

// faultOf returns a member's fault in words.
func faultOf(node state.Node, g mesh.Member) string {
	if g.Status != mesh.StatusAlive {
		return ""
	}
	switch g.Tags[faultTag] {
	case faultUpgrade:
		return "node " + node.Name + " must be upgraded"
	case faultDiverged:
		return "the node's copy of the cluster state differs from that of the other nodes: restart its agent, and report this"
	}
	return ""
}
