package server

import (
	"context"
	"net/http"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

func (n *Server) getAlerts(r *http.Request) (any, error) {
	return n.cfg.Alerts.List(r.Context(), func(system string) bool { return access.MaySee(r.Context(), n.cluster.State(), system) }), nil
}

func (n *Server) addAlertReceiver(ctx context.Context, req api.ReceiverRequest) (api.ReceiverAdded, error) {
	req.By = access.Asker(ctx, req.By)
	added, err := rpc.OnLeader(ctx, callAddReceiver, n.cluster.All, req, n.cfg.Alerts.AddReceiver)
	if err == nil {
		n.cluster.AwaitIndex(ctx, added.Index)
	}
	return added, err
}

func (n *Server) deleteAlertReceiver(r *http.Request) (any, error) {
	return struct{}{}, n.cfg.Alerts.ChangeReceiver(r.Context(), state.ConfigureAlerts{RemoveReceiver: r.PathValue("name")})
}

func (n *Server) muteAlertReceiver(r *http.Request) (any, error) {
	return struct{}{}, n.cfg.Alerts.ChangeReceiver(r.Context(), state.ConfigureAlerts{Mute: r.PathValue("name")})
}

func (n *Server) unmuteAlertReceiver(r *http.Request) (any, error) {
	return struct{}{}, n.cfg.Alerts.ChangeReceiver(r.Context(), state.ConfigureAlerts{Unmute: r.PathValue("name")})
}

// testAlerts sends test messages from this node if it has the keys, because any raft server may have to send real alerts.
func (n *Server) testAlerts(ctx context.Context, req api.AlertTestRequest) ([]api.AlertTest, error) {
	send := func(ctx context.Context, req api.AlertTestRequest) ([]api.AlertTest, error) {
		return n.cfg.Alerts.Test(ctx, req.Name)
	}
	if n.cfg.Alerts.HasKeys(n.cluster.State()) {
		return send(ctx, req)
	}
	return rpc.OnLeader(ctx, callTestAlerts, n.cluster.All, req, send)
}

func (n *Server) addAlertSilence(ctx context.Context, req api.SilenceRequest) (api.Silence, error) {
	if err := n.checkMaySilenceAlerts(ctx, req.System); err != nil {
		return api.Silence{}, err
	}
	return n.cfg.Alerts.AddSilence(ctx, req, access.Asker(ctx, ""))
}

func (n *Server) deleteAlertSilence(r *http.Request) (any, error) {
	return struct{}{}, n.cfg.Alerts.EndSilence(r.Context(), r.PathValue("id"), func(system string) error { return n.checkMaySilenceAlerts(r.Context(), system) })
}

// checkMaySilenceAlerts allows a deployer to create or end only silences that name one of the deployer's systems.
func (n *Server) checkMaySilenceAlerts(ctx context.Context, system string) error {
	id := access.Person(ctx)
	if p, known := n.cluster.State().Principal(id); id == "" || p.Role == state.RoleAdmin || known && system != "" && p.May(system) {
		return nil
	}
	return &api.Error{Code: api.CodeDenied, Message: "refused: a user with the role deployer can silence alerts only for a system that the user may deploy", Hint: "Give --system, or ask an admin."}
}
