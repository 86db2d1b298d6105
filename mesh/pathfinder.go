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
	lookEvery    = 250 * time.Millisecond // at the links and the relayed paths
	pingsPerLook = 256                    // more are not sent

	leastPatience = 100 * time.Millisecond // for a pong; doubles with each round of a search
	mostPatience  = time.Second
	searchRounds  = 4
	relaysAtOnce  = 3
	failedRest    = 8 * time.Second // between rounds for a node that gossip does not see

	refreshEvery = 2 * time.Second // of a relayed path
	pongLife     = 5 * time.Second // after its ping; a later pong may be a replay
	healedStreak = 3               // pongs in a row with which a direct path wins over a relay
)

// finding is what the pings to one node have shown. Times are those of table.now.
type finding struct {
	confirmed int64          // when the newest ping was sent that the current path has answered
	rtt       time.Duration  // of that ping
	pinged    int64          // when the last round was sent
	lastRelay *peer          // kept while no path works
	seen      netip.AddrPort // the node's address as a relay saw it: the outside of its NAT
	search    *search        // under way
}

// search looks for a path that works.
type search struct {
	done  chan struct{}
	found bool // valid after done
}

// doubt starts a search for a path to p, or returns the one under way.
func (ps *paths) doubt(p *peer) *search {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.finding.search == nil {
		s := &search{done: make(chan struct{})}
		p.finding.search = s
		ps.m.spawn(func(ctx context.Context) { ps.search(ctx, p, s) })
	}
	return p.finding.search
}

// await searches until a path to the node works, and returns the address to dial. After each search in vain it asks giveUp.
func (ps *paths) await(ctx context.Context, id string, giveUp func() bool) (netip.AddrPort, bool) {
	p := ps.m.table.lookup(id)
	for p != nil && ctx.Err() == nil {
		s := ps.doubt(p)
		if ps.current(p).relay != nil { // if the search replaces the relay, the handshake follows
			return p.short.virtual(), true
		}
		select {
		case <-s.done:
			if s.found || giveUp() {
				return ps.address(id), s.found
			}
		case <-ctx.Done():
		}
	}
	return netip.AddrPort{}, false
}

func (f *finding) endSearch(found bool) {
	if s := f.search; s != nil {
		f.search, s.found = nil, found
		close(s.done)
	}
}

func (ps *paths) findingOf(p *peer) finding {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return p.finding
}

// worthPinging reports whether a round of a search is sent. A node that gossip does not see is most likely dead. It
// gets one round, and seldom, unless it may only have lost its relay.
func (f finding) worthPinging(round int, alive bool, now int64) bool {
	rested := f.pinged <= f.confirmed || time.Duration(now-f.pinged) >= failedRest
	return alive || round == 1 && (rested || f.lastRelay != nil)
}

// patience returns how long to wait for an answer on a path with that round trip.
func patience(rtt time.Duration) time.Duration { return min(max(rtt*5/4, leastPatience), mostPatience) }

// search pings in rounds until takePong ends it. The first round asks no new relay: mostly a packet was only lost.
func (ps *paths) search(ctx context.Context, p *peer, s *search) {
	var untried []*peer
	for round := range searchRounds {
		f := ps.findingOf(p)
		alive := ps.m.gossip.alive(p.id)
		if f.worthPinging(round, alive, ps.m.table.now()) && (round == 1 || f.lastRelay != nil || !ps.spent.scarce(ps.m.table.now())) {
			if round > 0 && len(untried) == 0 {
				untried = ps.possibleRelays(p)
			}
			n := ps.spent.take(min(len(untried), relaysAtOnce), alive || f.lastRelay != nil, ps.m.table.now())
			ps.pingRound(p, untried[:n])
			untried = untried[n:]
		}
		select {
		case <-time.After(max(patience(f.rtt), leastPatience<<round)):
		case <-s.done:
			return
		case <-ctx.Done():
			return
		}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.finding.search == s { // back to plain addresses, which a release without pings understands too
		delete(ps.relays, p)
		ps.undivertLocked(p)
		p.finding.endSearch(false)
	}
}

// possibleRelays lists the members that may reach p: first its last relay, then those that relay for others, then
// those with links to this node, then all that are alive.
func (ps *paths) possibleRelays(p *peer) []*peer {
	const alive, linked, busy, relaying, last = 1, 2, 3, 4, 5
	rank := map[*peer]int{}
	for _, id := range ps.m.table.ids() {
		if ps.m.gossip.alive(id) {
			rank[ps.m.table.lookup(id)] = alive
		}
	}
	for _, l := range ps.memberLinks() {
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

func (ps *paths) memberLinks() []*link {
	return ps.m.links.list(func(l *link) bool { return l.class != person })
}

// pingRound pings p on its current path, at each of its addresses, and through the relays.
func (ps *paths) pingRound(p *peer, relays []*peer) {
	now := ps.m.table.now()
	ps.mu.Lock()
	p.finding.pinged = now
	all := []path{ps.currentLocked(p), {addr: p.finding.seen}}
	ps.mu.Unlock()
	for _, text := range ps.m.table.candidates(p.id) {
		if a, err := netip.ParseAddrPort(text); err == nil {
			all = append(all, path{addr: plain(a)})
		}
	}
	for _, r := range relays {
		all = append(all, path{relay: r})
	}
	for i, on := range all {
		if !slices.Contains(all[:i], on) {
			ps.ping(p, on, ping{Kind: kindInvite, Sent: now})
		}
	}
}

func (ps *paths) ping(p *peer, on path, msg ping) {
	if on != (path{}) && ps.pings.Add(1) <= pingsPerLook {
		msg.Boot, msg.To = ps.m.boot, toWire(on.addr)
		ps.sendSealed(p, on, msg.encode())
	}
}

// compare lets another path race the current one. If the current one is direct, it gets a ping of that kind.
func (ps *paths) compare(p *peer, other path, direct pingKind) {
	current, now := ps.current(p), ps.m.table.now()
	if current == other {
		return
	}
	if current.relay != nil {
		direct = kindPing
	}
	ps.ping(p, current, ping{Kind: direct, Sent: now})
	ps.ping(p, other, ping{Kind: kindPing, Sent: now})
}

// takePing handles a ping or a pong that came from p on that path.
func (ps *paths) takePing(p *peer, on path, payload []byte) {
	msg, ok := parsePing(payload)
	switch {
	case !ok:
		return
	case msg.Kind == kindPong:
		ps.takePong(p, on, msg)
		return
	case msg.Kind == kindInvite && on.relay != nil:
		ps.compare(p, on, kindInvite) // opens this node's NAT for p, and shows p the port
	case msg.Kind == kindInvite:
		ps.compare(p, on, kindPing)
	}
	msg.Kind = kindPong
	pong := msg.encode()
	if len(payload) >= len(pong)+clockSize { // never larger than the ping
		pong = appendClock(pong, time.Now())
	}
	ps.sendSealed(p, on, pong)
}

// takePong makes the path that answers a round first the current one. A direct path replaces a relay however slow it
// is, but only after a streak of answers, so that a path that loses most packets stays unused.
func (ps *paths) takePong(p *peer, on path, pong ping) {
	now := ps.m.table.now()
	rtt := time.Duration(now - pong.Sent)
	if pong.Boot != ps.m.boot || rtt < 0 || rtt > pongLife {
		return
	}
	if on.relay == nil {
		on.addr = pong.To.addrPort() // unlike the source address, this is authentic
	}
	if on == (path{}) {
		return
	}
	ps.m.hear(p, now)
	ps.mu.Lock()
	current, f := ps.currentLocked(p), &p.finding
	healing := current.relay != nil && on.relay == nil
	unproven := healing && pong.Streak+1 < healedStreak
	if !unproven && (healing || pong.Sent > f.confirmed) {
		f.confirmed, f.rtt, f.lastRelay, f.seen = max(f.confirmed, pong.Sent), rtt, on.relay, pong.Seen.addrPort()
		ps.useLocked(p, current, on)
		f.endSearch(true)
	}
	ps.mu.Unlock()
	if unproven {
		ps.ping(p, on, ping{Kind: kindPing, Sent: now, Streak: pong.Streak + 1})
	}
}

// useLocked sends all packets for p on that path, also those of its open links.
func (ps *paths) useLocked(p *peer, old, on path) {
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
	ps.undivertLocked(p)
	links := ps.memberLinks()
	for _, l := range links {
		if l.peer != p {
			continue
		}
		a := l.writesTo()
		taken := func(o *link) bool { return o.peer != p && o.writesTo() == a }
		if a != on.addr && !isVirtual(a) && !slices.ContainsFunc(links, taken) {
			ps.diverted[a] = p
		}
	}
}

func (ps *paths) undivertLocked(p *peer) {
	maps.DeleteFunc(ps.diverted, func(_ netip.AddrPort, o *peer) bool { return o == p })
}

// writesTo returns where QUIC addresses the link's packets now. The side that accepted a link follows the other.
func (l *link) writesTo() netip.AddrPort { return addrPortOf(l.qc.RemoteAddr()) }

// watch doubts the paths of silent links, and refreshes relayed paths, until ctx ends.
func (ps *paths) watch(ctx context.Context) {
	t := time.NewTicker(lookEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		ps.pings.Store(0)
		now := ps.m.table.now()
		for _, l := range ps.memberLinks() {
			s := l.qc.ConnectionStats()
			l.silent.Store(l.traffic.unanswered(s.PacketsSent, s.PacketsReceived))
			if l.silent.Load() {
				ps.doubt(l.peer)
			} else {
				l.remeasure(s)
			}
		}
		if p := ps.stalest(now); p != nil {
			ps.doubt(p)
		}
	}
}

// traffic holds a link's packet counts at the last look that found a new packet from the peer.
type traffic struct{ sent, received uint64 }

// unanswered reports whether the link sends and gets nothing back. Two packets prove nothing: they may be an
// acknowledgement and a keep-alive that is on its way. QUIC soon repeats what needs an answer.
func (t *traffic) unanswered(sent, received uint64) bool {
	if received != t.received {
		*t = traffic{sent, received}
	}
	return sent-t.sent > 2
}

// stalest returns the relayed node that is longest due for a round of pings, or nil. The round keeps the NAT mappings
// on the path alive, and finds a direct path. With one node per look, the cost does not grow with the cluster.
func (ps *paths) stalest(now int64) (stalest *peer) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	oldest := now - int64(refreshEvery)
	for p := range ps.relays {
		if f := p.finding; f.search == nil && f.pinged < oldest {
			stalest, oldest = p, f.pinged
		}
	}
	return stalest
}
