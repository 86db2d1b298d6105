package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"reflect"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

// routesFile is the proxy's routes file. It also tells the next agent under which keeper (process supervisor) and State the routes were built.
type routesFile struct {
	proxy.Routes
	Keeper string `json:"keeper"` // boot id of the keeper (process supervisor)
	Epoch  uint64 `json:"epoch"`
	Index  uint64 `json:"index"`
}

// isNewerThan reports whether the saved routes come from a newer State than in.state. Routes saved under an earlier keeper (process supervisor) never
// count as newer, because the new keeper's services start from in.state, however old that is.
func (st routesFile) isNewerThan(in desiredConfig) bool {
	origin := state.State{Index: st.Index, Cluster: state.Cluster{Epoch: st.Epoch}}
	return st.Keeper == in.keeper && origin.Newer(in.state)
}

// lastSent remembers the value last sent to the proxy, the kernel or a hosts file, so that an unchanged value is not sent again.
type lastSent[T any] struct{ value *T }

func (s *lastSent[T]) sendIfChanged(value T, send func() error) error {
	if s.value != nil && reflect.DeepEqual(*s.value, value) {
		return nil
	}
	s.value = nil
	err := send()
	if err == nil {
		s.value = &value
	}
	return err
}

// kernelRules describe the kernel's redirect rules: the routing table, and the ports of the proxy's front and DNS sockets.
type kernelRules struct {
	table      routing.Table
	front, dns int
}

// appliedConfig records the network configuration that was sent during the life of one keeper (process supervisor).
type appliedConfig struct {
	keeper   string
	routes   lastSent[proxy.Routes]
	sockets  map[string]keeper.ProxySocket
	held     keeper.ProxyStatus
	rules    lastSent[kernelRules]
	renewals int // the value of desiredConfig.renewals when rules were sent
	names    lastSent[[]routing.Name]
}

type networkConfigApplier struct {
	appliedConfig
	cfg           Config
	files         *proxyFiles
	ports         func() Ports
	canServeHTTPS func(host string) bool
	hosts         *hostAddressCache
	stored        routesFile
	inUse         bool   // the routes file exists, so this node has used a proxy
	builtVersion  uint64 // the desiredConfig.version from which the routes in the field stored were built
}

func (n *Network) newConfigApplier() *networkConfigApplier {
	a := &networkConfigApplier{cfg: n.cfg, files: n.files, ports: n.ports, canServeHTTPS: n.canServeHTTPS, hosts: newHostAddressCache()}
	content, err := a.files.home.Read(proxy.FileRoutes)
	if a.inUse = err == nil; json.Unmarshal(content, &a.stored) != nil {
		a.stored = routesFile{} // the file is missing, or was torn by a power cut; then no connection depends on the old routes
	}
	return a
}

// apply configures the proxy, its sockets, the kernel and the hosts files, and reports whether nothing needs a retry. In this order, each of them
// knows a route before the next sends clients to it. If one fails, the others are still configured.
func (a *networkConfigApplier) apply(ctx context.Context, in desiredConfig) (status health.Proxy, complete bool) {
	if a.keeper != in.keeper {
		a.appliedConfig = appliedConfig{keeper: in.keeper}
	}
	if a.renewals != in.renewals {
		a.rules, a.renewals = lastSent[kernelRules]{}, in.renewals
	}
	if a.buildRoutes(ctx, in); a.stored.Table.IsEmpty() && len(a.stored.Sites) == 0 && in.state.OneOffs.Len() == 0 && !a.inUse {
		a.cfg.Relay.Follow(a.stored.Table, nil)
		return status, true // this node has never needed a proxy
	}
	a.inUse = true
	filesErr := a.publishRoutes(ctx)
	status, socketsErr := a.setProxySockets(ctx, in.state)
	if filesErr == nil && socketsErr == nil {
		a.stored.Unbound = status.Obstacles
		filesErr = a.publishRoutes(ctx)
	}
	shared := a.sharedPortSockets(in.state)
	keeperErr := errors.Join(socketsErr, a.setKernelRedirectRules(ctx, shared, in.closeNodePorts), a.writeServiceNamesToHosts(ctx))
	a.cfg.Relay.Follow(a.stored.Table, shared)

	err := errors.Join(filesErr, keeperErr)
	if err != nil {
		status.Fault = err.Error()
	}
	return status, err == nil && len(a.held.Failed) == 0
}

func (a *networkConfigApplier) publishRoutes(ctx context.Context) error {
	return a.routes.sendIfChanged(a.stored.Routes, func() error { return a.files.writeAndSendToProxy(ctx, proxy.FileRoutes, a.stored) })
}

// skipMirrorSyncEnvVar makes the ingress respond without first syncing mirrored disks. A test uses it to show that uploads are lost then.
const skipMirrorSyncEnvVar = "ISONOMIA_TEST_UNSYNCED_ANSWERS"

func (a *networkConfigApplier) buildRoutes(ctx context.Context, in desiredConfig) {
	s, before := in.state, a.hosts.known
	local := routing.Local{Node: a.cfg.Node, Ill: in.ill, Hosts: a.hosts.resolve(ctx, s), Ingress: a.cfg.Address, OtherPorts: !a.cfg.Ports.areDefault()}
	if (a.builtVersion != in.version || !maps.EqualFunc(before, local.Hosts, slices.Equal)) && !a.stored.isNewerThan(in) {
		sites := routing.Sites(s, a.cfg.Node, func(system, name string) []byte { return a.cfg.Secret(s, system, name) })
		routing.KeepPlain(sites, a.stored.Sites, a.canServeHTTPS)
		a.stored = routesFile{proxy.Routes{Table: routing.Build(s, local, a.stored.Table), Sites: sites, Unbound: a.stored.Unbound}, in.keeper, s.Cluster.Epoch, s.Index}
		a.builtVersion = in.version
		if os.Getenv(skipMirrorSyncEnvVar) != "" {
			a.stored.Table.Mirrors = nil
		}
	}
	a.stored.Table = a.cfg.Relay.Complete(a.stored.Table)
}

func (a *networkConfigApplier) setProxySockets(ctx context.Context, s *state.State) (status health.Proxy, err error) {
	wanted := wantedProxySockets(s, a.stored.Routes, a.cfg, a.ports)
	sockets, failed := maps.Clone(wanted), map[string]string{}
	for name, socket := range wanted {
		if service := serviceUsingPort(s, a.cfg.Node, socket.Port); service != "" {
			failed[name] = "service " + service + " has it"
			delete(sockets, name)
		}
	}
	if a.sockets == nil || len(a.held.Failed) > 0 || !maps.Equal(a.sockets, sockets) {
		a.sockets = nil
		held, err := a.cfg.Keeper.SetProxy(ctx, sockets)
		if err != nil {
			return status, err
		}
		a.sockets, a.held = sockets, held
	}
	maps.Copy(failed, a.held.Failed)
	status = health.Proxy{HTTP: a.socketPort(proxy.SocketHTTP), HTTPS: a.socketPort(proxy.SocketHTTPS), Unbound: map[string]string{}}
	for _, name := range state.SortedKeys(failed) {
		switch why := failed[name]; name {
		case proxy.SocketHTTP, proxy.SocketHTTPS:
			status.Unbound[fmt.Sprintf("%d/tcp", wanted[name].Port)] = why
			status.Obstacles = append(status.Obstacles, unboundPortObstacle(s, a.cfg.Node, name, wanted[name].Port, why)...)
		case proxy.SocketHTTP3:
			status.Unbound[fmt.Sprintf("%d/udp", wanted[name].Port)] = why
		case proxy.SocketFront, proxy.SocketDNS: // only these two sockets are essential; the agent can itself serve the traffic of the link and shared-port sockets
			err = errors.New(why)
		}
	}
	return status, err
}

func (a *networkConfigApplier) socketAddress(socket string) netip.AddrPort {
	address, _ := netip.ParseAddrPort(a.held.Listening[socket]) // the address is invalid if the keeper (process supervisor) does not hold this socket
	return address
}

func (a *networkConfigApplier) socketPort(socket string) int {
	return int(a.socketAddress(socket).Port())
}

func (a *networkConfigApplier) sharedPortSockets(s *state.State) map[routing.Target]netip.AddrPort {
	shared := map[routing.Target]netip.AddrPort{}
	for target := range sharedAndMovedPortSockets(s, a.cfg.Node) {
		if address := a.socketAddress(proxy.SharedSocket(target)); address.IsValid() {
			shared[target] = address
		}
	}
	return shared
}

// setKernelRedirectRules sends the redirect rules to the kernel. It also blocks direct access to the proxy's sockets behind shared ports and the ports of moved
// services, because clients must use the service's address.
func (a *networkConfigApplier) setKernelRedirectRules(ctx context.Context, shared map[routing.Target]netip.AddrPort, closeNodePorts bool) error {
	r := kernelRules{a.stored.Table, a.socketPort(proxy.SocketFront), a.socketPort(proxy.SocketDNS)}
	r.table.CloseNodePorts = closeNodePorts
	r.table.Closed = slices.Clip(r.table.Closed)
	for _, route := range r.table.Routes {
		if at, ok := shared[route.Target]; ok {
			r.table.Closed = append(r.table.Closed, routing.ClosedPort{Host: at.Addr().String(), Port: int(at.Port())})
		}
	}
	r.table.Redirects = slices.Clone(r.table.Redirects)
	for i, redirect := range r.table.Redirects {
		if redirect.Slot != 0 {
			r.table.Redirects[i].FrontPort = a.socketAddress(proxy.SlotSocket(redirect.Slot)).Port()
		}
	}
	return a.rules.sendIfChanged(r, func() error { return a.cfg.Keeper.SetNetwork(ctx, r.table, r.front, r.dns) })
}

// writeServiceNamesToHosts writes the service names to the hosts files. It writes none if the kernel cannot redirect their virtual addresses.
func (a *networkConfigApplier) writeServiceNamesToHosts(ctx context.Context) error {
	names := a.stored.Table.AllNames()
	return a.names.sendIfChanged(names, func() error {
		redirects, err := a.cfg.Keeper.Redirects(ctx)
		if err != nil {
			return err
		}
		if !redirects {
			return hosts.Write(a.cfg.Dir, nil)
		}
		return hosts.Write(a.cfg.Dir, names)
	})
}
