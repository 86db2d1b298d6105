package server

import (
	"context"
	"net/http"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/fresh"
	"github.com/isonomia-mesh/isonomia/node/internal/api/https"
)

// HTTPS has the settings of the optional HTTPS listener.
type HTTPS = https.Settings

// ServeHTTPS serves the API to holders of API tokens until ctx ends. It reports its failures as events and problems, and retries.
func (n *Server) ServeHTTPS(ctx context.Context, settings HTTPS, start fresh.Start) {
	if settings.Listen == "" {
		return
	}
	https.Run(ctx, https.Config{Settings: settings, Node: n.cluster.Self, File: filepath.Join(n.cfg.Dir, "https.pem"), API: start.Hold(n.handler()),
		State: n.cluster.State, Read: n.cluster.Read, Sign: n.httpsCertificateIssuer().Sign, Emit: n.cfg.Emit, ErrorLog: quietLog(n.cfg.Log),
		Report: func(l health.Listener) { n.cfg.Observer.Listener.Store(&l) }})
}

func (n *Server) httpsCertificateIssuer() https.Issuer {
	return https.Issuer{Node: n.cluster.Self, State: n.cluster.State, Leader: n.cluster.Raft.Leader, Keys: n.cfg.Upkeep.ManagersKeys, Peers: n.cluster.Peers}
}

func (n *Server) getCertificateAuthorities(r *http.Request) (any, error) {
	answer, err := n.httpsCertificateIssuer().Sign(r.Context(), https.Request{})
	return answer.Authorities, err
}

func (n *Server) signHTTPSCertificate(ctx context.Context, req https.Request) (https.Answer, error) {
	return n.httpsCertificateIssuer().SignHere(access.Node(ctx), req)
}
