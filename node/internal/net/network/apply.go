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
	"github.com/isonomia-mesh/isonomia/internal/net/hosts"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/net/proxy"
)

// stored is the proxy's file of routes, with what the next agent must know of their origin.
type stored struct {
	proxy.Routes
	Keeper string `json:"keeper"` // boot id
	Epoch  uint64 `json:"epoch"`
	Index  uint64 `json:"index"`
}

// outranks reports whether the routes are newer than the input. Under another keeper they never are: its services start by the
// input's State, however old that is.
func (st stored) outranks(in input) bool {
	origin := state.State{Index: st.Index, Cluster: state.Cluster{Epoch: st.Epoch}}
	return st.Keeper == in.keeper && origin.Newer(in.state)
}

// sent remembers what a receiver has, so that only changes cost I/O.
type sent[T any] struct{ value *T }

func (s *sent[T]) update(value T, send func() error) error {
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

// kernelRules are the arguments of keeper.Client.SetNetwork.
type kernelRules struct {
	table      routing.Table
	front, dns int
}

// inForce is what has been set under one keeper.
type inForce struct {
	keeper   string
	routes   sent[proxy.Routes]
	sockets  map[string]keeper.ProxySocket
	held     keeper.ProxyStatus
	rules    sent[kernelRules]
	renewals int // as in the input with which rules were sent
	names    sent[[]routing.Name]
}

// applier makes the passes of Run.
type applier struct {
	inForce
	cfg    Config
	files  *files
	ports  func() Ports
	secure func(host string) bool
	hosts  *hostAddresses
	stored stored
	inUse  bool   // there is a file of routes
	built  uint64 // the version of the input that stored is of
}

func (n *Network) newApplier() *applier {
	a := &applier{cfg: n.cfg, files: n.files, ports: n.ports, secure: n.secure, hosts: newHostAddresses()}
	content, err := a.files.home.Read(proxy.FileRoutes)
	if a.inUse = err == nil; json.Unmarshal(content, &a.stored) != nil {
		a.stored = stored{} // missing, or torn by a power cut, which no connection has survived
	}
	return a
}

// apply makes one pass, and reports whether nothing is left to try again. Each receiver knows a route before the next sends clients
// there. One that fails does not hold up the others.
func (a *applier) apply(ctx context.Context, in input) (status health.Proxy, complete bool) {
	if a.keeper != in.keeper {
		a.inForce = inForce{keeper: in.keeper}
	}
	if a.renewals != in.renewals {
		a.rules, a.renewals = sent[kernelRules]{}, in.renewals
	}
	if a.build(ctx, in); a.stored.Table.IsEmpty() && len(a.stored.Sites) == 0 && !a.inUse {
		a.cfg.Relay.Follow(a.stored.Table, nil)
		return status, true // this node has never needed a proxy
	}
	a.inUse = true
	filesErr := a.publishRoutes(ctx)
	status, socketsErr := a.setSockets(ctx, in.state)
	if filesErr == nil && socketsErr == nil {
		a.stored.Unbound = status.Obstacles
		filesErr = a.publishRoutes(ctx)
	}
	shared := a.sharedSockets(in.state)
	keeperErr := errors.Join(socketsErr, a.setRules(ctx, shared), a.setNames(ctx))
	a.cfg.Relay.Follow(a.stored.Table, shared)

	err := errors.Join(filesErr, keeperErr)
	switch {
	case errors.Is(err, keeper.ErrUnknownOp):
		if len(a.stored.Sites) > 0 { // all else works as it did with that keeper
			status.Fault = "the node's keeper process runs an earlier release, and cannot serve an ingress"
			status.Obstacles = []state.Obstacle{{Kind: state.ObstacleProxy, Detail: status.Fault}}
		}
	case err != nil:
		status.Fault = err.Error()
	}
	return status, err == nil && len(a.held.Failed) == 0
}

func (a *applier) publishRoutes(ctx context.Context) error {
	return a.routes.update(a.stored.Routes, func() error { return a.files.publish(ctx, proxy.FileRoutes, a.stored) })
}

// unsyncedVariable lets a test show that uploads are lost if the ingress answers before the sync.
const unsyncedVariable = "ISONOMIA_TEST_UNSYNCED_ANSWERS"

func (a *applier) build(ctx context.Context, in input) {
	s, before := in.state, a.hosts.known
	local := routing.Local{Node: a.cfg.Node, Ill: in.ill, Hosts: a.hosts.of(ctx, s), Ingress: a.cfg.Address, OtherPorts: !a.cfg.Ports.areUsual()}
	if (a.built != in.version || !maps.EqualFunc(before, local.Hosts, slices.Equal)) && !a.stored.outranks(in) {
		sites := routing.Sites(s, a.cfg.Node, func(system, name string) []byte { return a.cfg.Secret(s, system, name) })
		routing.KeepPlain(sites, a.stored.Sites, a.secure)
		a.stored = stored{proxy.Routes{Table: routing.Build(s, local, a.stored.Table), Sites: sites, Unbound: a.stored.Unbound}, in.keeper, s.Cluster.Epoch, s.Index}
		a.built = in.version
		if os.Getenv(unsyncedVariable) != "" {
			a.stored.Table.Mirrors = nil
		}
	}
	a.stored.Table = a.cfg.Relay.Complete(a.stored.Table)
}

func (a *applier) setSockets(ctx context.Context, s *state.State) (status health.Proxy, err error) {
	wanted := wantedSockets(s, a.stored.Routes, a.cfg, a.ports)
	sockets, failed := maps.Clone(wanted), map[string]string{}
	for name, socket := range wanted {
		if service := serviceAt(s, a.cfg.Node, socket.Port); service != "" {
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
	status = health.Proxy{HTTP: a.port(proxy.SocketHTTP), HTTPS: a.port(proxy.SocketHTTPS), Unbound: map[string]string{}}
	for _, name := range state.SortedKeys(failed) {
		switch why := failed[name]; name {
		case proxy.SocketHTTP, proxy.SocketHTTPS:
			status.Unbound[fmt.Sprintf("%d/tcp", wanted[name].Port)] = why
			status.Obstacles = append(status.Obstacles, portObstacle(s, a.cfg.Node, name, wanted[name].Port, why)...)
		case proxy.SocketHTTP3:
			status.Unbound[fmt.Sprintf("%d/udp", wanted[name].Port)] = why
		case proxy.SocketFront, proxy.SocketDNS: // the others have a substitute in the agent
			err = errors.New(why)
		}
	}
	return status, err
}

func (a *applier) address(socket string) netip.AddrPort {
	address, _ := netip.ParseAddrPort(a.held.Listening[socket]) // invalid if the keeper does not hold it
	return address
}

func (a *applier) port(socket string) int { return int(a.address(socket).Port()) }

func (a *applier) sharedSockets(s *state.State) map[routing.Target]netip.AddrPort {
	shared := map[routing.Target]netip.AddrPort{}
	for target := range relaySockets(s, a.cfg.Node) {
		if address := a.address(proxy.SharedSocket(target)); address.IsValid() {
			shared[target] = address
		}
	}
	return shared
}

// setRules also closes the sockets behind shared and former ports, whose clients come through the address.
func (a *applier) setRules(ctx context.Context, shared map[routing.Target]netip.AddrPort) error {
	r := kernelRules{a.stored.Table, a.port(proxy.SocketFront), a.port(proxy.SocketDNS)}
	r.table.CloseNodePorts = a.cfg.CloseNodePorts
	r.table.Closed = slices.Clip(r.table.Closed)
	for _, route := range r.table.Routes {
		if at, ok := shared[route.Target]; ok {
			r.table.Closed = append(r.table.Closed, routing.ClosedPort{Host: at.Addr().String(), Port: int(at.Port())})
		}
	}
	r.table.Redirects = slices.Clone(r.table.Redirects)
	for i, redirect := range r.table.Redirects {
		if redirect.Slot != 0 {
			r.table.Redirects[i].FrontPort = a.address(proxy.SlotSocket(redirect.Slot)).Port()
		}
	}
	return a.rules.update(r, func() error { return a.cfg.Keeper.SetNetwork(ctx, r.table, r.front, r.dns) })
}

// setNames gives out no names whose addresses would lead nowhere.
func (a *applier) setNames(ctx context.Context) error {
	names := a.stored.Table.AllNames()
	return a.names.update(names, func() error {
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
