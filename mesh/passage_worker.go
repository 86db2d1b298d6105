package mesh

import (
	"context"
	"crypto/ed25519"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quic-go/quic-go"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// A passage is a tunnel through which a user reaches the managers via a worker. This file is the worker's end, and passage.go is the user's.

const (
	maxUserTunnels          = 256 // open tunnels per node; one user may have at most maxVisits of them
	maxManagersPerTunnel    = 16
	maxForwardedPacketBytes = 1420 // earlier releases exceed packetSize, and quic-go reads at most 1452 bytes including the envelope
	tunnelQueueLength       = 128  // packets that one tunnel queues for the managers; further packets are dropped
)

type tunnelTarget struct {
	id    string
	short shortNodeID
	addr  netip.AddrPort
}

// userTunnel is a worker's end of a tunnel. It forwards one user's packets to the managers for as long as qc is open.
type userTunnel struct {
	tunnelCredentials
	qc      *quic.Conn
	person  ed25519.PublicKey
	targets atomic.Pointer[[]tunnelTarget]
	queue   chan envelope
}

func (p *userTunnel) findTarget(match func(tunnelTarget) bool) (tunnelTarget, bool) {
	exits := *p.targets.Load()
	if i := slices.IndexFunc(exits, match); i >= 0 {
		return exits[i], true
	}
	return tunnelTarget{}, false
}

type userTunnelSet struct {
	mu   sync.RWMutex // guards open
	open map[shortNodeID]*userTunnel
}

// add registers p, and returns false if a limit on open tunnels is reached.
func (ps *userTunnelSet) add(p *userTunnel) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	own := 0
	for _, o := range ps.open {
		if o.person.Equal(p.person) {
			own++
		}
	}
	if own >= maxVisits || len(ps.open) >= maxUserTunnels || ps.open[p.name] != nil {
		return false
	}
	if ps.open == nil {
		ps.open = map[shortNodeID]*userTunnel{}
	}
	ps.open[p.name] = p
	return true
}

func (ps *userTunnelSet) remove(p *userTunnel) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.open, p.name)
}

func (ps *userTunnelSet) list() []*userTunnel {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return slices.Collect(maps.Values(ps.open))
}

// enqueueFromUser queues a user's envelope for forwarding if its MAC is valid. It never blocks.
func (ps *userTunnelSet) enqueueFromUser(b []byte) {
	ps.mu.RLock()
	p := ps.open[shortNodeID(b[1:])]
	ps.mu.RUnlock()
	if p == nil {
		return
	}
	if e, ok := p.unwrapPacket(b, hopFromPerson); ok {
		e.payload = slices.Clone(e.payload)
		select {
		case p.queue <- e:
		default:
		}
	}
}

// serveUserTunnel forwards a user's packets to the managers until the connection or the mesh is closed.
func (m *Mesh) serveUserTunnel(ctx context.Context, qc *quic.Conn) {
	p, err := m.newUserTunnel(qc)
	if err != nil {
		_ = qc.CloseWithError(connUnauthorized, "")
		return
	}
	if !m.passages.add(p) {
		_ = qc.CloseWithError(connBusy, "too many connections")
		return
	}
	defer m.passages.remove(p)
	if err := m.forwardToManagers(ctx, p); err != nil {
		m.log.Debug("cannot forward a user's connection to a manager", "from", qc.RemoteAddr(), "error", err)
	}
	_ = qc.CloseWithError(connBye, "")
}

func (m *Mesh) newUserTunnel(qc *quic.Conn) (_ *userTunnel, err error) {
	p := &userTunnel{qc: qc}
	if p.person, err = peerKey(qc.ConnectionState().TLS.PeerCertificates); err != nil {
		return nil, err
	}
	managers, err := m.cfg.Carry(p.person)
	if err != nil {
		return nil, err
	}
	exits := m.tunnelTargetManagers(managers)
	p.targets.Store(&exits)
	p.queue = make(chan envelope, tunnelQueueLength)
	p.tunnelCredentials, err = deriveTunnelCredentials(qc)
	return p, err
}

// tunnelTargetManagers returns the managers that have a known address, starting with those that are likely to answer.
func (m *Mesh) tunnelTargetManagers(managers []string) []tunnelTarget {
	var likely, others []tunnelTarget
	for _, id := range managers {
		switch e := (tunnelTarget{id, toShortNodeID(id), m.table.active(id)}); {
		case !e.addr.IsValid():
		case m.gossip.alive(id) && m.Via(id) == "":
			likely = append(likely, e)
		default:
			others = append(others, e)
		}
	}
	all := slices.Concat(likely, others)
	return all[:min(len(all), maxManagersPerTunnel)]
}

// forwardToManagers forwards the user's packets from a dedicated socket, so that a manager of any release sees an ordinary client.
func (m *Mesh) forwardToManagers(ctx context.Context, p *userTunnel) error {
	udp, err := net.ListenUDP("udp", nil)
	if err != nil {
		return err
	}
	defer udp.Close()
	m.spawn(func(context.Context) { m.forwardToUser(p, udp) })
	if err := p.sendManagerList(); err != nil {
		return err
	}
	for {
		select {
		case e := <-p.queue:
			if to, ok := p.findTarget(func(x tunnelTarget) bool { return x.short == e.remoteEnd }); ok {
				_, _ = udp.WriteToUDPAddrPort(e.payload, to.addr) // UDP is lossy anyway, so ignore errors
			}
		case <-p.qc.Context().Done():
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *userTunnel) sendManagerList() error {
	s, err := p.qc.OpenUniStream()
	if err != nil {
		return err
	}
	var names []byte
	for _, e := range *p.targets.Load() {
		names = append(names, e.short[:]...)
	}
	if _, err := s.Write(names); err != nil {
		return err
	}
	return s.Close()
}

// forwardToUser sends the managers' packets to the user's address, as validated by QUIC, until udp is closed.
func (m *Mesh) forwardToUser(p *userTunnel, udp *net.UDPConn) {
	for b := make([]byte, maxForwardedPacketBytes); ; {
		n, from, err := udp.ReadFromUDPAddrPort(b)
		if err != nil {
			return
		}
		if e, ok := p.findTarget(func(x tunnelTarget) bool { return x.addr == plain(from) }); ok {
			m.writeOnConnectionPath(p.qc, p.wrapPacket(hopToPerson, e.short, b[:n]))
		}
	}
}

// writeOnConnectionPath sends b from qc's local address to its remote address. The peer's firewall would drop a packet from any other source address.
func (m *Mesh) writeOnConnectionPath(qc *quic.Conn, b []byte) {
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

// recheckTunnelAccess closes the tunnels of users whose access was revoked, and stops forwarding to nodes that are no longer managers.
func (m *Mesh) recheckTunnelAccess() {
	for _, p := range m.passages.list() {
		managers, err := m.cfg.Carry(p.person)
		if err != nil {
			_ = p.qc.CloseWithError(connUnauthorized, "no longer trusted")
			continue
		}
		exits := slices.DeleteFunc(slices.Clone(*p.targets.Load()), func(e tunnelTarget) bool { return !slices.Contains(managers, e.id) })
		p.targets.Store(&exits)
	}
}
