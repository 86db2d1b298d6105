package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) getIngresses(r *http.Request) (any, error) {
	s := n.cluster.State()
	return n.cfg.Observer.Ingresses(r.Context(), s, visibleSystemFilter(r, s)), nil
}

func (n *Server) postMaintenance(ctx context.Context, req api.MaintenanceRequest) (any, error) {
	c, err := maintenanceCommand(n.cluster.State(), req)
	if err == nil {
		err = n.cluster.Propose(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	return n.cfg.Observer.Ingresses(ctx, n.cluster.State(), func(system string) bool { return system == c.System }), nil
}

// maintenanceCommand builds the command that switches maintenance mode. It refuses a system without an ingress, and so any older State too.
func maintenanceCommand(s *state.State, req api.MaintenanceRequest) (state.SetMaintenance, error) {
	c := state.SetMaintenance{System: cluster.SystemOf(req.System), On: req.On}
	if len(s.Systems.At(c.System).AllIngresses()) == 0 {
		return c, noIngressError(c.System, "")
	}
	for _, text := range req.Hosts {
		host, err := config.CanonicalHost(text)
		if err != nil || s.HostOwner(host) != c.System {
			return c, noIngressError(c.System, fmt.Sprintf(" for %.100q", text))
		}
		c.Hosts = append(c.Hosts, host)
	}
	if len(req.Hosts) == 0 {
		for _, in := range s.Systems.At(c.System).AllIngresses() {
			c.Hosts = append(c.Hosts, in.Name())
		}
	}
	slices.Sort(c.Hosts)
	c.Hosts = slices.Compact(c.Hosts)
	return c, nil
}

func noIngressError(system, detail string) error {
	return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("system %.80s has no ingress%s", system, detail), Hint: "Name the system with --system. To see the hosts and their systems: isonomia ingress"}
}

func (n *Server) getPublicAddresses(*http.Request) (any, error) {
	return view.Addresses(n.cluster.State()), nil
}

func (n *Server) addPublicAddress(ctx context.Context, req api.AddressRequest) ([]api.Address, error) {
	err := n.cfg.Steering.AddAddress(ctx, req)
	return view.Addresses(n.cluster.State()), err
}

func (n *Server) deletePublicAddress(r *http.Request) (any, error) {
	err := n.cfg.Steering.RemoveAddress(r.Context(), r.PathValue("address"))
	return view.Addresses(n.cluster.State()), err
}

func (n *Server) adoptDNSRecords(ctx context.Context, req api.AdoptRequest) (api.Adopted, error) {
	return n.cfg.Steering.Adopt(ctx, cluster.SystemOf(req.System), req.Host, req.Confirmed)
}
