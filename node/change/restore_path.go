package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// RestorePath restores one file or directory into a service's data, which stays in use.
func (n *Restorer) RestorePath(ctx context.Context, req api.RestorePathRequest) (api.RestoredPath, error) {
	if req.Path == "" || slices.Contains(strings.Split(req.Path, "/"), "..") {
		return api.RestoredPath{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a path within the data of %s", req.Path, req.Service),
			Hint: "Give a path that is relative to the top directory of the data, without \"..\"."}
	}
	req.System, req.Path = cluster.SystemOf(req.System), path.Join(".", req.Path)
	out, err := snapshotter.BetweenCycles(ctx, n.Cluster.Raft.State, req.System, req.Service, func() (api.RestoredPath, error) { return n.restorePath(ctx, req) })
	if err == nil && !req.DryRun && access.Node(ctx) == "" && out.Added+out.Replaced > 0 {
		n.Emit(api.Event{Kind: "restored", System: req.System, Service: out.Service, By: access.Asker(ctx, ""),
			Message: fmt.Sprintf("only %q, from snapshot %d: %d added, %d replaced", out.Path, out.Generation, out.Added, out.Replaced)})
	}
	return out, err
}

func (n *Restorer) restorePath(ctx context.Context, req api.RestorePathRequest) (out api.RestoredPath, _ error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return out, err
	}
	if err := n.checkRestoreIntoCopy(ctx, s, req.System, req.FromSystem, req.Service); err != nil {
		return out, err
	}
	r, err := view.RefusalAsAPI(reconcile.PathRestoreTarget(s, req.System, reconcile.PresentService(s, req.System, req.Service)))
	if err != nil {
		return out, err
	}
	from := api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation, FromSystem: req.FromSystem, FromBackup: req.FromBackup, Remote: req.Remote}
	if req.FromBackup == "" && cmp.Or(req.FromSystem, req.System) == req.System {
		source, _, isFormer := reconcile.FormerSource(s, reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation})
		if !isFormer {
			if source, err = view.RefusalAsAPI(reconcile.PathRestoreSource(s, r, req.Generation)); err != nil {
				return out, err
			}
			return n.putPath(ctx, r, source, req)
		}
		from.Generation, from.FromComponent = source.Generation, source.CustodyKey()
	}
	// Only the leader is sure to have the keys of backups and of other data.
	return rpc.On(ctx, callRestorePath, n.Cluster.All, cmp.Or(n.Cluster.Raft.Leader(), n.Cluster.Self), req, func(ctx context.Context, req api.RestorePathRequest) (api.RestoredPath, error) {
		defer n.Store.Hold().Release()
		part, backup, err := n.Recoverer.CopyPath(ctx, s, r.InstanceSpec, from, req.Path, n.States.Sources)
		if errors.Is(err, tree.ErrNoPath) {
			return out, agent.NoSuchPathError(part, req.Path)
		} else if err != nil {
			return out, err
		}
		defer n.States.Settle(part)
		out, err := n.putPath(ctx, r, part, req)
		out.Backup = backup
		return out, err
	})
}

func (n *Restorer) putPath(ctx context.Context, r state.Instance, source state.Snapshot, req api.RestorePathRequest) (api.RestoredPath, error) {
	q := agent.PathRestore{Instance: r.Key, Snapshot: source, Path: req.Path, Replace: req.Replace, DryRun: req.DryRun}
	return rpc.On(ctx, callPutPath, n.Cluster.All, r.Node, q, n.Agent.RestorePath)
}
