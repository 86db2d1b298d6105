package relay

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	firstTableWait       = 2 * time.Second // how long Run waits for the first call of Follow
	addressCheckInterval = 3 * time.Second
)

type proxyState struct {
	changed  chan struct{} // signals that sockets has changed; capacity 1
	outdated chan struct{} // signals that table has outdated peer addresses; capacity 1

	unreachable sync.Map // node id to bool: the results of probePeers

	mu       sync.Mutex // guards the fields below
	table    routing.Table
	followed bool // Follow has been called
	sockets  map[routing.Target]netip.AddrPort
	agent    string // the HOST:PORT at which the proxy reaches the relay
}

// Complete returns a copy of the routing table, with the other nodes' addresses and reachability and this agent's address filled in.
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

// Outdated returns a channel that is signalled when Complete would return different peer data than the last table has.
func (r *Relay) Outdated() <-chan struct{} { return r.proxy.outdated }

// Follow makes the relay use the proxy's routing table, and send the connections of shared ports to the given proxy sockets.
func (r *Relay) Follow(t routing.Table, sockets map[routing.Target]netip.AddrPort) {
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	if !r.proxy.followed || !maps.Equal(sockets, r.proxy.sockets) {
		wait.Wake(r.proxy.changed)
	}
	r.proxy.table, r.proxy.sockets, r.proxy.followed = t, maps.Clone(sockets), true
	r.engine.SetTable(t)
}

func (r *Relay) proxySockets() map[routing.Target]netip.AddrPort {
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	return r.proxy.sockets
}

// serveLocalProxyConns accepts the connections that the local proxy sends through the mesh, and watches the peers' addresses for changes, until ctx ends.
func (r *Relay) serveLocalProxyConns(ctx context.Context) {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	if l, err := plain.Listen(ctx, "tcp", "127.0.0.1:0"); err != nil {
		r.cfg.Log.Warn("services cannot be reached through the connections between agents (mesh)", "err", err)
	} else {
		r.proxy.mu.Lock()
		r.proxy.agent = l.Addr().String()
		r.proxy.mu.Unlock()
		wait.Wake(r.proxy.outdated)
		r.conns.Go(func() { r.engine.ServeLinks(ctx, l) })
	}
	for ; ctx.Err() == nil; wait.For(ctx, addressCheckInterval) {
		r.probePeers(ctx, r.lastRoutingTable())
		t := r.lastRoutingTable()
		if !maps.EqualFunc(t.Peers, r.Complete(t).Peers, haveSameReachability) {
			wait.Wake(r.proxy.outdated)
		}
	}
}

func (r *Relay) lastRoutingTable() routing.Table {
	r.proxy.mu.Lock()
	defer r.proxy.mu.Unlock()
	return r.proxy.table
}

func haveSameReachability(a, b routing.Peer) bool {
	return a.Unreachable == b.Unreachable && slices.Equal(a.Addresses, b.Addresses)
}
