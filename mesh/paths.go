package mesh

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

const inboxSize = 1024 // queued pings and packets to relay; further ones are dropped

// networkPath is one route to a node: directly to an address, or through a relay. The zero value means no route.
type networkPath struct {
	addr  netip.AddrPort
	relay *peer
}

// pathRouter delivers packets to nodes that cannot be reached at their links' addresses, and relays such packets for other members. pathfinder.go
// chooses the paths.
type pathRouter struct {
	m            *Mesh
	self         shortNodeID
	keys         atomic.Pointer[[]macKey] // MAC keys for envelopes; the first is used for sending; nil until the mesh starts
	inbox        chan receivedEnvelope
	pings        atomic.Int32 // pings sent since the last periodic check
	relayLimiter relayRateLimiter

	mu       sync.RWMutex             // guards the fields below and each peer's field finding (its path probe state); lock it before table.mu and links.mu
	relays   map[*peer]*peer          // the relay for each node that has no direct path
	diverted map[netip.AddrPort]*peer // the node behind each outdated address: QUIC connections still send there, but the node's current path has changed
}

type receivedEnvelope struct {
	hop         envelopeHop
	sender, far *peer
	from        netip.AddrPort
	payload     []byte
}

func newPathRouter(m *Mesh) *pathRouter {
	return &pathRouter{m: m, self: toShortNodeID(m.id.ID), inbox: make(chan receivedEnvelope, inboxSize),
		relays: map[*peer]*peer{}, diverted: map[netip.AddrPort]*peer{}}
}

func (ps *pathRouter) setKeys(gossipKeys [][]byte) {
	var keys []macKey
	for _, k := range gossipKeys {
		keys = append(keys, deriveMACKey(k))
	}
	ps.keys.Store(&keys)
}

// Via returns the id of the member that relays this node's packets to the node with that id, or "" if they go directly.
func (m *Mesh) Via(id string) string {
	if relay := m.paths.currentPath(m.table.lookup(id)).relay; relay != nil {
		return relay.id
	}
	return ""
}

// currentPath returns the path that packets for p take. p may be nil.
func (ps *pathRouter) currentPath(p *peer) networkPath {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return ps.currentPathLocked(p)
}

func (ps *pathRouter) currentPathLocked(p *peer) networkPath {
	if relay := ps.relays[p]; relay != nil || p == nil {
		return networkPath{relay: relay}
	}
	return networkPath{addr: ps.m.table.active(p.id)}
}

// destinationAddress returns the real or virtual address to which packets for the node should be written, or the zero value.
func (ps *pathRouter) destinationAddress(id string) netip.AddrPort {
	p := ps.m.table.lookup(id)
	now := ps.currentPath(p)
	if now.relay != nil {
		return p.short.virtualAddr()
	}
	return now.addr
}

// shouldReroutePacket reports whether a packet must follow a node's current path instead of going to the address to. The node is nil if it is no longer
// known. A handshake packet for a real address is never diverted, because any node may be there now.
func (ps *pathRouter) shouldReroutePacket(packet []byte, to netip.AddrPort) (*peer, bool) {
	if isVirtualNodeAddr(to) {
		return ps.m.table.lookupShort(nodeOfVirtualAddr(to)), true
	}
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	p := ps.diverted[to]
	return p, p != nil && isPastHandshake(packet)
}

// stopReroutingAddress stops diverting packets for an address at which a handshake has just succeeded.
func (ps *pathRouter) stopReroutingAddress(a netip.AddrPort) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.diverted, a)
}

// sendPacket sends a QUIC or gossip packet on p's current path. Like UDP, it does not report lost packets.
func (ps *pathRouter) sendPacket(p *peer, packet []byte) {
	if now := ps.currentPath(p); now.relay != nil {
		ps.sendInEnvelope(p, now, packet)
	} else {
		ps.writeDatagram(packet, now.addr)
	}
}

// sendInEnvelope wraps payload in an authenticated envelope, and sends it to p on the given path.
func (ps *pathRouter) sendInEnvelope(p *peer, on networkPath, payload []byte) {
	if on.relay != nil {
		ps.writeEnvelope(envelope{hopToRelay, ps.self, p.short, payload}, on.relay, ps.m.table.active(on.relay.id))
	} else {
		ps.writeEnvelope(envelope{hop: hopDirect, sender: ps.self, payload: payload}, p, on.addr)
	}
}

func (ps *pathRouter) writeEnvelope(e envelope, receiver *peer, at netip.AddrPort) {
	if keys := ps.keys.Load(); keys != nil {
		ps.writeDatagram(e.encodeWithMAC((*keys)[0], receiver.short), at)
	}
}

func (ps *pathRouter) writeDatagram(b []byte, to netip.AddrPort) {
	if to.IsValid() {
		_, _ = ps.m.udp.WriteTo(b, net.UDPAddrFromAddrPort(to))
	}
}

// receiveEnvelope handles an envelope read from the socket. If it contains a packet for this node, the packet is moved to the start of b, and its
// length and origin are returned. It never blocks.
func (ps *pathRouter) receiveEnvelope(b []byte, from net.Addr) (int, net.Addr) {
	if envelopeHop(b[0]) > hopFromRelay {
		ps.m.passages.enqueueFromUser(b)
		return 0, from
	}
	keys := ps.keys.Load()
	if keys == nil {
		return 0, from
	}
	e, ok := parseAndVerifyEnvelope(b, *keys, ps.self)
	if !ok {
		return 0, from
	}
	sender, far := ps.m.table.lookupShort(e.sender), ps.m.table.lookupShort(e.remoteEnd)
	if sender == nil || far == nil && e.hop != hopDirect {
		return 0, from
	}
	if _, isPing := parsePing(e.payload); e.hop == hopFromRelay && !isPing {
		return copy(b, e.payload), net.UDPAddrFromAddrPort(e.remoteEnd.virtualAddr())
	}
	select {
	case ps.inbox <- receivedEnvelope{e.hop, sender, far, addrPortOf(from), slices.Clone(e.payload)}:
	default:
	}
	return 0, from
}

// processInbox handles the queued pings and relays the queued packets, until ctx ends.
func (ps *pathRouter) processInbox(ctx context.Context) {
	for {
		select {
		case a := <-ps.inbox:
			switch a.hop {
			case hopDirect:
				ps.handlePing(a.sender, networkPath{addr: a.from}, a.payload)
			case hopFromRelay:
				ps.handlePing(a.far, networkPath{relay: a.sender}, a.payload)
			case hopToRelay:
				ps.relayPacket(a)
			}
		case <-ctx.Done():
			return
		}
	}
}

// relayPacket forwards an envelope for another node. It always sends directly, never via a second relay, so no packet can loop.
func (ps *pathRouter) relayPacket(a receivedEnvelope) {
	if msg, ok := parsePing(a.payload); ok {
		if a.from != ps.m.table.active(a.sender.id) { // the sender's NAT may have changed its port, so test the new address
			ps.pingCompetingPaths(a.sender, networkPath{addr: a.from}, kindPing)
		}
		msg.Seen = toWireAddr(a.from)
		copy(a.payload, msg.encode())
	}
	ps.writeEnvelope(envelope{hopFromRelay, ps.self, a.sender.short, a.payload}, a.far, ps.m.table.active(a.far.id))
}
