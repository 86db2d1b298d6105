package mesh

import (
	"context"
	"crypto/ed25519"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quic-go/quic-go"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// This file is the worker's end of a passage, and passage.go the person's.

const (
	maxPassages  = 256 // that a node carries at once; maxVisits of them for one person
	maxExits     = 16
	maxCarried   = 1420 // bytes of a packet: earlier releases exceed packetSize, and quic-go reads 1452 with the envelope
	passageQueue = 128  // packets on their way to a manager; more are dropped
)

// exit is a manager to which a passage leads.
type exit struct {
	id    string
	short shortID
	addr  netip.AddrPort
}

// passage carries one person's packets for as long as qc lives.
type passage struct {
	pass
	qc     *quic.Conn
	person ed25519.PublicKey
	exits  atomic.Pointer[[]exit]
	queue  chan envelope
}

func (p *passage) findExit(match func(exit) bool) (exit, bool) {
	exits := *p.exits.Load()
	if i := slices.IndexFunc(exits, match); i >= 0 {
		return exits[i], true
	}
	return exit{}, false
}

// passages is the set of open passages.
type passages struct {
	mu   sync.RWMutex // guards open
	open map[shortID]*passage
}

// add reports whether there is room for p.
func (ps *passages) add(p *passage) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	own := 0
	for _, o := range ps.open {
		if o.person.Equal(p.person) {
			own++
		}
	}
	if own >= maxVisits || len(ps.open) >= maxPassages || ps.open[p.name] != nil {
		return false
	}
	if ps.open == nil {
		ps.open = map[shortID]*passage{}
	}
	ps.open[p.name] = p
	return true
}

func (ps *passages) remove(p *passage) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.open, p.name)
}

func (ps *passages) list() (all []*passage) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	for _, p := range ps.open {
		all = append(all, p)
	}
	return all
}

// take queues a person's envelope if it is authentic. It never blocks.
func (ps *passages) take(b []byte) {
	ps.mu.RLock()
	p := ps.open[shortID(b[1:])]
	ps.mu.RUnlock()
	if p == nil {
		return
	}
	if e, ok := p.unwrap(b, hopFromPerson); ok {
		e.payload = slices.Clone(e.payload)
		select {
		case p.queue <- e:
		default:
		}
	}
}

// servePassage carries a person's packets until the connection or the mesh ends.
func (m *Mesh) servePassage(ctx context.Context, qc *quic.Conn) {
	p, err := m.newPassage(qc)
	if err != nil {
		_ = qc.CloseWithError(connUnauthorized, "")
		return
	}
	if !m.passages.add(p) {
		_ = qc.CloseWithError(connBusy, "too many connections")
		return
	}
	defer m.passages.remove(p)
	if err := m.carry(ctx, p); err != nil {
		m.log.Debug("cannot forward a user's connection to a manager", "from", qc.RemoteAddr(), "error", err)
	}
	_ = qc.CloseWithError(connBye, "")
}

func (m *Mesh) newPassage(qc *quic.Conn) (_ *passage, err error) {
	p := &passage{qc: qc}
	if p.person, err = peerKey(qc.ConnectionState().TLS.PeerCertificates); err != nil {
		return nil, err
	}
	managers, err := m.cfg.Carry(p.person)
	if err != nil {
		return nil, err
	}
	exits := m.exitsTo(managers)
	p.exits.Store(&exits)
	p.queue = make(chan envelope, passageQueue)
	p.pass, err = passOf(qc)
	return p, err
}

// exitsTo puts the managers first that are likely to answer.
func (m *Mesh) exitsTo(managers []string) []exit {
	var likely, others []exit
	for _, id := range managers {
		switch e := (exit{id, shorten(id), m.table.active(id)}); {
		case !e.addr.IsValid():
		case m.gossip.alive(id) && m.Via(id) == "":
			likely = append(likely, e)
		default:
			others = append(others, e)
		}
	}
	all := slices.Concat(likely, others)
	return all[:min(len(all), maxExits)]
}

// carry gives the passage a socket of its own, so that a manager of any release sees an ordinary person.
func (m *Mesh) carry(ctx context.Context, p *passage) error {
	udp, err := net.ListenUDP("udp", nil)
	if err != nil {
		return err
	}
	defer udp.Close()
	m.spawn(func(context.Context) { m.carryBack(p, udp) })
	if err := p.announceExits(); err != nil {
		return err
	}
	for {
		select {
		case e := <-p.queue:
			if to, ok := p.findExit(func(x exit) bool { return x.short == e.far }); ok {
				_, _ = udp.WriteToUDPAddrPort(e.payload, to.addr) // like the network, it reports no loss
			}
		case <-p.qc.Context().Done():
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *passage) announceExits() error {
	s, err := p.qc.OpenUniStream()
	if err != nil {
		return err
	}
	var names []byte
	for _, e := range *p.exits.Load() {
		names = append(names, e.short[:]...)
	}
	if _, err := s.Write(names); err != nil {
		return err
	}
	return s.Close()
}

// carryBack sends the managers' packets to the address that QUIC has validated for the person, until udp is closed.
func (m *Mesh) carryBack(p *passage, udp *net.UDPConn) {
	for b := make([]byte, maxCarried); ; {
		n, from, err := udp.ReadFromUDPAddrPort(b)
		if err != nil {
			return
		}
		if e, ok := p.findExit(func(x exit) bool { return x.addr == plain(from) }); ok {
			m.writeBeside(p.qc, p.wrap(hopToPerson, e.short, b[:n]))
		}
	}
}

// writeBeside sends b between the two addresses of qc. The peer's firewall would drop it from another address of this machine.
func (m *Mesh) writeBeside(qc *quic.Conn, b []byte) {
	udp, ok := m.udp.(*net.UDPConn)
	if !ok {
		_, _ = m.udp.WriteTo(b, qc.RemoteAddr())
		return
	}
	var source []byte
	switch ip := addrPortOf(qc.LocalAddr()).Addr(); {
	case ip.IsUnspecified():
	case ip.Is4():
		source = (&ipv4.ControlMessage{Src: ip.AsSlice()}).Marshal()
	default:
		source = (&ipv6.ControlMessage{Src: ip.AsSlice()}).Marshal()
	}
	_, _, _ = udp.WriteMsgUDPAddrPort(b, source, addrPortOf(qc.RemoteAddr()))
}

// recheckPassages closes the passages of revoked people, and the exits to former managers.
func (m *Mesh) recheckPassages() {
	for _, p := range m.passages.list() {
		managers, err := m.cfg.Carry(p.person)
		if err != nil {
			_ = p.qc.CloseWithError(connUnauthorized, "no longer trusted")
			continue
		}
		exits := slices.DeleteFunc(slices.Clone(*p.exits.Load()), func(e exit) bool { return !slices.Contains(managers, e.id) })
		p.exits.Store(&exits)
	}
}
