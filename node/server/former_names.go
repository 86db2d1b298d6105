package server

import (
	"context"
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// This file lets requests reach snapshots that were taken under a service's former name. See state.DataSet.

// resolveFormerName rewrites a restore to use the service's current name, and returns the State in which to plan it. former is the component from
// which the snapshot must be copied first, or "".
func resolveFormerName(s *state.State, req api.RestoreRequest) (_ *state.State, _ api.RestoreRequest, former string) {
	source, r, ok := reconcile.FormerSource(s, reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation, TakeOver: req.TakeOver})
	if req.Service = reconcile.PresentService(s, req.System, req.Service); !ok {
		return s, req, ""
	}
	req.Generation = source.Generation
	return reconcile.WithCopy(s, source, r), req, source.CustodyKey()
}

// copySnapshotFromFormerName copies a snapshot from the service's former name if needed, and returns a restore of the copy. It copies nothing for a
// restore that would be refused.
func (n *Server) copySnapshotFromFormerName(r *http.Request, req api.RestoreRequest) (api.RestoreRequest, error) {
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return req, err
	}
	if set, _ := s.DataSetCalled(req.System, req.Service); len(set.Names) < 2 {
		req.Service = reconcile.PresentService(s, req.System, req.Service)
		return req, nil
	}
	s, req, former := resolveFormerName(n.withNomineeOf(r.Context(), s, req), req)
	if former == "" {
		return req, nil
	}
	if _, err := decideRestore(s, req); err != nil {
		return req, err
	}
	if err := checkAsPlanned(req, api.RestoreSource{Generation: req.Generation}); err != nil { // check the request now, because the snapshot's copy gets a new number
		return req, err
	}
	snap, err := n.copySnapshot(r, api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation, FromComponent: former})
	req.Generation = snap.Generation
	return req, err
}

// convertServerSnapshotToVolume has the volume's node, which has the image, convert a database server's snapshot into a volume snapshot.
func (n *Server) convertServerSnapshotToVolume(r *http.Request, s *state.State, volume state.Instance, req api.CopySnapshotRequest) (api.Snapshot, error) {
	node := volume.Node
	if !s.IsMember(node) || s.Nodes.At(node).Down { // the volume's node is down, so convert the snapshot here, for a failover (take-over)
		node = n.id.ID
	}
	return rpc.On(r.Context(), callCopySnapshot, n.nodes, node, req, func(ctx context.Context, req api.CopySnapshotRequest) (api.Snapshot, error) {
		snap, err := refusalAsAPI(reconcile.KeptSnapshot(s, volume.CustodyKey(), req.FromCarrier))
		if err == nil && snap.AwaitsRecovery() {
			snap, err = n.cfg.Agent.AsVolume(ctx, s, volume, snap)
		}
		return n.describe(snap), err
	})
}

// snapshotsUnderFormerNames returns the snapshots that were taken under a service's former names, the newest first.
func (n *Server) snapshotsUnderFormerNames(s *state.State, system, service string) (out []api.Snapshot) {
	set, _ := s.DataSetCalled(system, service)
	for _, x := range slices.Backward(slices.SortedStableFunc(slices.Values(s.History(set)), plan.CompareInHistory)) {
		if x.Service != service && !plan.Superseded(s, x) {
			out = append(out, n.describeListedSnapshot(s, x))
		}
	}
	return out
}
