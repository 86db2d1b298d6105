package observe

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/machine"
	"github.com/isonomia-mesh/isonomia/node/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
	"github.com/isonomia-mesh/isonomia/node/net/visitors"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Observer) Ingresses(ctx context.Context, s *state.State, shown func(system string) bool) []api.Ingress {
	all, nodes := []api.Ingress{}, cluster.MemberIDs(s)
	slices.SortFunc(nodes, func(a, b string) int { return cmp.Compare(s.NodeName(a), s.NodeName(b)) })
	seen := n.ObserveCluster(s)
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
			if in.ApproveHosts != "" {
				out.ApproveHosts, out.ApprovedHosts = in.ApproveHosts, len(s.ApprovedHosts(sys.Name))
			}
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
func (n *Observer) ingressURLs(s *state.State, system string, in state.Ingress) []string {
	var plain, secure int
	if s.Nodes.At(n.Cluster.Self).Serves(system, in) {
		plain, secure = n.Network.IngressPorts()
	}
	return view.IngressURLs(in, plain, secure)
}

func (n *Observer) addIngressURLs(s *state.State, status *api.Status) {
	sys := s.Systems.At(status.System)
	for _, in := range sys.Ingresses() {
		urls := n.ingressURLs(s, status.System, in)
		if status.URLs = append(status.URLs, urls...); sys.InMaintenance(in) {
			status.Maintenance = append(status.Maintenance, urls...)
		}
	}
}

func dnsAndFloatingIPFaults(s *state.State, system string, in state.Ingress) (faults []string) {
	for _, p := range health.SteeringProblems(s, system, in) {
		if p.Hint != "isonomia ingress" { // omit the hint "isonomia ingress", because the user is already running that command
			p.Message += ". Next: " + p.Hint
		}
		faults = append(faults, view.Prepare(s, system, p.Message))
	}
	return faults
}

func (n *Observer) ownProxy(ctx context.Context, _ struct{}) (health.Proxy, error) {
	status := n.Network.Status(ctx)
	status.Firewall = machine.Firewall()
	return status, nil
}

// fetchProxyStatuses asks for the proxy's status on each node that is up, and has instances or serves an ingress.
func (n *Observer) fetchProxyStatuses(ctx context.Context, s *state.State) (proxies map[string]health.Proxy, missing map[string]string) {
	concerned := func(id string) bool {
		for range s.Instances.Refs(id + "/") {
			return true
		}
		return visitors.Serves(s, id)
	}
	nodes := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool { return !concerned(id) || n.Cluster.WhyUnresponsive(id) != "" })
	return n.fetchProxyStatusesOf(ctx, s, nodes)
}

// fetchProxyStatusesOf asks the given nodes for their proxy's status. It adds the proxies that serve an ingress while their agents are down.
func (n *Observer) fetchProxyStatusesOf(ctx context.Context, s *state.State, nodes []string) (proxies map[string]health.Proxy, missing map[string]string) {
	gone := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool {
		node := s.Nodes.At(id)
		return n.Cluster.WhyUnresponsive(id) == "" || node.Off || !node.Down && n.Cluster.Raft.Leader() != "" || !visitors.Serves(s, id)
	})
	alone := make([]bool, len(gone))
	var knocks sync.WaitGroup
	for i, id := range gone {
		knocks.Go(func() { alone[i] = n.Visitors.ServesAlone(ctx, s, id) })
	}
	proxies, missing = rpc.OnEach(ctx, callProxy, n.Cluster.Present, nodes, struct{}{}, n.ownProxy).Split()
	knocks.Wait()
	for i, id := range gone {
		if alone[i] {
			proxies[id] = health.Proxy{Alone: true}
		}
	}
	return proxies, missing
}

func (n *Observer) localIngressReachability(context.Context, struct{}) (serving.Visits, error) {
	return n.Visitors.Visits(), nil
}

func (n *Observer) askIngressReachability(ctx context.Context, leader string) (visits serving.Visits) {
	if leader != "" {
		visits, _ = rpc.On(ctx, callIngressReachability, n.Cluster.Present, leader, struct{}{}, n.localIngressReachability) // without an answer, the ingress's reachability is unknown
	}
	return visits
}

func MachineAddresses(context.Context, struct{}) ([]netip.Addr, error) {
	return visitors.MachineAddresses()
}

const maxRequestCountPeriods = 100

// requestCountTimeout is how long to wait for a node's request counts. It is long, because the counts matter most when a node is slow.
const requestCountTimeout = 3 * time.Second

// TallyAll adds up the recent request counts of all ingress nodes that answer, and reports whether every node that is up has answered.
func (n *Observer) TallyAll(ctx context.Context, q health.TallyQuery) (all health.Tallies, complete bool) {
	all, unheard := n.sumRequestCounts(ctx, q, requestCountTimeout)
	return all, len(unheard) == 0
}

func (n *Observer) sumRequestCounts(ctx context.Context, q health.TallyQuery, patience time.Duration) (_ health.Tallies, unheard []string) {
	s, all := n.Cluster.State(), health.Tallies{}
	serves := func(id, system string) bool {
		return slices.ContainsFunc(s.Systems.At(system).Ingresses(), func(in state.Ingress) bool { return s.Nodes.At(id).Serves(system, in) })
	}
	nodes := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool {
		for system := range s.Systems.All() {
			if (q.System == "" || q.System == system) && serves(id, system) {
				return false
			}
		}
		return true
	})
	results := rpc.OnEach(ctx, callTally.Within(patience), n.Cluster.Present, nodes, q, n.localRequestCounts)
	unheard = slices.DeleteFunc(results.Silent(), func(id string) bool { return n.Cluster.WhyUnresponsive(id) != "" })
	answers, _ := results.Split()
	for id, answer := range answers {
		all.Merge(answer, len(q.Ages), func(system string) bool { return serves(id, system) })
	}
	return all, unheard
}

func (n *Observer) localRequestCounts(ctx context.Context, q health.TallyQuery) (health.Tallies, error) {
	if len(q.Ages) > maxRequestCountPeriods {
		return nil, &api.Error{Code: api.CodeUsage, Message: "too many periods"}
	}
	return proxy.Home(n.Dir).Tally(ctx, q)
}
