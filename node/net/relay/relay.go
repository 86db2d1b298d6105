// Package relay is the agent's part in forwarding connections. It carries them through the mesh where TCP does not get through,
// and opens the shared ports of services that run on other nodes.
//
// A shared port accepts connections on every node. On a node with an instance, the instance has the port. On every other node
// the keeper's address leads to the proxy. State alone determines which nodes listen.
//
// A published port is relayed in the same way on the nodes that its service has left (plan.FormerPort).
package relay

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/net/forward"
	"github.com/isonomia-mesh/isonomia/node/net/tunnel"
)

const (
	maxConnections = 8192 // at a time, of clients and of other nodes together
	firstRetry     = time.Second
	lastRetry      = time.Minute
	limitEvents    = time.Minute     // at most one event about refused connections in this time
	socketTimeout  = 5 * time.Second // how long the proxy may lack its socket for a port before that is a problem
	dialPatience   = 5 * time.Second
)

// Replica is this node's copy of State.
type Replica interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
}

// Config is what a Relay needs.
type Config struct {
	Node    string // this node's id
	Replica Replica
	Dial    func(ctx context.Context, node string) (net.Conn, error) // opens a stream to another node's relay
	// Known returns the State to go by, which after a restart without a quorum is newer than Replica's. Optional.
	Known func() *state.State
	// Route has the keeper hold a shared or former port, and route it to the proxy's socket with the number to. A to of 0 ends the routing.
	Route func(ctx context.Context, host string, number, to int, publish state.Publication) error
	Emit  func(api.Event)
	Log   *slog.Logger

	ProxyDir  string
	Key       ed25519.PrivateKey         // this node's
	Addresses func(node string) []string // where another node's mesh listens
	Alive     func(node string) bool     // whether gossip hears of a node
}

// Relay serves this node's side of all shared ports.
type Relay struct {
	cfg    Config
	shared memo.Last[state.Table[state.Reservation], []state.Reservation] // few log entries change reservations

	mu       sync.Mutex       // guards the fields below; held while a socket is opened or closed
	ports    map[string]*port // that this node answers for others, by reservation key
	index    uint64           // of the State that ports matches
	arranged chan struct{}    // closed and replaced whenever index is set

	engine   *forward.Forwarder
	proxy    proxyState
	reported atomic.Int64 // when refused connections were last an event, Unix seconds
	budget   tunnel.Budget
	sessions sync.Map // *session by the id of its tunnel
	conns    sync.WaitGroup
}

// port is one shared or former port that this node answers for another.
type port struct {
	r        state.Reservation
	publish  state.Publication // of a former port
	host     string
	socket   netip.AddrPort // the proxy's for this port, if it has one
	since    time.Time      // when the port was first wanted with this socket
	answered bool           // the keeper's address leads to socket
	problem  string         // why the number cannot be had
	wait     time.Duration
	retry    time.Time
}

// isPending reports whether it is not known yet if the port can be answered.
func (p *port) isPending() bool { return !p.answered && p.problem == "" }

func targetOf(r state.Reservation) routing.Target {
	return routing.Target{System: r.System, Service: r.Service, Port: r.Name}
}

// New returns a Relay that answers nothing before Run.
func New(cfg Config) *Relay { return newRelay(cfg, maxConnections) }

func newRelay(cfg Config, connections int) *Relay {
	if cfg.Known == nil {
		cfg.Known = func() *state.State { return cfg.Replica.State() }
	}
	r := &Relay{cfg: cfg, ports: map[string]*port{}, arranged: make(chan struct{}), proxy: proxyState{changed: make(chan struct{}, 1), outdated: make(chan struct{}, 1)}}
	engine := forward.Config{Mesh: r.dialRemoteInstance, Dir: cfg.ProxyDir, MaxConnections: connections, AtLimit: r.reportLimit, Log: cfg.Log}
	if cfg.Key != nil {
		engine.Credentials, _ = forward.Credentials(cfg.Key) // whoever gives them to the proxy reports an error
	}
	r.engine, _ = forward.New(engine) // fails only for damaged credentials
	return r
}

// Run keeps this node's ports as State wants them, and serves the streams of other nodes' relays, until ctx ends.
func (r *Relay) Run(ctx context.Context, streams net.Listener) error {
	var server sync.WaitGroup
	server.Go(func() { r.serve(ctx, streams) })
	changed, stop := r.cfg.Replica.Watch()
	defer stop()
	defer r.engine.Close()
	if r.cfg.Key != nil {
		server.Go(func() { r.serveLocalProxyConns(ctx) })
		if len(forward.SharedTargets(r.cfg.Known())) > 0 { // the keeper's addresses still lead to the proxy
			wait.For(ctx, firstTableWait, r.proxy.changed)
		}
	}
	for ctx.Err() == nil {
		began := time.Now()
		again := r.arrange(ctx)
		wait.Rest(ctx, began)
		wait.Until(ctx, again, changed, r.proxy.changed)
	}
	server.Wait() // the ports outlast the agent
	r.conns.Wait()
	return nil
}

// wantedPorts returns the shared ports that a node should answer for others, by reservation key.
func wantedPorts(s *state.State, self string, shared []state.Reservation) map[string]state.Reservation {
	wanted := map[string]state.Reservation{}
	for _, r := range shared {
		if reconcile.Relays(s, self, r) {
			wanted[r.Key()] = r
		}
	}
	return wanted
}

// sharedPorts returns the reservations of shared ports.
func sharedPorts(all state.Table[state.Reservation]) (shared []state.Reservation) {
	for _, r := range all.All() {
		if isSharedPort(r) {
			shared = append(shared, r)
		}
	}
	return shared
}

// arrange opens and closes ports as State wants. It returns when to try again what did not succeed.
func (r *Relay) arrange(ctx context.Context) (again time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.cfg.Known() // under the lock: never older than the State that Release was called for
	shared := r.shared.Get(s.Reservations, sharedPorts)
	wanted, host, sockets := wantedPorts(s, r.cfg.Node, shared), s.ListenHost(r.cfg.Node), r.proxySockets()
	published := map[string]state.Publication{}
	for _, p := range diff.FormerPorts(s, r.cfg.Node) {
		if sockets[targetOf(p.Reservation)].IsValid() && reconcile.Relays(s, r.cfg.Node, p.Reservation) {
			wanted[p.Key()] = p.Reservation
			published[p.Key()] = p.Publish
		}
	}
	for key, have := range r.ports {
		want, ok := wanted[key]
		if socket := sockets[targetOf(want)]; !ok || want != have.r || host != have.host || published[key] != have.publish {
			r.drop(key)
		} else if socket != have.socket {
			r.drop(key)
			r.ports[key] = &port{r: want, publish: published[key], host: host, socket: socket, since: time.Now(), problem: have.problem} // which has been reported
		}
	}
	for key, want := range wanted {
		have := r.ports[key]
		if have == nil {
			have = &port{r: want, publish: published[key], host: host, socket: sockets[targetOf(want)], since: time.Now()}
			r.ports[key] = have
		}
		if !have.answered && !time.Now().Before(have.retry) {
			r.open(ctx, have)
		}
		if !have.answered && (again.IsZero() || have.retry.Before(again)) {
			again = have.retry
		}
	}
	close(r.arranged)
	r.index, r.arranged = s.Index, make(chan struct{})
	return again
}

// open has the keeper's address lead to the proxy. That address holds the clients while neither the proxy nor an instance takes them.
// Repeated failures are one event.
func (r *Relay) open(ctx context.Context, p *port) {
	err := errors.New("the proxy process has no socket for it; see isonomia status")
	if p.socket.IsValid() {
		err = r.cfg.Route(ctx, p.host, p.r.Number, int(p.socket.Port()), p.publish)
	} else if p.retry = p.since.Add(socketTimeout); time.Now().Before(p.retry) {
		return
	}
	if err != nil {
		p.wait = min(max(2*p.wait, firstRetry), lastRetry)
		p.retry = time.Now().Add(p.wait)
		if p.problem == "" && ctx.Err() == nil {
			p.problem = describeBind(ctx, p, err)
			r.emit(p.r, "not answered here: "+p.problem)
		}
		return
	}
	if p.problem != "" {
		r.emit(p.r, "answered here again")
	}
	p.answered, p.problem, p.wait = true, "", 0
}

// describeBind finds out which process has the number.
func describeBind(ctx context.Context, p *port, err error) string {
	if named := activate.CheckPort(ctx, p.r.Name, p.host, p.r.Number, func(int) bool { return false }); named != nil {
		return named.Error()
	}
	return err.Error()
}

func (r *Relay) emit(of state.Reservation, message string) {
	r.cfg.Emit(api.Event{Kind: "shared-port", System: of.System, Service: of.Service, Message: fmt.Sprintf("%s port %d (%s) is %s", of.Scope, of.Number, of.Name, message)})
}

// drop stops answering a port. When it returns the number is free, or the keeper's. Open connections go on.
func (r *Relay) drop(key string) {
	p := r.ports[key]
	delete(r.ports, key)
	if p.answered {
		ctx, cancel := context.WithTimeout(context.Background(), dialPatience)
		defer cancel()
		_ = r.cfg.Route(ctx, p.host, p.r.Number, 0, "") // after a failure, the agent's next pass over the addresses removes the target
	}
}

// Release frees the ports of an instance that is about to come to this node. State must have its instance already, so that nothing
// opens them again. A Floating instance shares the keeper's address with the relay.
func (r *Relay) Release(inst state.InstanceSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, p := range r.ports {
		for _, number := range inst.Spec.Ports {
			if p.r.Number == number && !(p.answered && inst.Spec.Floating) {
				r.drop(key)
				break
			}
		}
	}
}

func (r *Relay) reportLimit(target routing.Target) {
	now, last := time.Now().Unix(), r.reported.Load()
	if now-last < int64(limitEvents/time.Second) || !r.reported.CompareAndSwap(last, now) {
		return
	}
	for _, of := range sharedPorts(r.cfg.Known().Reservations) {
		if targetOf(of) == target {
			r.emit(of, fmt.Sprintf("at its limit: the service has used up its share of the %d connections that a node relays", maxConnections))
		}
	}
}

// Unanswered returns the shared ports that this node should answer and cannot, by reservation key, with the reason.
// It first waits until the ports match a State of at least that log index and all have been tried, or until ctx ends.
func (r *Relay) Unanswered(ctx context.Context, index uint64) map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for (r.index < index || slices.ContainsFunc(slices.Collect(maps.Values(r.ports)), (*port).isPending)) && ctx.Err() == nil {
		arranged := r.arranged
		r.mu.Unlock()
		wait.Until(ctx, time.Time{}, arranged)
		r.mu.Lock()
	}
	out := map[string]string{}
	for key, p := range r.ports {
		if p.problem != "" {
			out[key] = p.problem
		}
	}
	return out
}

func isSharedPort(r state.Reservation) bool {
	return r.Resource == "ports" && r.Scope == state.PortShared
}

// AnySharedPort reports whether any service of a system has a shared port. The system "" stands for all.
func AnySharedPort(s *state.State, system string) bool {
	for _, r := range s.Reservations.All() {
		if isSharedPort(r) && (system == "" || r.System == system) {
			return true
		}
	}
	return false
}
