package network

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/net/proxy"
)

// Obstacles looks at what keeps this node from serving visitors now. known is false before the first pass. It starts no proxy and
// wakes no service, so the way to the instances is judged only once a client has come.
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

// secure reports whether HTTPS works here for a host.
func (n *Network) secure(host string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.status.HTTPS != 0 && slices.ContainsFunc(n.certificates.Certificates, func(c routing.Certificate) bool { return slices.Contains(c.Hosts, host) })
}

// portObstacle describes a socket that the ingress lacks. A port that an outgoing service is about to hand over is no obstacle.
func portObstacle(s *state.State, node, socket string, port int, why string) []state.Obstacle {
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

// TakenPorts tries the ports that an ingress would need here, and describes those that another program has.
func (n *Network) TakenPorts(ctx context.Context, s *state.State, tls bool) (taken []string) {
	status, wanted := n.Status(ctx), n.ports()
	for _, p := range []struct {
		name       string
		port, held int
		needed     bool
	}{{"HTTP", wanted.HTTP, status.HTTP, true}, {"HTTPS", wanted.HTTPS, status.HTTPS, tls}} {
		if !p.needed || p.held != 0 || serviceAt(s, n.cfg.Node, p.port) != "" { // the plan knows of services
			continue
		}
		err := activate.CheckPort(ctx, p.name, n.cfg.ingressHost(s, n.cfg.Node), p.port, func(pid int) bool { return pid != 0 && pid == n.cfg.Keeper.PID() })
		if _, is := errors.AsType[*activate.PortTakenError](err); is {
			taken = append(taken, err.Error())
		}
	}
	return taken
}
