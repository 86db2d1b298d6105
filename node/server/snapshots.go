package server

import (
	"context"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) getSnapshots(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	return view.Snapshots(s, cluster.SystemOf(r.URL.Query().Get("system")), r.URL.Query().Get("service")), nil
}

func (n *Server) getCopies(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	return n.cfg.Collector.Copies(r.Context(), s, cluster.SystemOf(r.URL.Query().Get("system")), r.URL.Query().Get("service")), nil
}

func (n *Server) postCopySnapshot(ctx context.Context, req api.CopySnapshotRequest) (api.Snapshot, error) {
	s, err := n.cluster.Read(ctx)
	if err != nil {
		return api.Snapshot{}, err
	}
	if !access.MaySee(ctx, s, req.FromSystem) { // MaySee is enough, because a user has the same role in all their systems
		return api.Snapshot{}, &api.Error{Code: api.CodeDenied, Message: "refused: copying this snapshot needs the right to deploy system " + req.FromSystem + " too", Hint: "Ask an admin."}
	}
	req.System = cluster.SystemOf(req.System)
	return n.cfg.Restorer.CopySnapshot(ctx, req)
}
