package raftfsm

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// handover gives leadership to another server.
type handover struct{ n *Node }

// run transfers leadership to an eligible server. After a failure it pauses before it closes done. A node that has
// stopped applying and finds no successor stops its raft server, because it must not remain leader.
func (h *handover) run(done chan<- struct{}) {
	defer close(done)
	patience := 4 * h.n.Pace().Election
	pause := time.NewTimer(patience)
	defer pause.Stop()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	err := h.n.TransferLeadership(ctx)
	if err == nil {
		return
	}
	if h.n.Err() != nil && h.n.IsLeader() {
		h.n.log.Error("this node may not be the raft leader, and no other node can take over: stopping this node's raft server", "reason", err)
		h.n.stopRaft()
		return
	}
	if !errors.Is(err, errNobody) {
		h.n.log.Warn("raft leadership cannot be handed over to another node", "reason", err, "stall", h.n.DiskStall())
	}
	select {
	case <-pause.C:
	case <-h.n.dead:
	}
}

// successor returns the responsive voter with the longest log among those for which such returns true, or "".
func (h *handover) successor(such func(state.Node) bool) string {
	best, most, nodes := "", uint64(0), h.n.State().Nodes
	for _, s := range h.n.Servers() {
		fresh := s.Contact > 0 && s.Contact < h.n.cfg.Timing.Heartbeat+h.n.Slack(s.ID)/2 // raft accepts no entries during a transfer to a dead server
		if s.Voter && s.ID != h.n.cfg.ID && fresh && such(nodes.At(s.ID)) && (best == "" || s.LastIndex > most) {
			best, most = s.ID, s.LastIndex
		}
	}
	return best
}

func (h *handover) to(ctx context.Context, id string) error {
	begin := func() raft.Future {
		return h.n.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id))
	}
	_, err := await(ctx, h.n, func() raft.Future { return h.n.transfers.watch(begin) })
	return err
}
