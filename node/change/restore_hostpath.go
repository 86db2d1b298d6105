package change

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// A restore of a host path deletes files that people can see, so its plan has the path's node count them.

// compareHostPath returns what a restore would change, or nil if r is not a host path. It fails if the path's node would refuse the restore.
func compareHostPath(ctx context.Context, c *cluster.Client, local *agent.Agent, r state.Instance, snap state.Snapshot) (*api.HostPathChange, error) {
	if r.Spec.HostPath == "" {
		return nil, nil
	}
	change, err := rpc.On(ctx, callCompareHostPath, c.All, r.Node, agent.HostPathComparison{Instance: r.Key, Snapshot: snap}, local.CompareHostPath)
	return &change, err
}

func (n *Restorer) addHostPathChange(ctx context.Context, s *state.State, req api.RestoreRequest, shown *api.ActionPlan) error {
	s, req, _ = resolveFormerName(s, api.RestoreRequest{System: req.System, Service: req.Service, Generation: shown.Generation, TakeOver: req.TakeOver})
	if r, _ := reconcile.StateInstance(s, req.System, req.Service); r.Spec.HostPath == "" || req.TakeOver {
		return nil
	}
	p, err := decideRestore(s, req)
	if err != nil {
		return err
	}
	if shown.HostPath, err = compareHostPath(ctx, n.Cluster, n.Agent, p.Instance, p.Source); err != nil {
		return err
	}
	shown.Steps = append(shown.Steps, shown.HostPath.String())
	return nil
}

// hostPathRestoreWarnings describes the restores of host paths in a deployment, such as a rollback with its data.
func (n *Deployer) hostPathRestoreWarnings(ctx context.Context, s *state.State, system string, returns []state.Return) (warnings []string) {
	for _, back := range returns {
		snap, restores := s.SnapshotByID(state.CustodyKey(system, back.Service, back.Container), back.Snapshot)
		instances := s.ServiceInstances(system, back.Service)
		i := slices.IndexFunc(instances, func(r state.Instance) bool { return !r.Obsolete && !s.Nodes.At(r.Node).Down })
		if !restores || i < 0 {
			continue
		}
		if change, err := compareHostPath(ctx, n.Cluster, n.Agent, instances[i], snap); err != nil {
			warnings = append(warnings, fmt.Sprintf("the restore of %s would fail: %v", instances[i].Spec.HostPath, err))
		} else if change != nil {
			warnings = append(warnings, change.String())
		}
	}
	return warnings
}
