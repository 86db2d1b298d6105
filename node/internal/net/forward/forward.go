// Package forward passes TCP connections and UDP flows to the instances of services, on this node and on others. It follows a
// routing.Table, and needs neither an agent nor a quorum. See DESIGN.md.
package forward

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Config is what a Forwarder needs.
type Config struct {
	Credentials []byte // see Credentials; without them there are no links
	Dir         string // of the proxy, where the keeper hands out connections to containers
	// Mesh reaches another node through the mesh. The agent's Forwarder has it, and then uses no other way.
	Mesh func(context.Context, Request) (Stream, error)
	// MaxConnections bounds the connections and flows at one time; 0 = as many as a proxy may have.
	MaxConnections int
	// AtLimit is called for each client that is refused because of that bound. Optional.
	AtLimit func(routing.Target)
	Log     *slog.Logger
}

// Stream is a connection to an instance that has no client yet. Exactly one of its methods must be called.
type Stream interface {
	// Join forwards until both directions have ended, and closes the client. The end of ctx resets both sides.
	Join(ctx context.Context, client net.Conn)
	Reset()
}

// Forwarder serves the routes of one node.
type Forwarder struct {
	cfg      Config
	identity *identity
	table    atomic.Pointer[table]
	slots    slots
	counts   counts
	parking  func() *parking // opened at the first connection

	life context.Context // of work that outlasts its caller: attempts, probes and spares
	end  context.CancelFunc
	work sync.WaitGroup

	mu      sync.Mutex // guards what follows, and the start of work
	peers   map[string]*peer
	syncers map[syncerKey]*syncerClient
	watches map[*watch]struct{}
}

var _ routing.Dialer = (*Forwarder)(nil)

// table is a routing.Table with its indexes. It never changes.
type table struct {
	routing.Table
	byID     map[routing.RouteID]*route
	bySlot   map[routing.Slot]*route
	byTarget map[routing.Target]*route
	sources  map[string]bool // the hosts of peers
	nodesAt  map[netip.Addr][]string
	replaced chan struct{}
}

type route struct {
	routing.Route
	turn *atomic.Uint32 // counts connections, which go to equal upstreams in turn
}

// New returns a Forwarder without routes.
func New(cfg Config) (*Forwarder, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxConnections == 0 {
		cfg.MaxConnections = affordable()
	}
	f := &Forwarder{cfg: cfg, peers: map[string]*peer{}, syncers: map[syncerKey]*syncerClient{}, watches: map[*watch]struct{}{}, slots: slots{free: cfg.MaxConnections, taken: map[[2]string]int{}}}
	if cfg.Credentials != nil {
		var err error
		if f.identity, err = parseCredentials(cfg.Credentials); err != nil {
			return nil, err
		}
	}
	f.life, f.end = context.WithCancel(context.Background())
	f.parking = sync.OnceValue(f.openParking)
	f.table.Store(&table{replaced: make(chan struct{})})
	return f, nil
}

// Close ends the work in the background. Open connections end with the contexts under which they are served.
func (f *Forwarder) Close() {
	f.mu.Lock()
	f.end()
	f.mu.Unlock()
	f.work.Wait()
}

// background runs work in a goroutine. After Close nobody waits for it, but it finds f.life ended.
func (f *Forwarder) background(work func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.life.Err() != nil {
		go work()
		return
	}
	f.work.Go(work)
}

// SetTable replaces the routes, and resets the connections that the new table forbids.
func (f *Forwarder) SetTable(next routing.Table) {
	f.mu.Lock()
	old := f.table.Load()
	t := index(next, old)
	f.table.Store(t)
	close(old.replaced)
	for id := range f.peers {
		if !t.member(id) || !slices.Equal(t.addresses(id), old.addresses(id)) {
			delete(f.peers, id) // what is known of it is out of date
		}
	}
	maps.DeleteFunc(f.syncers, func(k syncerKey, _ *syncerClient) bool { return t.Mirrors[k.system] != k.node })
	var ended []*watch
	for w := range f.watches {
		if w.forbidden(t) {
			ended = append(ended, w)
		}
	}
	f.mu.Unlock()
	for _, w := range ended {
		w.reset()
	}
}

func index(of routing.Table, old *table) *table {
	t := &table{Table: of, byID: map[routing.RouteID]*route{}, bySlot: map[routing.Slot]*route{}, byTarget: map[routing.Target]*route{}, sources: map[string]bool{}, nodesAt: nodesByAddress(of), replaced: make(chan struct{})}
	for _, given := range of.Routes {
		r := &route{given, new(atomic.Uint32)}
		if before := old.byTarget[r.Target]; before != nil {
			r.turn = before.turn
		}
		t.byID[r.ID], t.bySlot[r.Slot], t.byTarget[r.Target] = r, r, r
	}
	for _, p := range of.Peers {
		for _, address := range p.Addresses {
			t.sources[hostOf(address)] = true
		}
	}
	return t
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func (t *table) member(node string) bool {
	_, peer := t.Peers[node]
	return peer || node == t.Node
}

// addresses returns where a node accepts links. Links to this node itself go to its agent.
func (t *table) addresses(node string) []string {
	if node == t.Node && t.Agent != "" {
		return []string{t.Agent}
	}
	return t.Peers[node].Addresses
}

// upstream returns the upstream of a target on one node.
func (t *table) upstream(target routing.Target, node string) (routing.Upstream, bool) {
	if r := t.byTarget[target]; r != nil {
		for _, u := range r.Upstreams {
			if u.Node == node {
				return u, true
			}
		}
	}
	return routing.Upstream{}, false
}

// cutOff reports whether open connections to a target on a node must be reset.
func (t *table) cutOff(target routing.Target, node string) bool {
	r := t.byTarget[target]
	return !t.member(node) || r != nil && slices.Contains(r.Fenced, node)
}

// failedOver reports whether a target has left a dead node, and serves on another. A client that only waits for data, as the
// worker of a queue does, would not notice: its keep-alive probes end on its own node.
func (t *table) failedOver(target routing.Target, node string) bool {
	r, peer := t.byTarget[target], t.Peers[node]
	if r == nil || !peer.Down || !peer.Unreachable {
		return false
	}
	_, stays := t.upstream(target, node)
	return !stays && slices.ContainsFunc(r.Upstreams, func(u routing.Upstream) bool { return !u.LastResort })
}

// dead reports whether requests at a node wait in vain. Without a quorum no node is down; then it takes another that may serve.
func (t *table) dead(target routing.Target, node string) bool {
	r, peer := t.byTarget[target], t.Peers[node]
	reachable := func(u routing.Upstream) bool { return !t.Peers[u.Node].Unreachable }
	return peer.Unreachable && (peer.Down || r != nil && slices.ContainsFunc(r.Upstreams, reachable))
}

// Route implements routing.Dialer.
func (f *Forwarder) Route(target routing.Target) (routing.Route, bool, <-chan struct{}) {
	t := f.table.Load()
	if r := t.byTarget[target]; r != nil {
		return r.Route, true, t.replaced
	}
	return routing.Route{}, false, t.replaced
}

// awaitTable waits for a table that satisfies ready, since whoever asks may have a newer one. It returns nil if none comes.
func (f *Forwarder) awaitTable(ctx context.Context, patience time.Duration, ready func(*table) bool) *table {
	for end := time.Now().Add(patience); ; {
		t := f.table.Load()
		if ready(t) {
			return t
		}
		if ctx.Err() != nil || !time.Now().Before(end) {
			return nil
		}
		wait.Until(ctx, end, t.replaced)
	}
}

// watch is an open connection that a later table may forbid.
type watch struct {
	forbidden func(*table) bool
	reset     func()
}

// watch calls reset for each table that forbids a connection, beginning with the present one, until stop is called.
func (f *Forwarder) watch(forbidden func(*table) bool, reset func()) (stop func()) {
	w := &watch{forbidden, reset}
	f.mu.Lock()
	f.watches[w] = struct{}{}
	f.mu.Unlock()
	if forbidden(f.table.Load()) {
		reset()
	}
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.watches, w)
	}
}
