package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) getIngresses(r *http.Request) (any, error) {
	s := n.cluster.State()
	return n.describeIngresses(r.Context(), s, visibleSystemFilter(r, s)), nil
}

func (n *Server) describeIngresses(ctx context.Context, s *state.State, shown func(system string) bool) []api.Ingress {
	all, nodes := []api.Ingress{}, cluster.MemberIDs(s)
	slices.SortFunc(nodes, func(a, b string) int { return cmp.Compare(s.NodeName(a), s.NodeName(b)) })
	seen := n.observeCluster(s)
	proxies, missing := n.fetchProxyStatusesOf(ctx, s, nodes)
	seen.Proxies = proxies
	byHost := map[string]api.Certificate{}
	for _, c := range certificates.List(s, time.Now(), shown) {
		byHost[c.Host] = c
	}
	for _, sys := range s.Systems.All() {
		if !shown(sys.Name) {
			continue
		}
		for _, in := range sys.Ingresses() {
			out := api.Ingress{System: sys.Name, Hosts: in.Hosts, URLs: n.ingressURLs(s, sys.Name, in), TLS: string(in.TLS.Mode), Certificates: certificatesOf(in, byHost),
				Maintenance: sys.InMaintenance(in), Paths: view.IngressPaths(s, sys.Name, in), Nodes: []api.IngressNode{},
				Plain: view.PlainHosts(sys, in), Losses: health.Losses(s, seen, sys.Name, in),
				Floating: view.FloatingAddresses(s, sys.Name, in), Records: view.Records(s, sys.Name, in), Faults: dnsAndFloatingIPFaults(s, sys.Name, in)}
			for _, id := range nodes {
				if node := s.Nodes.At(id); node.Serves(sys.Name, in) {
					own := ingressListenFault(in, proxies[id])
					out.Nodes = append(out.Nodes, api.IngressNode{Name: node.Name, Host: node.Host, Unbound: missing[id] == "" && own != "",
						Fault: cmp.Or(missing[id], own, view.ReportedFault(s, sys, in, id))})
				}
			}
			all = append(all, out)
		}
	}
	return all
}

func certificatesOf(in state.Ingress, byHost map[string]api.Certificate) []api.Certificate {
	all := []api.Certificate{}
	for _, host := range in.Hosts {
		if in.TLS.Mode != state.TLSOff {
			all = append(all, byHost[host])
		}
	}
	return all
}

func ingressListenFault(in state.Ingress, p health.Proxy) string {
	listens := p.HTTP != 0 && (p.HTTPS != 0 || in.TLS.Mode == state.TLSOff)
	if ports := state.SortedKeys(p.Unbound); len(ports) > 0 && (!listens || in.TLS.Mode != state.TLSOff) {
		return fmt.Sprintf("the ingress cannot listen on port %.20s: %.500s", ports[0], p.Unbound[ports[0]])
	}
	if p.Fault == "" && !listens {
		return "the ingress does not listen yet"
	}
	return fmt.Sprintf("%.500s", p.Fault)
}

// ingressURLs returns an ingress's URLs, with this node's ports if it serves the ingress, because "isonomia dev" uses other ports.
func (n *Server) ingressURLs(s *state.State, system string, in state.Ingress) []string {
	var plain, secure int
	if n.cfg.Network != nil && s.Nodes.At(n.cluster.Self).Serves(system, in) {
		plain, secure = n.cfg.Network.IngressPorts()
	}
	return view.IngressURLs(in, plain, secure)
}

func (n *Server) addIngressURLs(s *state.State, status *api.Status) {
	sys := s.Systems.At(status.System)
	for _, in := range sys.Ingresses() {
		urls := n.ingressURLs(s, status.System, in)
		if status.URLs = append(status.URLs, urls...); sys.InMaintenance(in) {
			status.Maintenance = append(status.Maintenance, urls...)
		}
	}
}

func (n *Server) postMaintenance(r *http.Request) (any, error) {
	req, err := decode[api.MaintenanceRequest](r)
	if err != nil {
		return nil, err
	}
	c, err := maintenanceCommand(n.cluster.State(), req)
	if err == nil {
		err = n.cluster.Propose(r.Context(), c)
	}
	if err != nil {
		return nil, err
	}
	return n.describeIngresses(r.Context(), n.cluster.State(), func(system string) bool { return system == c.System }), nil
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
