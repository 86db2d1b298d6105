// Package forward forwards TCP connections and UDP flows to the instances of services, on this node and on others. It follows a routing.Table, and
// needs neither an agent nor a quorum. See DESIGN.md.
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

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Config holds the settings and dependencies of a Forwarder.
type Config struct {
	Credentials []byte // the result of the function Credentials; if nil, the Forwarder opens no TLS links to other nodes
	Dir         string // the proxy's directory, with the socket at which the keeper (process supervisor) hands out connections to containers
	// Mesh connects to another node over the cluster's QUIC mesh. It is set only in the agent's Forwarder, which then uses no other path.
	Mesh func(context.Context, Request) (Stream, error)
	// MaxConnections limits the concurrent TCP connections and UDP flows. 0 means as many as the machine can afford.
	MaxConnections int
	// AtLimit, if set, is called for each client that is refused because of MaxConnections.
	AtLimit func(routing.Target)
	Log     *slog.Logger
}

// Stream is an open connection to an instance that is not yet attached to a client. Exactly one of its methods must be called.
type Stream interface {
	// Join forwards data until both directions have ended, and closes client. When ctx ends, both sides are reset.
	Join(ctx context.Context, client net.Conn)
	Reset()
}

// Forwarder forwards the client connections of one node according to its routing table.
type Forwarder struct {
	cfg      Config
	identity *tlsIdentity
	table    atomic.Pointer[indexedRoutingTable]
	slots    connLimiter
	counts   trafficCounters
	parking  func() *idleSocketPoller // created at the first connection

	life context.Context // context of background work that outlasts its caller: dials, probes and spare connections
	end  context.CancelFunc
	work sync.WaitGroup

	mu      sync.Mutex // guards the fields below, and calls of work.Go
	peers   map[string]*peer
	syncers map[mirrorSyncerKey]*mirrorSyncerClient
	watches map[*watchedConn]struct{}
}

var _ routing.Dialer = (*Forwarder)(nil)

// indexedRoutingTable is a routing.Table with lookup maps. It is immutable.
type indexedRoutingTable struct {
	routing.Table
	byID     map[routing.RouteID]*route
	bySlot   map[routing.Slot]*route
	byTarget map[routing.Target]*route
	sources  map[string]bool // the hosts (IP addresses) of the other nodes
	nodesAt  map[netip.Addr][]string
	replaced chan struct{}
}

type route struct {
	routing.Route
	turn      *atomic.Uint32 // connection counter, for round-robin among equal upstreams
	localTurn atomic.Uint32  // the same among the containers on this node
}

// New returns a Forwarder without routes.
func New(cfg Config) (*Forwarder, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxConnections == 0 {
		cfg.MaxConnections = defaultMaxConnections()
	}
	f := &Forwarder{cfg: cfg, peers: map[string]*peer{}, syncers: map[mirrorSyncerKey]*mirrorSyncerClient{}, watches: map[*watchedConn]struct{}{}, slots: connLimiter{free: cfg.MaxConnections, taken: map[[2]string]int{}}}
	if cfg.Credentials != nil {
		var err error
		if f.identity, err = parseCredentials(cfg.Credentials); err != nil {
			return nil, err
		}
	}
	f.life, f.end = context.WithCancel(context.Background())
	f.parking = sync.OnceValue(f.newIdlePoller)
	f.table.Store(&indexedRoutingTable{replaced: make(chan struct{})})
	return f, nil
}

// Close stops the background work. Open connections end only when the contexts passed to the Serve methods end.
func (f *Forwarder) Close() {
	f.mu.Lock()
	f.end()
	f.mu.Unlock()
	f.work.Wait()
}

// runInBackground runs work in a goroutine that Close waits for. After Close, work still runs, but finds f.life cancelled.
func (f *Forwarder) runInBackground(work func()) {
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
	t := newIndexedTable(next, old)
	f.table.Store(t)
	close(old.replaced)
	for id := range f.peers {
		if !t.isMember(id) || !slices.Equal(t.linkAddresses(id), old.linkAddresses(id)) {
			delete(f.peers, id) // the cached health and connections of this node are out of date
		}
	}
	maps.DeleteFunc(f.syncers, func(k mirrorSyncerKey, _ *mirrorSyncerClient) bool { return t.Mirrors[k.system] != k.node })
	var ended []*watchedConn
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

func newIndexedTable(of routing.Table, old *indexedRoutingTable) *indexedRoutingTable {
	t := &indexedRoutingTable{Table: of, byID: map[routing.RouteID]*route{}, bySlot: map[routing.Slot]*route{}, byTarget: map[routing.Target]*route{}, sources: map[string]bool{}, nodesAt: nodesByAddress(of), replaced: make(chan struct{})}
	for _, given := range of.Routes {
		r := &route{Route: given, turn: new(atomic.Uint32)}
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

func (t *indexedRoutingTable) isMember(node string) bool {
	_, peer := t.Peers[node]
	return peer || node == t.Node
}

// linkAddresses returns the addresses at which a node accepts links (TLS connections). A link to this node itself goes to its agent.
func (t *indexedRoutingTable) linkAddresses(node string) []string {
	if node == t.Node && t.Agent != "" {
		return []string{t.Agent}
	}
	return t.Peers[node].Addresses
}

func (t *indexedRoutingTable) upstreamOnNode(target routing.Target, node string) (routing.Upstream, bool) {
	if r := t.byTarget[target]; r != nil {
		for _, u := range r.Upstreams {
			if u.Node == node {
				return u, true
			}
		}
	}
	return routing.Upstream{}, false
}

// mustResetConns reports whether open connections to a target on a node must be reset, because the node is fenced or no longer a member.
func (t *indexedRoutingTable) mustResetConns(target routing.Target, node string) bool {
	r := t.byTarget[target]
	return !t.isMember(node) || r != nil && slices.Contains(r.Fenced, node)
}

// hasFailedOver reports whether a target has left a dead node and now runs on another. Its old connections must then be reset: a client that only
// waits for data, like a queue worker, would not notice, because its TCP keep-alives are answered on its own node.
func (t *indexedRoutingTable) hasFailedOver(target routing.Target, node string) bool {
	r, peer := t.byTarget[target], t.Peers[node]
	if r == nil || !peer.Down || !peer.Unreachable {
		return false
	}
	_, stays := t.upstreamOnNode(target, node)
	return !stays && slices.ContainsFunc(r.Upstreams, func(u routing.Upstream) bool { return !u.LastResort })
}

// isPresumedDead reports whether to stop waiting for responses from a node. Without a quorum no node is marked down, so an unreachable node also
// counts if the route has a reachable upstream.
func (t *indexedRoutingTable) isPresumedDead(target routing.Target, node string) bool {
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

// awaitRoutingTable waits for a routing table that satisfies ready, because the requesting node may have a newer table. It returns nil after the timeout.
func (f *Forwarder) awaitRoutingTable(ctx context.Context, patience time.Duration, ready func(*indexedRoutingTable) bool) *indexedRoutingTable {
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

// watchedConn is an open connection that must be reset if a later routing table forbids it.
type watchedConn struct {
	forbidden func(*indexedRoutingTable) bool
	reset     func()
}

// resetWhenForbidden calls reset for each routing table that forbids a connection, starting with the current table, until stop is called.
func (f *Forwarder) resetWhenForbidden(forbidden func(*indexedRoutingTable) bool, reset func()) (stop func()) {
	w := &watchedConn{forbidden, reset}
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
