package server

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/internal/net/visitors"
)

func (n *Server) newReachabilityWatch() *visitors.Watch {
	return visitors.New(visitors.Config{Node: n.id.ID, Log: n.cfg.Log, Changes: n.cfg.Replica.Watch, State: n.fsm.State, Propose: n.Propose, LookUp: certificates.LookUp,
		HTTPPort: func() int { port, _ := n.cfg.Network.IngressPorts(); return port },
		Obstacles: func(ctx context.Context) ([]state.Obstacle, bool) {
			if n.cfg.Network == nil {
				return nil, false
			}
			obstacles, known := n.cfg.Network.Obstacles(ctx)
			return append(obstacles, n.steering.Obstacles()...), known
		},
		Addresses: func(ctx context.Context, s *state.State) map[string][]netip.Addr {
			found, _ := rpc.OnEach(ctx, callMachineAddresses, n.present, memberNodeIDs(s), struct{}{}, machineAddresses).Split() // nodes that do not answer are left out, which serving.Attribute tolerates
			return found
		},
		Knock: func(ctx context.Context, nodes []string, addresses []netip.AddrPort) map[string][]netip.AddrPort {
			reached, _ := rpc.OnEach(ctx, callProbePorts, n.present, nodes, addresses, visitors.Knock).Split() // a node that does not answer counts as having reached nothing
			return reached
		}})
}

func (n *Server) localIngressReachability(context.Context, struct{}) (serving.Visits, error) {
	return n.visitors.Visits(), nil
}

func (n *Server) askIngressReachability(ctx context.Context, leader string) (visits serving.Visits) {
	if leader != "" {
		visits, _ = rpc.On(ctx, callIngressReachability, n.present, leader, struct{}{}, n.localIngressReachability) // without an answer, the ingress's reachability is unknown
	}
	return visits
}

func machineAddresses(context.Context, struct{}) ([]netip.Addr, error) {
	return visitors.MachineAddresses()
}

func (n *Server) localOccupiedIngressPorts(ctx context.Context, tls bool) ([]string, error) {
	if n.cfg.Network == nil {
		return nil, nil
	}
	return n.cfg.Network.TakenPorts(ctx, n.known.State(), tls), nil
}

// occupiedPortWarnings warns of the nodes on which other programs have the ports that a plan's ingresses need.
func (n *Server) occupiedPortWarnings(ctx context.Context, s *state.State, p plan.Plan) (warnings []string) {
	needsTLS := map[string]bool{} // by node id: whether any ingress that the node serves needs TLS
	for _, id := range memberNodeIDs(s) {
		for _, in := range p.Ingresses {
			if s.Nodes.At(id).Serves(p.System, in) {
				needsTLS[id] = needsTLS[id] || in.TLS.Mode != state.TLSOff
			}
		}
	}
	for _, tls := range []bool{false, true} {
		nodes := slices.DeleteFunc(state.SortedKeys(needsTLS), func(id string) bool { return needsTLS[id] != tls })
		found, _ := rpc.OnEach(ctx, callTakenPorts, n.present, nodes, tls, n.localOccupiedIngressPorts).Split() // nodes that do not answer are reported at the end of the deploy
		for id, ports := range found {
			for _, taken := range ports[:min(len(ports), 2)] {
				warnings = append(warnings, fmt.Sprintf("on %s, %.300s: clients reach that program instead of the ingress. Stop the program, or run the ingress on other nodes", s.NodeName(id), taken))
			}
		}
	}
	slices.Sort(warnings)
	return warnings
}
