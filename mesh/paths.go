package mesh

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

const inboxSize = 1024 // pings, and packets to forward; more are dropped

// path is one way to a node: direct to an address, or through a relay. The zero path leads nowhere.
type path struct {
	addr  netip.AddrPort
	relay *peer
}

// paths carries packets to nodes that cannot be reached at the address of their links, and forwards such packets for
// other members. pathfinder.go chooses the paths.
type paths struct {
	m     *Mesh
	self  shortID
	keys  atomic.Pointer[[]macKey] // the sending key is first; nil until the mesh starts
	inbox chan arrival
	pings atomic.Int32 // sent since the last look
	spent allowance

	mu       sync.RWMutex             // guards what follows, and each peer's finding; before table.mu and links.mu
	relays   map[*peer]*peer          // of the nodes that have no direct path
	diverted map[netip.AddrPort]*peer // addresses that links still write to, but that are not their node's path
}

// arrival is an authentic envelope.
type arrival struct {
	hop         hop
	sender, far *peer
	from        netip.AddrPort
	payload     []byte
}

func newPaths(m *Mesh) *paths {
	return &paths{m: m, self: shorten(m.id.ID), inbox: make(chan arrival, inboxSize),
		relays: map[*peer]*peer{}, diverted: map[netip.AddrPort]*peer{}}
}

func (ps *paths) setKeys(gossipKeys [][]byte) {
	var keys []macKey
	for _, k := range gossipKeys {
		keys = append(keys, deriveMACKey(k))
	}
	ps.keys.Store(&keys)
}

// Via returns the id of the member that relays this node's packets to the node with that id, or "" if they go directly.
func (m *Mesh) Via(id string) string {
	if relay := m.paths.current(m.table.lookup(id)).relay; relay != nil {
		return relay.id
	}
	return ""
}

// current returns the path that packets for p take. p may be nil.
func (ps *paths) current(p *peer) path {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return ps.currentLocked(p)
}

func (ps *paths) currentLocked(p *peer) path {
	if relay := ps.relays[p]; relay != nil || p == nil {
		return path{relay: relay}
	}
	return path{addr: ps.m.table.active(p.id)}
}

// address returns where to write packets for the node, or the zero value.
func (ps *paths) address(id string) netip.AddrPort {
	p := ps.m.table.lookup(id)
	now := ps.current(p)
	if now.relay != nil {
		return p.short.virtual()
	}
	return now.addr
}

// divert reports whether a packet takes the path of a node instead of going to its address. The node is nil if it was
// forgotten. A handshake goes to the real address that it names, because any node may be there.
func (ps *paths) divert(packet []byte, to netip.AddrPort) (*peer, bool) {
	if isVirtual(to) {
		return ps.m.table.lookupShort(virtualOwner(to)), true
	}
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	p := ps.diverted[to]
	return p, p != nil && established(packet)
}

// reclaim ends the diversion of an address at which a handshake has just succeeded.
func (ps *paths) reclaim(a netip.AddrPort) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.diverted, a)
}

// send sends a QUIC or gossip packet on p's path. Like the network, it reports no loss.
func (ps *paths) send(p *peer, packet []byte) {
	if now := ps.current(p); now.relay != nil {
		ps.sendSealed(p, now, packet)
	} else {
		ps.write(packet, now.addr)
	}
}

// sendSealed sends an envelope to p on that path.
func (ps *paths) sendSealed(p *peer, on path, payload []byte) {
	if on.relay != nil {
		ps.post(envelope{hopToRelay, ps.self, p.short, payload}, on.relay, ps.m.table.active(on.relay.id))
	} else {
		ps.post(envelope{hop: hopDirect, sender: ps.self, payload: payload}, p, on.addr)
	}
}

func (ps *paths) post(e envelope, receiver *peer, at netip.AddrPort) {
	if keys := ps.keys.Load(); keys != nil {
		ps.write(e.seal((*keys)[0], receiver.short), at)
	}
}

func (ps *paths) write(b []byte, to netip.AddrPort) {
	if to.IsValid() {
		_, _ = ps.m.udp.WriteTo(b, net.UDPAddrFromAddrPort(to))
	}
}

// unwrap takes an envelope from the socket. If that holds a packet for this node, unwrap moves the packet to the start
// of b, and returns its length and its origin. It never blocks.
func (ps *paths) unwrap(b []byte, from net.Addr) (int, net.Addr) {
	if hop(b[0]) > hopFromRelay {
		ps.m.passages.take(b)
		return 0, from
	}
	keys := ps.keys.Load()
	if keys == nil {
		return 0, from
	}
	e, ok := openEnvelope(b, *keys, ps.self)
	if !ok {
		return 0, from
	}
	sender, far := ps.m.table.lookupShort(e.sender), ps.m.table.lookupShort(e.far)
	if sender == nil || far == nil && e.hop != hopDirect {
		return 0, from
	}
	if _, isPing := parsePing(e.payload); e.hop == hopFromRelay && !isPing {
		return copy(b, e.payload), net.UDPAddrFromAddrPort(e.far.virtual())
	}
	select {
	case ps.inbox <- arrival{e.hop, sender, far, addrPortOf(from), slices.Clone(e.payload)}:
	default:
	}
	return 0, from
}

// serve empties the inbox until ctx ends.
func (ps *paths) serve(ctx context.Context) {
	for {
		select {
		case a := <-ps.inbox:
			switch a.hop {
			case hopDirect:
				ps.takePing(a.sender, path{addr: a.from}, a.payload)
			case hopFromRelay:
				ps.takePing(a.far, path{relay: a.sender}, a.payload)
			case hopToRelay:
				ps.forward(a)
			}
		case <-ctx.Done():
			return
		}
	}
}

// forward is the relay's part. It always sends directly, so no packet can circle.
func (ps *paths) forward(a arrival) {
	if msg, ok := parsePing(a.payload); ok {
		if a.from != ps.m.table.active(a.sender.id) { // its NAT may have changed the port
			ps.compare(a.sender, path{addr: a.from}, kindPing)
		}
		msg.Seen = toWire(a.from)
		copy(a.payload, msg.encode())
	}
	ps.post(envelope{hopFromRelay, ps.self, a.sender.short, a.payload}, a.far, ps.m.table.active(a.far.id))
}
