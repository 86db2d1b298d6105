package agent

import (
	"context"
	"errors"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// The leader decides whether a take-over falls back to an older snapshot. This file collects the facts that it needs from the nodes.

// isSnapshotAtFault reports whether a failed load must be due to the snapshot itself, because this node has enough space and the database server
// answers.
func (i *instances) isSnapshotAtFault(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot, failure error) bool {
	if data.Hindered(failure) || errors.As(failure, new(*statedir.InUseError)) || errors.As(failure, new(*dbserver.ForeignError)) {
		return false
	}
	_, err := i.serverVersion(ctx, i.of(s, r.InstanceSpec, r.Claim))
	return err == nil && i.roomOnServer(ctx, s, r.InstanceSpec, snap.Size) == nil && i.cfg.States.RoomFor(ctx, i.stage(r.InstanceSpec), snap) == nil
}

// hasLostAwaitedSnapshot reports whether a take-over waits for a snapshot that this node should store, but has lost.
func (c Catalogue) hasLostAwaitedSnapshot(ctx context.Context, s *state.State) bool {
	for key := range s.Transit.All() {
		held := s.Custody.At(key)
		system, service, _ := state.SplitCustodyKey(key)
		if !held.TakingOver() || !slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Phase == state.Restoring }) {
			continue
		}
		snap, here := s.NewestSnapshot(key, func(x state.Snapshot) bool { return x.ID == held.Snapshot && slices.Contains(x.Holders, c.cfg.Node) })
		if !here {
			continue
		}
		if whole, err := c.cfg.States.Has(ctx, snap); err == nil && !whole {
			return true
		}
	}
	return false
}
