package relay

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	firstTable   = 2 * time.Second // how long Run waits for Follow
	addressCheck = 3 * time.Second
)

// proxy is what the relay knows of this node's proxy.
type proxy struct {
	changed  chan struct{} // capacity 1: sockets has changed
	outdated chan struct{} // capacity 1

	unreachable sync.Map // bool by node id: what probePeers has found

	mu       sync.Mutex // guards what follows
	table    routing.Table
	followed bool // table came from Follow
	sockets  map[routing.Target]netip.AddrPort
	agent    string // where the proxy reaches the relay
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Complete returns a table with the addresses that State lacks: those of the peers, and of this agent.
func (r *Relay) Complete(t routing.Table) routing.Table {
	if t.IsEmpty() || r.cfg.Addresses == nil {
		return t
	}
	t.Peers = maps.Clone(t.Peers)
	for id, p := range t.Peers {
		p.Addresses, p.Unreachable = r.cfg.Addresses(id), r.isUnreachable(id)
		t.Peers[id] = p
	}
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	t.Agent = r.proxy.agent
	return t
}

// Outdated receives when Complete would give other peers than the last table has.
func (r *Relay) Outdated() <-chan struct{} { return r.proxy.outdated }

// Follow has the relay go by the proxy's table, and lead shared ports to the proxy's sockets. The agent serves those that have none.
func (r *Relay) Follow(t routing.Table, sockets map[routing.Target]netip.AddrPort) {
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	if !r.proxy.followed || !maps.Equal(sockets, r.proxy.sockets) {
		signal(r.proxy.changed)
	}
	r.proxy.table, r.proxy.sockets, r.proxy.followed = t, maps.Clone(sockets), true
	r.engine.SetTable(t)
}

func (r *Relay) proxySockets() map[routing.Target]netip.AddrPort {
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	return r.proxy.sockets
}

// buildTable stands in for Follow until that is called.
func (r *Relay) buildTable(s *state.State, needed bool) {
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	if !r.proxy.followed && (needed || len(r.proxy.table.Routes) > 0) {
		r.proxy.table = routing.Build(s, routing.Local{Node: r.cfg.Node}, r.proxy.table)
		r.engine.SetTable(r.proxy.table)
	}
}

// serveProxy takes the proxy's connections for the mesh, and watches the addresses of peers, until ctx ends.
func (r *Relay) serveProxy(ctx context.Context) {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	if l, err := plain.Listen(ctx, "tcp", "127.0.0.1:0"); err != nil {
		r.cfg.Log.Warn("services cannot be reached through the connections between agents (mesh)", "err", err)
	} else {
		r.proxy.mu.Lock()
		r.proxy.agent = l.Addr().String()
		r.proxy.mu.Unlock()
		signal(r.proxy.outdated)
		r.conns.Go(func() { r.engine.ServeLinks(ctx, l) })
	}
	for ; ctx.Err() == nil; wait.For(ctx, addressCheck) {
		r.probePeers(ctx, r.lastTable())
		t := r.lastTable()
		if !maps.EqualFunc(t.Peers, r.Complete(t).Peers, sameWays) {
			signal(r.proxy.outdated)
		}
	}
}

func (r *Relay) lastTable() routing.Table {
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	return r.proxy.table
}

func sameWays(a, b routing.Peer) bool {
	return a.Unreachable == b.Unreachable && slices.Equal(a.Addresses, b.Addresses)
}
