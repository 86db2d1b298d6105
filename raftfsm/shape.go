package raftfsm

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/voting"
)

// shapeEvery is how often a leader looks at its servers' health, besides at every change of State or role.
const shapeEvery = 250 * time.Millisecond

// ShapeLoop changes the raft configuration as voting.Shape says, whenever this node leads, until ctx ends. The wanted
// servers come from State: see WantedServers.
func (n *Node) ShapeLoop(ctx context.Context) {
	n.Lead(ctx, func(ctx context.Context, _ uint64) { shaper{n, map[string]time.Time{}}.run(ctx) })
}

// learnWithin is how long a removed node stays a raft server, so that it learns of its removal from the log.
const learnWithin = time.Second

// shaper changes the raft configuration, one server after the other.
type shaper struct {
	n       *Node
	removed map[string]time.Time // since when the leader knows that a server was removed from the cluster
}

func (s shaper) run(ctx context.Context) {
	ticker := time.NewTicker(shapeEvery)
	defer ticker.Stop()
	wake, stop := s.n.Watch()
	defer stop()
	for ctx.Err() == nil {
		acts := voting.Shape(s.servers(), s.n.cfg.ID)
		if err := s.carryOut(ctx, acts); err != nil && ctx.Err() == nil {
			s.n.log.Info("the set of raft servers cannot be changed yet", "reason", err)
		} else if len(acts) > 0 {
			continue // check the new configuration at once
		}
		select {
		case <-wake:
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
}

// WantedServers returns the ids of the members that may be raft servers.
func WantedServers(s *state.State) []string {
	var ids []string
	for id, node := range s.Nodes.All() {
		if node.Server && !node.Left && !node.Removed {
			ids = append(ids, id)
		}
	}
	return ids
}

func (s shaper) servers() []voting.ServerInfo {
	now := s.n.State()
	index := map[string]int{}
	var infos []voting.ServerInfo
	for _, v := range s.n.Servers() {
		index[v.ID] = len(infos)
		caughtUp := v.CaughtUp && (len(now.Cluster.Sealed) == 0 || now.Cluster.Sealed[v.ID] != nil) // needs the CA key
		infos = append(infos, voting.ServerInfo{ID: v.ID, Present: true, Voter: v.Voter, Healthy: v.Healthy, CaughtUp: caughtUp})
	}
	for i, info := range infos {
		if !now.Removed.Has(info.ID) {
			continue
		}
		if s.removed[info.ID].IsZero() {
			s.removed[info.ID] = time.Now()
		}
		infos[i].Wanted = time.Since(s.removed[info.ID]) < learnWithin+s.n.Slack(info.ID)
		infos[i].Up = infos[i].Wanted
	}
	for _, id := range WantedServers(now) {
		node := now.Nodes.At(id)
		up := !node.Down && !node.Draining && !now.IsTooNewFor(node)
		if i, ok := index[id]; ok {
			infos[i].Wanted, infos[i].Up, infos[i].Sick = true, up, node.Sick != ""
		} else {
			infos = append(infos, voting.ServerInfo{ID: id, Wanted: true, Up: up, Sick: node.Sick != ""})
		}
	}
	return infos
}

// carryOut performs actions until one fails. Each change is conditional on the configuration index that it was decided for.
func (s shaper) carryOut(ctx context.Context, acts []voting.Action) error {
	prev := s.n.machine.configIndex.Load()
	for _, a := range acts {
		s.n.log.Info("changing the set of raft servers or their roles", "act", a.Act, "server", a.ID, "why", a.Why)
		if a.Act == voting.ActTransfer {
			return s.n.handover.to(ctx, a.ID)
		}
		f, err := await(ctx, s.n, func() raft.IndexFuture { return s.change(a, prev) })
		if err != nil {
			return fmt.Errorf("%s server %s: %w", a.Act, a.ID, err)
		}
		prev = f.Index()
	}
	return nil
}

func (s shaper) change(a voting.Action, prev uint64) raft.IndexFuture {
	id, addr := raft.ServerID(a.ID), raft.ServerAddress(a.ID)
	switch a.Act {
	case voting.ActAdd:
		return s.n.raft.AddNonvoter(id, addr, prev, enqueueTime)
	case voting.ActPromote:
		return s.n.raft.AddVoter(id, addr, prev, enqueueTime)
	case voting.ActDemote:
		return s.n.raft.DemoteVoter(id, prev, enqueueTime)
	case voting.ActRemove:
		return s.n.raft.RemoveServer(id, prev, enqueueTime)
	}
	return failedChange{fmt.Errorf("unknown act %q", a.Act)}
}

// failedChange is a raft.IndexFuture that failed.
type failedChange struct{ err error }

func (f failedChange) Error() error  { return f.err }
func (f failedChange) Index() uint64 { return 0 }
