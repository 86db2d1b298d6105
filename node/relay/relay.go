// Package relay serves the shared ports of services that run on other nodes.
//
// A shared port accepts connections on every node. On a node with an instance, the instance has the port. On every
// other node the agent listens, and relays each connection through the mesh to a node with an active instance. State
// alone determines which nodes listen.
package relay

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/internal/unixnet"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	maxConnections = 4096 // at a time, on each side
	firstRetry     = time.Second
	lastRetry      = time.Minute
	limitEvents    = time.Minute // at most one event about refused connections in this time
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
	// Lead routes a shared port to the local port to, and reports whether the keeper holds the shared port. A to of 0
	// ends the routing.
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

	limit int64 // of connections at a time
	conns sync.WaitGroup
	stats stats
}

// stats counts connections: in are those that this node took from clients, out those that it led to its own instances.
type stats struct {
	in, out, open, refused, failed atomic.Int64
	next                           atomic.Int64 // which of several instances is tried first
	reported                       atomic.Int64 // when refused connections were last an event, Unix seconds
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
	return &Relay{cfg: cfg, ports: map[string]*port{}, arranged: make(chan struct{}), limit: maxConnections}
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

// wantedPorts returns the shared ports that a node should answer for others, by reservation key: those of services that
// are active elsewhere and not here. An instance that is planned here counts as here, so that the port is free before
// it starts.
func wantedPorts(s *state.State, self string, shared []state.Reservation) map[string]state.Reservation {
	wanted := map[string]state.Reservation{}
	for _, r := range shared {
		if len(targets(s, self, r)) > 0 {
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

// targets are the instances elsewhere that answer at the port, those that sleep too, those of this node's zone first. There are
// none if the service is here.
func targets(s *state.State, self string, r state.Reservation) []state.Instance {
	var instances []state.Instance
	for _, inst := range s.ServiceInstances(r.System, r.Service) {
		leaves := inst.Obsolete && inst.Spec.Floating // the keeper has its number, and the relay is behind that
		if inst.Node == self && !leaves && (!inst.Obsolete || inst.Phase.Alive() || inst.Phase == state.Lost) {
			return nil
		}
		if inst.Node == self {
			continue
		}
		if inst.Answers() && hasShared(inst, r.Name) && inst.Spec.Ports[r.Name] == r.Number {
			instances = append(instances, inst)
		}
	}
	zone := s.Nodes.At(self).Zone()
	slices.SortStableFunc(instances, func(a, b state.Instance) int {
		return boolInt(s.Nodes.At(b.Node).Zone() == zone) - boolInt(s.Nodes.At(a.Node).Zone() == zone)
	})
	return instances
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// hasShared reports whether an instance has a shared port of that name.
func hasShared(r state.Instance, port string) bool {
	_, ok := r.Spec.Ports[port]
	return ok && r.Spec.Scopes[port] == state.PortShared
}

// arrange opens and closes ports as State wants. It returns when to try again what did not succeed.
func (r *Relay) arrange(ctx context.Context) (again time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.cfg.Replica.State() // under the lock: never older than the State that Release was called for
	wanted, host := wantedPorts(s, r.cfg.Node, r.shared.Get(s.Reservations, sharedPorts)), s.Nodes.At(r.cfg.Node).Host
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
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(p.host, strconv.Itoa(p.r.Number)))
	if err != nil && r.cfg.Lead != nil {
		l, err = r.openBehind(ctx, p, err)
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
	p.l, p.ended, p.problem, p.wait = l, make(chan struct{}), "", 0
	go r.accept(ctx, p.r, p.l, p.ended)
}

// openBehind listens on a free port, and asks the keeper to route the shared port there. It returns taken if the keeper
// does not hold the shared port.
func (r *Relay) openBehind(ctx context.Context, p *port, taken error) (net.Listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(p.host, "0"))
	if err != nil {
		return nil, taken
	}
	if !r.cfg.Lead(ctx, p.r.Number, l.Addr().(*net.TCPAddr).Port) {
		_ = l.Close()
		return nil, taken
	}
	p.behind = true
	return l, nil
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

// drop stops listening. When it returns the number is free. Open connections go on.
func (r *Relay) drop(key string) {
	p := r.ports[key]
	delete(r.ports, key)
	if p.behind {
		r.cfg.Lead(context.Background(), p.r.Number, 0)
	}
	if p.l != nil {
		unixnet.Release(p.l)
		<-p.ended
	}
}

// Release frees the ports of an instance that is about to come to this node. State must have its instance already, so that nothing
// opens them again.
func (r *Relay) Release(inst state.InstanceSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, p := range r.ports {
		for _, number := range inst.Spec.Ports {
			if p.r.Number == number {
				r.drop(key)
				break
			}
		}
	}
}

// accept takes clients' connections until the listener is closed.
func (r *Relay) accept(ctx context.Context, of state.Reservation, l net.Listener, ended chan<- struct{}) {
	defer close(ended)
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil && isTemporary(err) {
				wait.For(ctx, 100*time.Millisecond)
				continue
			}
			_ = l.Close() // nothing accepts any more: clients are refused, not kept waiting
			return
		}
		if !r.begin() {
			abort(c)
			r.reportLimit(of)
			continue
		}
		r.stats.in.Add(1)
		go func() {
			defer r.end()
			r.relay(ctx, of, c)
		}()
	}
}

// begin counts a connection, or returns false if there are too many.
func (r *Relay) begin() bool {
	if r.stats.open.Add(1) > r.limit {
		r.stats.open.Add(-1)
		r.stats.refused.Add(1)
		return false
	}
	r.conns.Add(1)
	return true
}

func (r *Relay) end() {
	r.stats.open.Add(-1)
	r.conns.Done()
}

func (r *Relay) reportLimit(of state.Reservation) {
	now, last := time.Now().Unix(), r.stats.reported.Load()
	if now-last >= int64(limitEvents/time.Second) && r.stats.reported.CompareAndSwap(last, now) {
		r.emit(of, fmt.Sprintf("at its limit: %d connections are relayed here already", r.limit))
	}
}

// relay leads one client to an instance. A client whose instance cannot be reached is reset: an orderly end would
// look like an empty answer.
func (r *Relay) relay(ctx context.Context, of state.Reservation, client net.Conn) {
	far, err := r.reachInstance(ctx, of)
	if err != nil {
		r.stats.failed.Add(1)
		r.cfg.Log.Debug("relaying", "service", of.Service, "port", of.Name, "err", err)
		abort(client)
		return
	}
	splice(ctx, client, far)
}

// reachInstance opens a stream to an instance of the service, trying all that State knows.
func (r *Relay) reachInstance(ctx context.Context, of state.Reservation) (net.Conn, error) {
	instances := targets(r.cfg.Replica.State(), r.cfg.Node, of)
	err := fmt.Errorf("%s is active nowhere", of.Service)
	turn := int(r.stats.next.Add(1))
	for i := range instances {
		inst := instances[(i+turn)%len(instances)]
		var c net.Conn
		if r.cfg.Replica.State().Nodes.At(inst.Node).Away > 0 { // the node's agent is away, so connect to the address directly
			c, err = dialDirectly(ctx, inst, of.Name)
		} else {
			c, err = r.reachThrough(ctx, inst.Node, request{of.System, of.Service, of.Name})
		}
		if err == nil {
			return c, nil
		}
	}
	return nil, err
}

func dialDirectly(ctx context.Context, inst state.Instance, port string) (net.Conn, error) {
	d := net.Dialer{Timeout: dialPatience}
	return d.DialContext(ctx, "tcp", net.JoinHostPort(inst.Spec.Host, strconv.Itoa(inst.Spec.Ports[port])))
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
		_ = c.Close()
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
		if !r.begin() {
			_ = refuse(c, "too many connections")
			continue
		}
		go func() {
			defer r.end()
			r.serveOne(ctx, c)
		}()
	}
}

func (r *Relay) serveOne(ctx context.Context, c net.Conn) {
	_ = c.SetDeadline(time.Now().Add(2 * dialPatience))
	req, err := readRequest(c)
	var near net.Conn
	if err == nil {
		near, err = r.dialInstance(ctx, req)
	}
	if err != nil {
		r.stats.failed.Add(1)
		r.cfg.Log.Debug("serving a relay", "err", err)
		_ = refuse(c, err.Error())
		return
	}
	if err := agree(c); err != nil {
		_ = near.Close()
		_ = c.Close()
		return
	}
	_ = c.SetDeadline(time.Time{})
	r.stats.out.Add(1)
	splice(ctx, near, c)
}

// dialInstance connects to this node's own instance. Only shared ports of active instances can be reached. The asking node
// may be a little ahead of this one's State.
func (r *Relay) dialInstance(ctx context.Context, req request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	addr, err := ownAddress(r.cfg.Replica.State(), r.cfg.Node, req)
	if err != nil {
		changed, stop := r.cfg.Replica.Watch()
		defer stop()
		for end := time.Now().Add(time.Second); err != nil && time.Now().Before(end) && ctx.Err() == nil; {
			wait.Until(ctx, end, changed)
			addr, err = ownAddress(r.cfg.Replica.State(), r.cfg.Node, req)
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
		if inst.Node == self && inst.Answers() && hasShared(inst, req.port) {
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
