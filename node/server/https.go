package server

import (
	"context"
	"net/http"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/fresh"
	"github.com/isonomia-mesh/isonomia/node/internal/https"
)

// HTTPS has the settings of the optional HTTPS listener.
type HTTPS = https.Settings

// ServeHTTPS answers holders of API tokens until ctx ends. It reports its failures as events, and tries again.
func (n *Server) ServeHTTPS(ctx context.Context, settings HTTPS, start fresh.Start) {
	if settings.Listen == "" {
		return
	}
	https.Run(ctx, https.Config{Settings: settings, Node: n.id.ID, File: filepath.Join(n.cfg.Dir, "https.pem"), API: start.Hold(n.handler()),
		State: n.known.State, Read: n.cfg.Replica.Read, Sign: n.issuer().Sign, Emit: n.cfg.Emit, ErrorLog: quietLog(n.cfg.Log)})
}

func (n *Server) issuer() https.Issuer {
	return https.Issuer{Node: n.id.ID, State: n.known.State, Leader: n.fsm.Leader, Keys: n.cfg.Upkeep.ManagersKeys, Peers: n.cfg.Peers}
}

func (n *Server) getAuthorities(r *http.Request) (any, error) {
	answer, err := n.issuer().Sign(r.Context(), https.Request{})
	return answer.Authorities, err
}

func (n *Server) signForHTTPS(ctx context.Context, req https.Request) (https.Answer, error) {
	return n.issuer().SignHere(access.Node(ctx), req)
}
