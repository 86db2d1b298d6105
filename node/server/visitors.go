package server

import (
	"context"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/internal/net/visitors"
)

func (n *Server) newReachabilityWatch() *visitors.Watch {
	return visitors.New(visitors.Config{Node: n.cluster.Self, Log: n.cfg.Log, Changes: n.cluster.Replica.Watch, State: n.cluster.Raft.State, Propose: n.cluster.Propose, LookUp: certificates.LookUp,
		HTTPPort: func() int { port, _ := n.cfg.Network.IngressPorts(); return port },
		Obstacles: func(ctx context.Context) ([]state.Obstacle, bool) {
			if n.cfg.Network == nil {
				return nil, false
			}
			obstacles, known := n.cfg.Network.Obstacles(ctx)
			return append(obstacles, n.steering.Obstacles()...), known
		},
		Addresses: func(ctx context.Context, s *state.State) map[string][]netip.Addr {
			found, _ := rpc.OnEach(ctx, callMachineAddresses, n.cluster.Present, cluster.MemberIDs(s), struct{}{}, machineAddresses).Split() // nodes that do not answer are left out, which serving.Attribute tolerates
			return found
		},
		Knock: func(ctx context.Context, nodes []string, addresses []netip.AddrPort) map[string][]netip.AddrPort {
			reached, _ := rpc.OnEach(ctx, callProbePorts, n.cluster.Present, nodes, addresses, visitors.Knock).Split() // a node that does not answer counts as having reached nothing
			return reached
		}})
}

func (n *Server) localIngressReachability(context.Context, struct{}) (serving.Visits, error) {
	return n.visitors.Visits(), nil
}

func (n *Server) askIngressReachability(ctx context.Context, leader string) (visits serving.Visits) {
	if leader != "" {
		visits, _ = rpc.On(ctx, callIngressReachability, n.cluster.Present, leader, struct{}{}, n.localIngressReachability) // without an answer, the ingress's reachability is unknown
	}
	return visits
}

func machineAddresses(context.Context, struct{}) ([]netip.Addr, error) {
	return visitors.MachineAddresses()
}
