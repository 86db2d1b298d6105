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

// Requests reach the snapshots that data have under their former names: see state.DataSet.

// inPresentTerms returns a restore by the present name of its data, and the State in which to plan it. former is the component
// from which its snapshot must be copied first; "" = none.
func inPresentTerms(s *state.State, req api.RestoreRequest) (_ *state.State, _ api.RestoreRequest, former string) {
	source, r, ok := reconcile.FormerSource(s, reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation, TakeOver: req.TakeOver})
	if req.Service = reconcile.PresentService(s, req.System, req.Service); !ok {
		return s, req, ""
	}
	req.Generation = source.Generation
	return reconcile.WithCopy(s, source, r), req, source.CustodyKey()
}

// withOwnSnapshot returns a restore that needs no former name. It copies nothing for one that would be refused.
func (n *Server) withOwnSnapshot(r *http.Request, req api.RestoreRequest) (api.RestoreRequest, error) {
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return req, err
	}
	if set, _ := s.DataSetCalled(req.System, req.Service); len(set.Names) < 2 {
		req.Service = reconcile.PresentService(s, req.System, req.Service)
		return req, nil
	}
	s, req, former := inPresentTerms(n.withNomineeOf(r.Context(), s, req), req)
	if former == "" {
		return req, nil
	}
	if _, err := decideRestore(s, req); err != nil {
		return req, err
	}
	if err := checkAsPlanned(req, api.RestoreSource{Generation: req.Generation}); err != nil { // the copy's number will not tell
		return req, err
	}
	snap, err := n.copySnapshot(r, api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation, FromComponent: former})
	req.Generation = snap.Generation
	return req, err
}

// asVolume has a volume's node, which has the image, make a snapshot of the volume from one of a server.
func (n *Server) asVolume(r *http.Request, s *state.State, volume state.Instance, req api.CopySnapshotRequest) (api.Snapshot, error) {
	node := volume.Node
	if !s.IsMember(node) || s.Nodes.At(node).Down { // it is for a take-over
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

// listedUnderOtherNames returns the rest of a service's history, the newest first.
func (n *Server) listedUnderOtherNames(s *state.State, system, service string) (out []api.Snapshot) {
	set, _ := s.DataSetCalled(system, service)
	for _, x := range slices.Backward(slices.SortedStableFunc(slices.Values(s.History(set)), plan.CompareInHistory)) {
		if x.Service != service && !plan.Superseded(s, x) {
			out = append(out, n.listed(s, x))
		}
	}
	return out
}
