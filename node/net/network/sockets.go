package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/net/forward"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

// Ports are the HTTP and HTTPS ports of the ingress. 0 means 80 and 443, or 8080 and 8443 if the agent may not bind those.
type Ports struct{ HTTP, HTTPS int }

// Check returns an error if a port is out of range, or if both ports are the same.
func (p Ports) Check() error {
	const flags = "(--ingress-http-port, --ingress-https-port)"
	for _, port := range []int{p.HTTP, p.HTTPS} {
		if port < 0 || port > math.MaxUint16 {
			return fmt.Errorf("a port must be between 1 and 65535, not %d %s", port, flags)
		}
	}
	if port := cmp.Or(p.HTTP, state.HTTPPort); port == cmp.Or(p.HTTPS, state.HTTPSPort) {
		return fmt.Errorf("the ingress cannot serve both HTTP and HTTPS on port %d %s", port, flags)
	}
	return nil
}

func (p Ports) areDefault() bool {
	return cmp.Or(p.HTTP, state.HTTPPort) == state.HTTPPort && cmp.Or(p.HTTPS, state.HTTPSPort) == state.HTTPSPort
}

func (p Ports) withDefaults(ctx context.Context) Ports {
	const unprivileged = 8000
	orUsual := func(chosen, usual int) int {
		if chosen == 0 && os.Geteuid() != 0 && errors.Is(activate.TryPort(ctx, "127.0.0.1", usual), os.ErrPermission) {
			return unprivileged + usual
		}
		return cmp.Or(chosen, usual)
	}
	return Ports{orUsual(p.HTTP, state.HTTPPort), orUsual(p.HTTPS, state.HTTPSPort)}
}

func wantedProxySockets(s *state.State, routes proxy.Routes, cfg Config, ports func() Ports) map[string]keeper.ProxySocket {
	table, sockets := routes.Table, map[string]keeper.ProxySocket{}
	if len(table.Routes) > 0 {
		sockets[proxy.SocketFront] = keeper.ProxySocket{TCP: true, UDP: true, Loopback: true}
		sockets[proxy.SocketDNS] = sockets[proxy.SocketFront]
	}
	for _, route := range table.Routes {
		if route.Slot != 0 {
			sockets[proxy.SlotSocket(route.Slot)] = sockets[proxy.SocketFront]
		}
	}
	if len(table.Peers) > 0 {
		linkHost, digits, _ := net.SplitHostPort(cfg.Bind) // cfg.Bind is valid, because the node already listens on it
		servedHere := func(r routing.Route) bool { return r.Node == table.Node || r.LeadsTo(table.Node) }
		isCalled := table.HasMirror || slices.ContainsFunc(table.Routes, servedHere)
		if port, _ := strconv.Atoi(digits); port != 0 && isCalled {
			sockets[proxy.SocketLink] = keeper.ProxySocket{Host: linkHost, Port: port, TCP: true}
		}
		for target, socket := range sharedAndMovedPortSockets(s, table.Node) {
			sockets[proxy.SharedSocket(target)] = socket
		}
	}
	host := cfg.ingressHost(s, table.Node)
	for _, site := range routes.Sites {
		sockets[proxy.SocketHTTP] = keeper.ProxySocket{Host: host, Port: ports().HTTP, TCP: true}
		if site.TLS != state.TLSOff {
			sockets[proxy.SocketHTTPS] = keeper.ProxySocket{Host: host, Port: ports().HTTPS, TCP: true}
			sockets[proxy.SocketHTTP3] = keeper.ProxySocket{Host: host, Port: ports().HTTPS, UDP: true}
		}
	}
	return sockets
}

// sharedAndMovedPortSockets returns the proxy sockets for shared ports (open on every node), and for the ports of services that have moved off this node.
func sharedAndMovedPortSockets(s *state.State, node string) map[routing.Target]keeper.ProxySocket {
	sockets := map[routing.Target]keeper.ProxySocket{}
	host := s.ListenHost(node)
	for _, target := range forward.SharedTargets(s) {
		sockets[target] = keeper.ProxySocket{Host: host, TCP: true}
	}
	// If the socket listens on all IP addresses, the keeper (process supervisor) can open the port wherever it is published. This needs BPF, which
	// blocks outside access to the socket itself.
	if !hostaddr.IsLoopback(host) && s.Nodes.At(node).Redirects() {
		host = ""
	}
	for _, p := range diff.FormerPorts(s, node) {
		hasUDP := p.Publish == "" || slices.ContainsFunc(p.Publish.Endpoints(), func(e state.Endpoint) bool { return e.UDP })
		sockets[routing.Target{System: p.System, Service: p.Service, Port: p.Name}] = keeper.ProxySocket{Host: host, TCP: true, UDP: hasUDP}
	}
	return sockets
}

// ingressHost returns the IP address on which a node's ingress listens, or "" for all addresses.
func (c Config) ingressHost(s *state.State, node string) string {
	if c.Address.IsValid() {
		return c.Address.String()
	}
	if host := s.ListenHost(node); hostaddr.IsLoopback(host) {
		return host
	}
	return ""
}

// serviceUsingPort returns the service that uses or will use a port of the node, or "". The proxy must not bind such a port even while it is free, or
// the service would lose its port during a restart.
func serviceUsingPort(s *state.State, node string, port int) string {
	for r := range s.PortHolders(node, port) {
		if !r.Obsolete || r.Phase.Alive() {
			return r.Service
		}
	}
	for _, r := range s.NumberHolders("ports", port, node) {
		if r.Scope == state.PortShared {
			return r.Service
		}
	}
	return ""
}
