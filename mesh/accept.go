package mesh

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const firstByteTimeout = 5 * time.Second // a stream that has not named its protocol by then is reset

// acceptLoop takes connections until the mesh ends.
func (m *Mesh) acceptLoop(ctx context.Context) {
	for {
		qc, err := m.ln.Accept(ctx)
		if err != nil {
			return
		}
		m.spawn(func(ctx context.Context) { m.serveConn(ctx, qc) })
	}
}

func (m *Mesh) serveConn(ctx context.Context, qc *quic.Conn) {
	alpn := qc.ConnectionState().TLS.NegotiatedProtocol
	if alpn == alpnPerson {
		m.servePerson(ctx, qc)
		return
	}
	if alpn == alpnPassage {
		m.serveUserTunnel(ctx, qc)
		return
	}
	if alpn == alpnSelf {
		m.serveSelf(ctx, qc)
		return
	}
	c, ok := classOf(alpn)
	if !ok {
		m.serveJoin(ctx, qc)
		return
	}
	l, err := newLink(m, qc, c, false)
	if err == nil {
		err = l.greet(ctx)
	}
	if err == nil {
		err = m.adopt(l)
	}
	if err != nil {
		m.log.Debug("refused an incoming connection", "from", qc.RemoteAddr(), "error", err)
		_ = qc.CloseWithError(connBadHello, "")
	}
}

// adopt puts a link to use after the hellos: streams are opened on it and accepted from it until it ends.
func (m *Mesh) adopt(l *link) error {
	obsolete, err := m.links.add(l)
	if err != nil {
		return err
	}
	if !m.spawn(func(ctx context.Context) { m.serveLink(ctx, l) }) {
		m.links.remove(l)
		return context.Canceled
	}
	for _, o := range obsolete {
		m.log.Debug("closing a connection to a node, because a new connection replaces it", "node", o.id, "address", o.remote)
		o.close(connStale, "replaced")
	}
	if !isVirtualNodeAddr(l.remote) {
		m.table.proven(l.id, l.remote)
	}
	if !m.gossip.alive(l.id) {
		m.rejoin.wake()
	}
	return nil
}

// serveLink accepts the peer's streams.
func (m *Mesh) serveLink(ctx context.Context, l *link) {
	for {
		s, err := l.qc.AcceptStream(ctx)
		if err != nil {
			break
		}
		c := l.use(s)
		if !m.spawn(func(ctx context.Context) { m.serveStream(ctx, c) }) {
			break
		}
	}
	m.links.remove(l)
	if err := context.Cause(l.qc.Context()); errors.As(err, new(*quic.IdleTimeoutError)) {
		m.table.unproven(l.id, l.remote)
	}
}

// serveStream reads the protocol byte and passes the stream to that protocol's listener.
func (m *Mesh) serveStream(ctx context.Context, c *Conn) {
	var first [1]byte
	_ = c.SetReadDeadline(time.Now().Add(firstByteTimeout))
	if _, err := io.ReadFull(c, first[:]); err != nil {
		c.abort(streamClosed)
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	p := Proto(first[0])
	if p == protoProbe {
		serveProbe(c)
		return
	}
	if p.class() != c.link.class || p < protoProbe || p > ProtoSession {
		c.abort(streamBadProto)
		return
	}
	c.paced = p.isThrottled()
	if p == ProtoSession {
		p = ProtoRPC
	}
	m.listeners.deliver(ctx, p, c)
}

// newcomers limits the handshakes per second from unverified addresses. Above the limit, quic-go validates the source
// address first, which costs one round trip.
type newcomers struct {
	second atomic.Int64
	count  atomic.Int64
}

const freeHandshakes = 64 // per second

func (n *newcomers) suspicious(now time.Time) bool {
	if s := now.Unix(); n.second.Swap(s) != s {
		n.count.Store(0)
	}
	return n.count.Add(1) > freeHandshakes
}
