package server

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/internal/net/floating"
	"github.com/isonomia-mesh/isonomia/internal/text/hint"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/net/steering"
	"github.com/isonomia-mesh/isonomia/node/internal/net/visitors"
	"github.com/isonomia-mesh/isonomia/node/secrets"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) newSteering() *steering.Manager {
	return steering.New(steering.Config{Node: n.cluster.Self, AllowRoot: n.cfg.AllowRoot, Log: n.cfg.Log, Emit: n.cfg.Emit,
		Changes: n.cluster.Replica.Watch, Known: n.cluster.State, Read: n.cluster.Read, Propose: n.cluster.Propose, Secret: n.decryptSecretAsManager,
		HasLeader: func() bool { return n.cluster.Raft.Leader() != "" }, Answers: visitors.AnswersNow,
		Knocks: func() serving.Findings { return n.visitors.Visits().Doors }, Knocked: n.visitors.Knocked(),
		SetFloating: func(ctx context.Context, claims floating.Claims) (map[netip.Addr]floating.Status, error) {
			if n.cfg.Network == nil {
				return nil, nil
			}
			return n.cfg.Network.SetFloating(ctx, claims)
		}})
}

func (n *Server) decryptSecretAsManager(s *state.State, system, name string) ([]byte, error) {
	keys, err := n.cfg.Upkeep.ManagersKeys(s.Cluster)
	if err != nil {
		return nil, err
	}
	value, ok := secrets.NewestValue(s.Secrets.At(state.SecretKey(system, name)), keys)
	if !ok {
		return nil, fmt.Errorf("secret %s is not set, or cannot be read any more", name)
	}
	return value, nil
}

func (n *Server) getPublicAddresses(*http.Request) (any, error) {
	return view.Addresses(n.cluster.State()), nil
}

func (n *Server) addPublicAddress(ctx context.Context, req api.AddressRequest) ([]api.Address, error) {
	err := n.steering.AddAddress(ctx, req)
	return view.Addresses(n.cluster.State()), err
}

func (n *Server) deletePublicAddress(r *http.Request) (any, error) {
	err := n.steering.RemoveAddress(r.Context(), r.PathValue("address"))
	return view.Addresses(n.cluster.State()), err
}

func (n *Server) adoptDNSRecords(ctx context.Context, req api.AdoptRequest) (api.Adopted, error) {
	return n.steering.Adopt(ctx, cluster.SystemOf(req.System), req.Host, req.Confirmed)
}

func dnsAndFloatingIPFaults(s *state.State, system string, in state.Ingress) (faults []string) {
	for _, p := range health.SteeringProblems(s, system, in) {
		if p.Hint != "isonomia ingress" { // omit the hint "isonomia ingress", because the user is already running that command
			p.Message += ". Next: " + p.Hint
		}
		if system != api.DefaultSystem {
			p.Message = hint.ForSystem(system, p.Message)
		}
		faults = append(faults, p.Message)
	}
	return faults
}
