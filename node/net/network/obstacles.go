package network

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

// Obstacles returns the reasons why this node cannot serve outside clients now. known is false until a State has been applied. Obstacles starts no
// proxy and wakes no service, so an unreachable instance is noticed only after a client has connected.
func (n *Network) Obstacles(ctx context.Context) (obstacles []state.Obstacle, known bool) {
	n.mu.Lock()
	known, obstacles = n.applied.state != nil, routing.KeyObstacles(n.certificates.Lacking)
	n.mu.Unlock()
	status := n.Status(ctx)
	cutOff, running, err := n.files.home.CutOff(ctx)
	obstacles = slices.Concat(status.Obstacles, obstacles, cutOff)
	switch {
	case err != nil:
		obstacles = append(obstacles, state.Obstacle{Kind: state.ObstacleProxy, Detail: err.Error()})
	case !running && status.KeepsCrashing():
		obstacles = append(obstacles, state.Obstacle{Kind: state.ObstacleProxy, Detail: status.LastCrash})
	}
	return obstacles, known
}

func (n *Network) canServeHTTPS(host string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.status.HTTPS != 0 && slices.ContainsFunc(n.certificates.Certificates, func(c routing.Certificate) bool { return slices.Contains(c.Hosts, host) })
}

// unboundPortObstacle describes a port that the ingress could not bind. It returns nil if an obsolete service is about to release the port.
func unboundPortObstacle(s *state.State, node, socket string, port int, why string) []state.Obstacle {
	for r := range s.PortHolders(node, port) {
		if r.Obsolete {
			return nil
		}
	}
	kind := state.ObstacleHTTPPort
	if socket == proxy.SocketHTTPS {
		kind = state.ObstacleHTTPSPort
	}
	return []state.Obstacle{{Kind: kind, Detail: fmt.Sprintf("%d: %s", port, why)}}
}

// TakenPorts tries to bind the ports that an ingress would need on this node, and describes each port that another program occupies.
func (n *Network) TakenPorts(ctx context.Context, s *state.State, tls bool) (taken []string) {
	status, wanted := n.Status(ctx), n.ports()
	for _, p := range []struct {
		name       string
		port, held int
		needed     bool
	}{{"HTTP", wanted.HTTP, status.HTTP, true}, {"HTTPS", wanted.HTTPS, status.HTTPS, tls}} {
		if !p.needed || p.held != 0 || serviceUsingPort(s, n.cfg.Node, p.port) != "" { // a conflict with a service is reported by the deployment plan
			continue
		}
		err := activate.CheckPort(ctx, p.name, n.cfg.ingressHost(s, n.cfg.Node), p.port, func(pid int) bool { return pid != 0 && pid == n.cfg.Keeper.PID() })
		if _, is := errors.AsType[*activate.PortTakenError](err); is {
			taken = append(taken, err.Error())
		}
	}
	return taken
}
