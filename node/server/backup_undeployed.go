package server

import (
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// snapshotUndeployedForBackup makes sure that a snapshot has every write to the undeployed data that belongs on the remotes. The backup itself does
// that too, but would pass over data that is still being undeployed, or that is deployed again before the backup begins.
func (n *Server) snapshotUndeployedForBackup(ctx context.Context, s *state.State, system string, remotes []string) (all []api.BackupOutcome) {
	components := map[string]bool{}
	for _, remote := range remotes {
		for _, component := range plan.UndeployedInBackup(s, remote) {
			if system == "" || strings.HasPrefix(component, system+"/") {
				components[component] = true
			}
		}
	}
	for _, component := range state.SortedKeys(components) {
		out := api.BackupOutcome{Name: state.LeaseKeyOf(component)}
		if snap, err := n.finalSnapshot(ctx, s, component); err != nil {
			out.Failure, out.Hint = "no snapshot of this undeployed data: "+cluster.AsError(err).Message, cluster.AsError(err).Hint
		} else {
			out.Summary = fmt.Sprintf("snapshot %d, not deployed", snap.Generation)
		}
		all = append(all, out)
	}
	return all
}

// finalSnapshot returns a snapshot with every write to an undeployed component, and takes it if s has none.
func (n *Server) finalSnapshot(ctx context.Context, s *state.State, component string) (state.Snapshot, error) {
	if snap, ok := plan.CompleteSnapshot(s, component); ok {
		return snap, nil
	}
	err := retryDuringElections(ctx, func() (err error) {
		if err = n.takeFinalSnapshot(ctx, component); err == nil {
			s, err = n.cluster.Read(ctx)
		}
		return err
	})
	if err != nil {
		return state.Snapshot{}, err
	}
	snap, _ := s.NewestSnapshot(component, nil)
	return snap, nil
}

func (n *Server) takeFinalSnapshot(ctx context.Context, component string) error {
	s := n.cluster.Raft.State()
	holder, member := s.Nodes.Get(s.Custody.At(component).Node)
	switch {
	case !member:
		return &api.Error{Code: api.CodeConflict, Message: "the data was moved or deleted meanwhile", Hint: "Repeat this command."}
	case holder.Down:
		return &api.Error{Code: api.CodeUnreachable, Message: "node " + holder.Name + " is down", Hint: "Start that node again. If it is gone for good: isonomia remove " + holder.Name}
	}
	_, err := rpc.On(ctx, callFinalSnapshot, n.cluster.All, holder.ID, component, n.takeFinalSnapshotHere)
	return err
}

func (n *Server) takeFinalSnapshotHere(ctx context.Context, component string) (struct{}, error) {
	return struct{}{}, n.cfg.Agent.Garbage.TakeFinalSnapshot(ctx, component)
}
