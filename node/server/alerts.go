package server

import (
	"context"
	"net/http"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/alerts"
)

func (n *Server) newAlerter() *alerts.Alerter {
	return alerts.New(alerts.Config{Node: n.cluster.Self, File: filepath.Join(n.cfg.Dir, "outage.json"), AllowRoot: n.cfg.AllowRoot, Log: n.cfg.Log,
		Replica: n.cluster.Replica, Known: n.cluster.State, Propose: n.cluster.Propose, Keys: n.cfg.Upkeep.ManagersKeys, ObserveCluster: n.observeCluster,
		Emit: n.cfg.Emit, Emitted: func() []api.Event {
			if n.cfg.Events == nil { // Events is nil in a program that only lists the API routes
				return nil
			}
			events, _ := n.cfg.Events.Tail(tailAllLines)
			return events
		},
		Observe: func(ctx context.Context, s *state.State, patience time.Duration) health.Observations {
			var systems []string
			for name := range s.Systems.All() {
				systems = append(systems, name)
			}
			seen, _ := n.collectNodeObservations(ctx, s, systems, patience)
			return seen
		},
		AskOutage: func(ctx context.Context, node string) (alerts.Outage, error) {
			return rpc.Ask(ctx, callOutage, n.cluster.Peers, node, rpc.None{})
		}})
}

func (n *Server) getAlerts(r *http.Request) (any, error) {
	return n.alerts.List(r.Context(), func(system string) bool { return access.MaySee(r.Context(), n.cluster.State(), system) }), nil
}

func (n *Server) addAlertReceiver(ctx context.Context, req api.ReceiverRequest) (api.ReceiverAdded, error) {
	req.By = access.Asker(ctx, req.By)
	added, err := rpc.OnLeader(ctx, callAddReceiver, n.cluster.All, req, n.alerts.AddReceiver)
	if err == nil {
		n.cluster.AwaitIndex(ctx, added.Index)
	}
	return added, err
}

func (n *Server) deleteAlertReceiver(r *http.Request) (any, error) {
	return struct{}{}, n.alerts.ChangeReceiver(r.Context(), state.ConfigureAlerts{RemoveReceiver: r.PathValue("name")})
}

func (n *Server) muteAlertReceiver(r *http.Request) (any, error) {
	return struct{}{}, n.alerts.ChangeReceiver(r.Context(), state.ConfigureAlerts{Mute: r.PathValue("name")})
}

func (n *Server) unmuteAlertReceiver(r *http.Request) (any, error) {
	return struct{}{}, n.alerts.ChangeReceiver(r.Context(), state.ConfigureAlerts{Unmute: r.PathValue("name")})
}

// testAlerts sends test messages from this node if it has the keys, because any raft server may have to send real alerts.
func (n *Server) testAlerts(ctx context.Context, req api.AlertTestRequest) ([]api.AlertTest, error) {
	send := func(ctx context.Context, req api.AlertTestRequest) ([]api.AlertTest, error) {
		return n.alerts.Test(ctx, req.Name)
	}
	if n.alerts.HasKeys(n.cluster.State()) {
		return send(ctx, req)
	}
	return rpc.OnLeader(ctx, callTestAlerts, n.cluster.All, req, send)
}

func (n *Server) addAlertSilence(ctx context.Context, req api.SilenceRequest) (api.Silence, error) {
	if err := n.checkMaySilenceAlerts(ctx, req.System); err != nil {
		return api.Silence{}, err
	}
	return n.alerts.AddSilence(ctx, req, access.Asker(ctx, ""))
}

func (n *Server) deleteAlertSilence(r *http.Request) (any, error) {
	return struct{}{}, n.alerts.EndSilence(r.Context(), r.PathValue("id"), func(system string) error { return n.checkMaySilenceAlerts(r.Context(), system) })
}

// checkMaySilenceAlerts allows a deployer to create or end only silences that name one of the deployer's systems.
func (n *Server) checkMaySilenceAlerts(ctx context.Context, system string) error {
	id := access.Person(ctx)
	if p, known := n.cluster.State().Principal(id); id == "" || p.Role == state.RoleAdmin || known && system != "" && p.May(system) {
		return nil
	}
	return &api.Error{Code: api.CodeDenied, Message: "refused: a user with the role deployer can silence alerts only for a system that the user may deploy", Hint: "Give --system, or ask an admin."}
}
