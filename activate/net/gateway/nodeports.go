package gateway

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
)

// A container's log mentions each refused port at most once per refusalLogInterval, and at most maxLoggedRefusals ports in that time.
const (
	refusalLogInterval = time.Minute
	maxLoggedRefusals  = 8
)

// mayReachNodePort enforces the node's setting close_node_ports. It allows connections that were redirected to a service by the routing rules.
func (g *Gateway) mayReachNodePort(protocol localsock.Protocol, asked netip.AddrPort, way sockhook.Way) bool {
	if way.Redirected || asked.Addr() == routing.GatewayAddress && g.HostGateway {
		return true
	}
	port := g.set.rules.NodePort(protocol, way.To, g.Host)
	if name := fmt.Sprintf("%d/%s", way.To.Port(), protocol); port == sockhook.PortClosed && g.shouldLogRefusal(name) {
		g.set.log(g.Start, fmt.Sprintf("refused a connection to port %s at %s, because this node closes its own ports to containers (close_node_ports). "+
			`To reach that port, give the service extra_hosts: ["node=host-gateway"], and connect to the name "node"`, name, asked.Addr()))
	}
	return port == sockhook.PortOpen
}

func (g *Gateway) shouldLogRefusal(port string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.reportedSince) >= refusalLogInterval {
		g.reported, g.reportedSince = map[string]bool{}, time.Now()
	}
	if g.reported[port] || len(g.reported) >= maxLoggedRefusals {
		return false
	}
	g.reported[port] = true
	return true
}
