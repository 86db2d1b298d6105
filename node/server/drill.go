package server

import (
	"context"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

func (n *Server) drillRequest(r *http.Request) (api.DrillRequest, error) {
	req, err := decode[api.DrillRequest](r)
	if err != nil {
		return req, err
	}
	req.System = cluster.SystemOf(req.System)
	s, err := n.cluster.Read(r.Context())
	if err == nil {
		_, err = change.CheckDeployed(s, req.System, []string{req.Service}, "")
	}
	return req, err
}

// postDrill runs a restore drill (a test of a backup) on the leader, and streams its events to the client.
func (n *Server) postDrill(w http.ResponseWriter, r *http.Request) {
	req, err := n.drillRequest(r)
	switch leader := n.cluster.Raft.Leader(); {
	case err != nil:
		writeError(w, err)
	case leader == n.cluster.Self:
		n.runDrillAsLeader(r.Context(), w, req)
	case leader == "" || access.Node(r.Context()) != "":
		writeError(w, peer.ErrNoLeader)
	default:
		if err := rpc.Proxy(callDrill, w, r, n.cluster.All, leader, req, nil); err != nil {
			writeError(w, err)
		}
	}
}

func (n *Server) runDrillAsLeader(ctx context.Context, w http.ResponseWriter, req api.DrillRequest) {
	out, begun := newLines(w), false
	err := n.cfg.Drills.Drill(ctx, req, func(ev api.DrillEvent) { begun, _ = true, out.send(ev) })
	if err != nil && begun {
		_ = out.send(api.DrillEvent{Error: cluster.AsError(err)})
	} else if err != nil {
		writeError(w, err)
	}
}

func (n *Server) postAcceptShrink(r *http.Request) (any, error) {
	req, err := n.drillRequest(r)
	if err != nil {
		return nil, err
	}
	return rpc.OnLeader(r.Context(), callAcceptShrink, n.cluster.All, req, n.cfg.Drills.Accept)
}

// runOrderedDrill runs a restore drill that the leader has ordered, until the leader disconnects.
func (n *Server) runOrderedDrill(ctx context.Context, w http.ResponseWriter, order drill.Order) error {
	out := newLines(w)
	report := n.cfg.Drills.Obey(ctx, access.Node(ctx), order, func(m drill.Message) { _ = out.send(m) })
	_ = out.send(drill.Message{Report: &report})
	return nil
}
