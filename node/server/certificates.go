package server

import (
	"context"
	"net/http"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/fresh"
	"github.com/isonomia-mesh/isonomia/node/server/https"
)

func (n *Server) installACMEChallenges(ctx context.Context, index uint64) (struct{}, error) {
	return struct{}{}, n.cfg.Certificates.Install(ctx, index)
}

func (n *Server) certificateKeys(ctx context.Context, hosts []string) (map[string]routing.Certificate, error) {
	return n.cfg.Certificates.KeysFor(access.Node(ctx), hosts)
}

func (n *Server) approveHost(ctx context.Context, a routing.Approval) (struct{}, error) {
	return struct{}{}, n.cfg.Certificates.Approve(ctx, access.Node(ctx), a)
}

func (n *Server) getCertificates(r *http.Request) (any, error) {
	s := n.cluster.State()
	return certificates.List(s, time.Now(), func(system string) bool { return access.MaySee(r.Context(), s, system) }), nil
}

func (n *Server) getLocalRootCertificate(*http.Request) (any, error) {
	return certificates.Root(n.cluster.State())
}

func (n *Server) getCertificateSettings(*http.Request) (any, error) {
	return certificates.Settings(n.cluster.State()), nil
}

func (n *Server) renewCertificate(ctx context.Context, req api.RenewRequest) (api.Certificate, error) {
	return n.cfg.Certificates.Renew(ctx, req.Name, func(system string) bool { return access.MaySee(ctx, n.cluster.State(), system) })
}

func (n *Server) setCertificateSettings(ctx context.Context, req api.CertificateSettingsRequest) (api.CertificateSettings, error) {
	out, err := rpc.OnLeader(ctx, callCertificateSettings, n.cluster.All, req, n.cfg.Certificates.Configure)
	if err == nil {
		_, _ = n.cluster.Read(ctx) // so that the next plan on this node sees the new settings
	}
	return out, err
}

func (n *Server) deleteDNSHook(r *http.Request) (any, error) {
	return n.cfg.Certificates.RemoveHook(r.Context(), r.PathValue("name"))
}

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
