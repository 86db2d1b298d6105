package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/net/certificates"
)

func (n *Server) newCertificates() *certificates.Manager {
	return certificates.New(certificates.Config{Node: n.cluster.Self, File: filepath.Join(n.cfg.Dir, "certificates.json"), AllowRoot: n.cfg.AllowRoot,
		Log: n.cfg.Log, Emit: n.cfg.Emit, Replica: n.cluster.Replica, Known: n.cluster.State, Propose: n.cluster.Propose, Keys: n.cfg.Upkeep.ManagersKeys,
		Dial: new(net.Dialer).DialContext,
		Publish: func(ctx context.Context, all routing.Certificates) error {
			if n.cfg.Network == nil {
				return errors.New("this node has no proxy process")
			}
			return n.cfg.Network.SetCertificates(ctx, all)
		},
		Listens: func(ctx context.Context) bool { return n.cfg.Network != nil && n.cfg.Network.Status(ctx).HTTP != 0 },
		AskInstall: func(ctx context.Context, node string, index uint64) error {
			_, err := rpc.Ask(ctx, callChallenges, n.cluster.Peers, node, index)
			return err
		},
		AskKeys: func(ctx context.Context, node string, hosts []string) (map[string]routing.Certificate, error) {
			return rpc.Ask(ctx, callCertificateKeys, n.cluster.Peers, node, hosts)
		}})
}

func (n *Server) installACMEChallenges(ctx context.Context, index uint64) (struct{}, error) {
	return struct{}{}, n.certificates.Install(ctx, index)
}

func (n *Server) certificateKeys(ctx context.Context, hosts []string) (map[string]routing.Certificate, error) {
	return n.certificates.KeysFor(access.Node(ctx), hosts)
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
	return n.certificates.Renew(ctx, req.Name, func(system string) bool { return access.MaySee(ctx, n.cluster.State(), system) })
}

func (n *Server) setCertificateSettings(ctx context.Context, req api.CertificateSettingsRequest) (api.CertificateSettings, error) {
	out, err := rpc.OnLeader(ctx, callCertificateSettings, n.cluster.All, req, n.certificates.Configure)
	if err == nil {
		_, _ = n.cluster.Read(ctx) // so that the next plan on this node sees the new settings
	}
	return out, err
}

func (n *Server) deleteDNSHook(r *http.Request) (any, error) {
	return n.certificates.RemoveHook(r.Context(), r.PathValue("name"))
}
