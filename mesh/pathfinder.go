package mesh

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

const (
	pathCheckInterval = 250 * time.Millisecond // how often links and relayed paths are checked
	maxPingsPerCheck  = 256                    // pings beyond this limit in one check interval are not sent

	minPongTimeout         = 100 * time.Millisecond // time to wait for a ping's answer; doubles with each round of a path search
	maxPongTimeout         = time.Second
	pathSearchRounds       = 4
	relaysTriedPerRound    = 3
	deadNodeSearchInterval = 8 * time.Second // pause between searches for a node that gossip considers dead

	relayRefreshInterval   = 2 * time.Second // how often a path through a relay node is pinged
	maxPongAge             = 5 * time.Second // counted from when the ping was sent; a later pong may be a replay attack
	pongsToTrustDirectPath = 3               // consecutive pongs after which a direct path replaces a relay
)

// pathProbeState has the results of pinging the network paths to one node. Times come from table.now.
type pathProbeState struct {
	confirmed int64          // send time of the newest ping that was answered on the current path
	rtt       time.Duration  // round trip of the newest answered ping
	pinged    int64          // when the last round of pings was sent
	lastRelay *peer          // the last relay node is remembered even while no path works
	seen      netip.AddrPort // the node's address as a relay saw it, which is its public address behind NAT
	search    *pathSearch    // the running search for a working path to the node, if any
}

type pathSearch struct {
	done  chan struct{}
	found bool // whether a working path was found; valid once done is closed
}

func (ps *pathRouter) startPathSearch(p *peer) *pathSearch {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.finding.search == nil {
		s := &pathSearch{done: make(chan struct{})}
		p.finding.search = s
		ps.m.spawn(func(ctx context.Context) { ps.runPathSearch(ctx, p, s) })
	}
	return p.finding.search
}

// awaitWorkingPath searches until a path to the node works, and returns the address to dial. After a failed search, giveUp may end it.
func (ps *pathRouter) awaitWorkingPath(ctx context.Context, id string, giveUp func() bool) (netip.AddrPort, bool) {
	p := ps.m.table.lookup(id)
	for p != nil && ctx.Err() == nil {
		s := ps.startPathSearch(p)
		if ps.currentPath(p).relay != nil { // dial the node's virtual address, so that the handshake continues on the new path if the search replaces the relay
			return p.short.virtualAddr(), true
		}
		select {
		case <-s.done:
			if s.found || giveUp() {
				return ps.destinationAddress(id), s.found
			}
		case <-ctx.Done():
		}
	}
	return netip.AddrPort{}, false
}

func (f *pathProbeState) endSearch(found bool) {
	if s := f.search; s != nil {
		f.search, s.found = nil, found
		close(s.done)
	}
}

func (ps *pathRouter) probeStateOf(p *peer) pathProbeState {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return p.finding
}

// shouldPing reports whether to send the given round of a path search. A node that gossip does not see is most likely dead, so it gets only one
// round, and rarely, unless it may just have lost its relay.
func (f pathProbeState) shouldPing(round int, alive bool, now int64) bool {
	rested := f.pinged <= f.confirmed || time.Duration(now-f.pinged) >= deadNodeSearchInterval
	return alive || round == 1 && (rested || f.lastRelay != nil)
}

func pongTimeout(rtt time.Duration) time.Duration {
	return min(max(rtt*5/4, minPongTimeout), maxPongTimeout)
}

// runPathSearch pings p in rounds until handlePong ends the search. The first round tries no new relay, because usually only a packet was lost.
func (ps *pathRouter) runPathSearch(ctx context.Context, p *peer, s *pathSearch) {
	var untried []*peer
	for round := range pathSearchRounds {
		f := ps.probeStateOf(p)
		alive := ps.m.gossip.alive(p.id)
		if f.shouldPing(round, alive, ps.m.table.now()) && (round == 1 || f.lastRelay != nil || !ps.relayLimiter.isRunningLow(ps.m.table.now())) {
			if round > 0 && len(untried) == 0 {
				untried = ps.possibleRelays(p)
			}
			n := ps.relayLimiter.takeAttempts(min(len(untried), relaysTriedPerRound), alive || f.lastRelay != nil, ps.m.table.now())
			ps.pingAllPaths(p, untried[:n])
			untried = untried[n:]
		}
		select {
		case <-time.After(max(pongTimeout(f.rtt), minPongTimeout<<round)):
		case <-s.done:
			return
		case <-ctx.Done():
			return
		}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.finding.search == s { // fall back to direct addresses, which also work with releases that do not answer pings
		delete(ps.relays, p)
		ps.removeDiversionsLocked(p)
		p.finding.endSearch(false)
	}
}

// possibleRelays lists the members that may reach p, best first: its last relay, other nodes' relays, linked nodes, then all live nodes.
func (ps *pathRouter) possibleRelays(p *peer) []*peer {
	const alive, linked, busy, relaying, last = 1, 2, 3, 4, 5
	rank := map[*peer]int{}
	for _, id := range ps.m.table.ids() {
		if ps.m.gossip.alive(id) {
			rank[ps.m.table.lookup(id)] = alive
		}
	}
	for _, l := range ps.connectionsToMembers() {
		if rank[l.peer] = max(rank[l.peer], linked); l.streams.Load() > 0 {
			rank[l.peer] = busy
		}
	}
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	for _, relay := range ps.relays {
		rank[relay] = relaying
	}
	rank[p.finding.lastRelay] = last
	list := slices.DeleteFunc(slices.Collect(maps.Keys(rank)), func(r *peer) bool { return r == nil || r == p || ps.relays[r] != nil })
	rand.Shuffle(len(list), func(a, b int) { list[a], list[b] = list[b], list[a] })
	slices.SortStableFunc(list, func(a, b *peer) int { return cmp.Compare(rank[b], rank[a]) })
	return list
}

func (ps *pathRouter) connectionsToMembers() []*link {
	return ps.m.links.list(func(l *link) bool { return l.class != person })
}

// pingAllPaths pings p on its current path, at each of its addresses, and through the relays.
func (ps *pathRouter) pingAllPaths(p *peer, relays []*peer) {
	now := ps.m.table.now()
	ps.mu.Lock()
	p.finding.pinged = now
	all := []networkPath{ps.currentPathLocked(p), {addr: p.finding.seen}}
	ps.mu.Unlock()
	for _, text := range ps.m.table.candidates(p.id) {
		if a, err := netip.ParseAddrPort(text); err == nil {
			all = append(all, networkPath{addr: plain(a)})
		}
	}
	for _, r := range relays {
		all = append(all, networkPath{relay: r})
	}
	for i, on := range all {
		if !slices.Contains(all[:i], on) {
			ps.ping(p, on, ping{Kind: kindPingWithInvite, Sent: now})
		}
	}
}

func (ps *pathRouter) ping(p *peer, on networkPath, msg ping) {
	if on != (networkPath{}) && ps.pings.Add(1) <= maxPingsPerCheck {
		msg.Boot, msg.To = ps.m.boot, toWireAddr(on.addr)
		ps.sendInEnvelope(p, on, msg.encode())
	}
}

// pingCompetingPaths pings another path and the current one, so that the faster wins. A direct current path gets the ping kind given by direct.
func (ps *pathRouter) pingCompetingPaths(p *peer, other networkPath, direct pingKind) {
	current, now := ps.currentPath(p), ps.m.table.now()
	if current == other {
		return
	}
	if current.relay != nil {
		direct = kindPing
	}
	ps.ping(p, current, ping{Kind: direct, Sent: now})
	ps.ping(p, other, ping{Kind: kindPing, Sent: now})
}

// handlePing handles a ping or pong that arrived from p on the given path.
func (ps *pathRouter) handlePing(p *peer, on networkPath, payload []byte) {
	msg, ok := parsePing(payload)
	switch {
	case !ok:
		return
	case msg.Kind == kindPong:
		ps.handlePong(p, on, msg)
		return
	case msg.Kind == kindPingWithInvite && on.relay != nil:
		ps.pingCompetingPaths(p, on, kindPingWithInvite) // the direct ping opens this node's NAT for p, and tells p which public port to use
	case msg.Kind == kindPingWithInvite:
		ps.pingCompetingPaths(p, on, kindPing)
	}
	msg.Kind = kindPong
	pong := msg.encode()
	if len(payload) >= len(pong)+timestampSize { // append the clock only if the ping left room, so that a pong is never larger than its ping
		pong = appendTimestamp(pong, time.Now())
	}
	ps.sendInEnvelope(p, on, pong)
}

// handlePong switches to the path that answers a round of pings first. A direct path replaces a relay however slow it is, but only after several
// consecutive answers, so that a path that loses most packets stays unused.
func (ps *pathRouter) handlePong(p *peer, on networkPath, pong ping) {
	now := ps.m.table.now()
	rtt := time.Duration(now - pong.Sent)
	if pong.Boot != ps.m.boot || rtt < 0 || rtt > maxPongAge {
		return
	}
	if on.relay == nil {
		on.addr = pong.To.addrPort() // unlike the packet's source address, the address inside the pong is authenticated
	}
	if on == (networkPath{}) {
		return
	}
	ps.m.hear(p, now)
	ps.mu.Lock()
	current, f := ps.currentPathLocked(p), &p.finding
	healing := current.relay != nil && on.relay == nil
	unproven := healing && pong.Streak+1 < pongsToTrustDirectPath
	if !unproven && (healing || pong.Sent > f.confirmed) {
		f.confirmed, f.rtt, f.lastRelay, f.seen = max(f.confirmed, pong.Sent), rtt, on.relay, pong.Seen.addrPort()
		ps.switchPathLocked(p, current, on)
		f.endSearch(true)
	}
	ps.mu.Unlock()
	if unproven {
		ps.ping(p, on, ping{Kind: kindPing, Sent: now, Streak: pong.Streak + 1})
	}
}

// switchPathLocked routes all packets for p over the path on, including those of its open links.
func (ps *pathRouter) switchPathLocked(p *peer, old, on networkPath) {
	switch {
	case on == old:
	case on.relay != nil:
		ps.relays[p] = on.relay
		ps.m.log.Debug("packets for a node are now relayed by another node", "node", p.id, "via", on.relay.id)
	default:
		delete(ps.relays, p)
		ps.m.table.proven(p.id, on.addr)
		ps.m.log.Debug("packets for a node now go directly to this address", "node", p.id, "address", on.addr)
	}
	ps.removeDiversionsLocked(p)
	links := ps.connectionsToMembers()
	for _, l := range links {
		if l.peer != p {
			continue
		}
		a := l.remoteAddr()
		taken := func(o *link) bool { return o.peer != p && o.remoteAddr() == a }
		if a != on.addr && !isVirtualNodeAddr(a) && !slices.ContainsFunc(links, taken) {
			ps.diverted[a] = p
		}
	}
}

func (ps *pathRouter) removeDiversionsLocked(p *peer) {
	maps.DeleteFunc(ps.diverted, func(_ netip.AddrPort, o *peer) bool { return o == p })
}

// remoteAddr returns the address to which QUIC currently sends the link's packets. On the accepting side, it changes when the peer's address does.
func (l *link) remoteAddr() netip.AddrPort { return addrPortOf(l.qc.RemoteAddr()) }

func (ps *pathRouter) monitorPaths(ctx context.Context) {
	t := time.NewTicker(pathCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		ps.pings.Store(0)
		now := ps.m.table.now()
		for _, l := range ps.connectionsToMembers() {
			s := l.qc.ConnectionStats()
			l.silent.Store(l.traffic.isUnanswered(s.PacketsSent, s.PacketsReceived))
			if l.silent.Load() {
				ps.startPathSearch(l.peer)
			} else {
				l.refreshStaleRTT(s)
			}
		}
		if p := ps.mostOverdueRelayedPeer(now); p != nil {
			ps.startPathSearch(p)
		}
	}
}

// packetCounts has a link's packet counters at the last check that found a new packet from the peer.
type packetCounts struct{ sent, received uint64 }

// isUnanswered reports whether the link keeps sending without receiving anything. Two packets prove nothing, as they may be an acknowledgement and a
// keep-alive in flight. QUIC soon retransmits any packet that needs an answer.
func (t *packetCounts) isUnanswered(sent, received uint64) bool {
	if received != t.received {
		*t = packetCounts{sent, received}
	}
	return sent-t.sent > 2
}

// mostOverdueRelayedPeer returns the relayed node whose refresh pings are most overdue, or nil. The pings keep NAT mappings alive, and may find a
// direct path. With one node per check, the cost does not grow with the cluster.
func (ps *pathRouter) mostOverdueRelayedPeer(now int64) (stalest *peer) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	oldest := now - int64(relayRefreshInterval)
	for p := range ps.relays {
		if f := p.finding; f.search == nil && f.pinged < oldest {
			stalest, oldest = p, f.pinged
		}
	}
	return stalest
}
