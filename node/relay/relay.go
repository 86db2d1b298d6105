// Package relay serves the shared ports of services that run on other nodes.
//
// A shared port accepts connections on every node. On a node with an instance, the instance has the port. On every
// other node the agent listens behind the keeper's address, and relays each connection through the mesh to a node with
// an instance. State alone determines which nodes listen.
package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/internal/splice"
	"github.com/isonomia-mesh/isonomia/internal/unixnet"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/tunnel"
)

const (
	maxConnections = 8192 // at a time, of clients and of other nodes together
	firstRetry     = time.Second
	lastRetry      = time.Minute
	limitEvents    = time.Minute     // at most one event about refused connections in this time
	lastArrivals   = 5 * time.Second // for handshakes that began before the keeper routed a port elsewhere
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
	// Route has the keeper hold a shared port and route it to the local port to, and reports whether it does. A to of 0
	// ends the routing. Optional: without it the relay binds the shared port itself.
	Route func(ctx context.Context, host string, number, to int) (held bool)
	// Lead is Route without a host. It is used if Route is nil.
	Lead func(ctx context.Context, number, to int) (held bool)
	Emit func(api.Event)
	Log  *slog.Logger
}

// Relay serves this node's side of all shared ports.
type Relay struct {
	cfg    Config
	shared memo.Last[state.Table[state.Reservation], []state.Reservation] // few log entries change reservations

	mu       sync.Mutex       // guards the fields below; held while a socket is opened or closed
	ports    map[string]*port // that this node answers for others, by reservation key
	index    uint64           // of the State that ports matches
	arranged chan struct{}    // closed and replaced whenever index is set

	slots     slots
	reported  atomic.Int64 // when refused connections were last an event, Unix seconds
	budget    tunnel.Budget
	latencies latencies
	sessions  sync.Map // *session by the id of its tunnel
	exclusive sync.Map // for each connection to an exclusive instance: *state.InstanceSpec to the func that resets it
	conns     sync.WaitGroup
}

// port is one shared port that this node answers for another.
type port struct {
	r       state.Reservation
	host    string
	behind  bool          // l is behind the keeper's address
	l       net.Listener  // nil while the number cannot be had
	ended   chan struct{} // closed when nothing accepts from l any more
	problem string        // why l is nil
	wait    time.Duration
	retry   time.Time
}

// New returns a Relay that answers nothing before Run.
func New(cfg Config) *Relay {
	if cfg.Known == nil {
		cfg.Known = func() *state.State { return cfg.Replica.State() }
	}
	if cfg.Route == nil {
		cfg.Route = func(ctx context.Context, _ string, number, to int) bool {
			return cfg.Lead != nil && cfg.Lead(ctx, number, to)
		}
	}
	return &Relay{cfg: cfg, ports: map[string]*port{}, arranged: make(chan struct{}), slots: slots{free: maxConnections, taken: map[[2]string]int{}}}
}

// Run keeps this node's ports as State wants them, and serves the streams of other nodes' relays, until ctx ends.
func (r *Relay) Run(ctx context.Context, streams net.Listener) error {
	var server sync.WaitGroup
	server.Go(func() { r.serve(ctx, streams) })
	changed, stop := r.cfg.Replica.Watch()
	defer stop()
	for ctx.Err() == nil {
		began := time.Now()
		again := r.arrange(ctx)
		r.resetTakenOver(r.cfg.Known())
		wait.Rest(ctx, began)
		wait.Until(ctx, again, changed)
	}
	r.mu.Lock()
	for key := range r.ports {
		r.drop(key)
	}
	r.mu.Unlock()
	server.Wait()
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
	wanted, host := wantedPorts(s, r.cfg.Node, r.shared.Get(s.Reservations, sharedPorts)), s.ListenHost(r.cfg.Node)
	for key, have := range r.ports {
		if want, ok := wanted[key]; !ok || want != have.r || host != have.host {
			r.drop(key)
		}
	}
	for key, want := range wanted {
		have := r.ports[key]
		if have == nil {
			have = &port{r: want, host: host}
			r.ports[key] = have
		}
		if have.l == nil && !time.Now().Before(have.retry) {
			r.open(ctx, have)
		}
		if have.l == nil && (again.IsZero() || have.retry.Before(again)) {
			again = have.retry
		}
	}
	close(r.arranged)
	r.index, r.arranged = s.Index, make(chan struct{})
	return again
}

// open tries to listen. Repeated failures are one event.
func (r *Relay) open(ctx context.Context, p *port) {
	l, err := r.listen(ctx, p)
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
	p.l, p.ended, p.problem, p.wait = l, make(chan struct{}), "", 0
	r.conns.Go(func() { r.accept(ctx, p.r, l, p.ended) })
}

// listen listens behind the keeper's address, which holds the clients while neither the relay nor an instance takes them.
// If the keeper cannot have the port, listen tries to bind it.
func (r *Relay) listen(ctx context.Context, p *port) (net.Listener, error) {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // the kernel cannot steer connections to such a socket
	l, err := plain.Listen(ctx, "tcp", net.JoinHostPort(p.host, "0"))
	if err != nil {
		return nil, err
	}
	if p.behind = r.cfg.Route(ctx, p.host, p.r.Number, l.Addr().(*net.TCPAddr).Port); p.behind {
		return l, nil
	}
	_ = l.Close()
	return plain.Listen(ctx, "tcp", net.JoinHostPort(p.host, strconv.Itoa(p.r.Number)))
}

// listens reports whether the clients of a shared port may come to the relay.
func (r *Relay) listens(of state.Reservation) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ports[of.Key()] != nil
}

// describeBind finds out which process has the number.
func describeBind(ctx context.Context, p *port, err error) string {
	if named := activate.CheckPort(ctx, p.r.Name, p.host, p.r.Number, func(int) bool { return false }); named != nil {
		return named.Error()
	}
	return err.Error()
}

func (r *Relay) emit(of state.Reservation, message string) {
	r.cfg.Emit(api.Event{Kind: "shared-port", System: of.System, Service: of.Service, Message: fmt.Sprintf("shared port %d (%s) is %s", of.Number, of.Name, message)})
}

// drop stops listening. When it returns the number is free, or the keeper's. Open connections go on.
func (r *Relay) drop(key string) {
	p := r.ports[key]
	delete(r.ports, key)
	if p.behind {
		ctx, cancel := context.WithTimeout(context.Background(), dialPatience)
		defer cancel()
		r.cfg.Route(ctx, p.host, p.r.Number, 0)
		_ = p.l.(*net.TCPListener).SetDeadline(time.Now().Add(lastArrivals)) // then accept closes it
	} else if p.l != nil {
		unixnet.Release(p.l)
		<-p.ended
	}
}

// Release frees the ports of an instance that is about to come to this node. State must have its instance already, so that nothing
// opens them again. A Floating instance shares the keeper's address with the relay.
func (r *Relay) Release(inst state.InstanceSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, p := range r.ports {
		for _, number := range inst.Spec.Ports {
			if p.r.Number == number && !(p.behind && inst.Spec.Floating) {
				r.drop(key)
				break
			}
		}
	}
}

// accept takes clients' connections until the listener is closed.
func (r *Relay) accept(ctx context.Context, of state.Reservation, l net.Listener, ended chan<- struct{}) {
	defer close(ended)
	defer context.AfterFunc(ctx, func() { unixnet.Release(l) })()
	for turn := 0; ; turn = (turn + 1) % math.MaxInt32 {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil && isTemporary(err) {
				wait.For(ctx, 100*time.Millisecond)
				continue
			}
			_ = l.Close() // nothing accepts any more: clients are refused, not kept waiting
			return
		}
		splice.Guard(c)
		release, ok := r.slots.take(of.System, of.Service)
		if !ok {
			splice.Reset(c)
			r.reportLimit(of)
			continue
		}
		r.conns.Go(func() {
			defer release()
			r.relay(ctx, of, turn, c)
		})
	}
}

func (r *Relay) reportLimit(of state.Reservation) {
	now, last := time.Now().Unix(), r.reported.Load()
	if now-last >= int64(limitEvents/time.Second) && r.reported.CompareAndSwap(last, now) {
		r.emit(of, fmt.Sprintf("at its limit: it has its share of the %d connections that a node relays", maxConnections))
	}
}

func (r *Relay) reachThrough(ctx context.Context, node string, req request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	c, err := r.cfg.Dial(ctx, node)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	err = ask(c, req)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		splice.Reset(c)
		return nil, fmt.Errorf("node %.8s: %w", node, err)
	}
	return c, nil
}

// serve answers other nodes' relays until ctx ends.
func (r *Relay) serve(ctx context.Context, l net.Listener) {
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		r.conns.Go(func() {
			if err := r.serveOne(ctx, c); err != nil {
				r.cfg.Log.Debug("serving a relay", "err", err)
				_ = refuse(c, err.Error())
			}
		})
	}
}

// serveOne serves a stream to its end, or returns why it is refused.
func (r *Relay) serveOne(ctx context.Context, c net.Conn) error {
	_ = c.SetDeadline(time.Now().Add(2 * dialPatience))
	req, err := readRequest(c)
	if err != nil {
		return err
	}
	if req.verb == verbResume || req.verb == verbCheck {
		return r.serveSession(c, req)
	}
	release, ok := r.slots.take(req.system, req.service)
	if !ok {
		return errors.New("too many connections")
	}
	defer release()
	near, err := r.dialInstance(ctx, req)
	if err != nil {
		return err
	}
	if req.verb == verbPlain {
		agree(c)
		splice.Join(ctx, near, c)
		return nil
	}
	s := r.newSession(req.tunnel, peerOf(c), near, verbCheck)
	agree(c)
	s.run(ctx, c)
	return nil
}

// dialInstance connects to this node's own instance. Only shared ports of active instances can be reached. The asking node
// may be a little ahead of this one's State.
func (r *Relay) dialInstance(ctx context.Context, req request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	addr, err := ownAddress(r.cfg.Known(), r.cfg.Node, req)
	if err != nil {
		changed, stop := r.cfg.Replica.Watch()
		defer stop()
		for end := time.Now().Add(time.Second); err != nil && time.Now().Before(end) && ctx.Err() == nil; {
			wait.Until(ctx, end, changed)
			addr, err = ownAddress(r.cfg.Known(), r.cfg.Node, req)
		}
	}
	if err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// ownAddress is the address of a node's own instance that is active, or wakes when it is called.
func ownAddress(s *state.State, self string, req request) (string, error) {
	for _, inst := range s.ServiceInstances(req.system, req.service) {
		if inst.Node == self && reconcile.ServesShared(inst, req.port) {
			return net.JoinHostPort(inst.Spec.Host, strconv.Itoa(inst.Spec.Ports[req.port])), nil
		}
	}
	return "", fmt.Errorf("no active instance of %s/%s here has a shared port %q", req.system, req.service, req.port)
}

// Unanswered returns the shared ports that this node should answer and cannot, by reservation key, with the reason.
// It first waits until the ports match a State of at least that log index, or until ctx ends.
func (r *Relay) Unanswered(ctx context.Context, index uint64) map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.index < index && ctx.Err() == nil {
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
