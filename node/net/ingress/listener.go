package ingress

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/pires/go-proxyproto"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// The raw responses that a client gets when the connection limit is reached.
const (
	httpOverloadResponse = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 5\r\nContent-Length: 22\r\n\r\nToo many connections.\n"
	tlsOverloadAlert     = "\x15\x03\x03\x00\x02\x02\x50" // the TLS alert "internal error"; a handshake would cost too much
)

type limitedListener struct {
	net.Listener
	server  *Server
	refusal string
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		s, peer := l.server, normalizedAddrPort(c.RemoteAddr()).Addr()
		if s.connections.tryAcquire(quotaAccount{client: peer}) {
			from := s.newConnOrigin(routing.Connection{From: normalizedAddrPort(c.RemoteAddr()), To: normalizedAddrPort(c.LocalAddr())})
			return &clientConn{Conn: c, origin: from, quota: s.connections, proxySites: s.sites.Load()}, nil
		}
		s.counters.countRefusal(accesslog.TooManyConnections)
		_, _ = io.WriteString(c, l.refusal) // the write cannot block, because the refusal fits into the empty socket buffer
		c.Close()
	}
}

// clientConn is an accepted TCP connection that counts against the connection quota.
type clientConn struct {
	net.Conn
	origin     connOrigin
	quota      *fairQuota
	closed     atomic.Bool
	proxySites *siteIndex    // the sites that decide whether a PROXY protocol header is accepted; nil after the first read
	ahead      *bufio.Reader // bytes that were read past the PROXY header
}

// Read parses a PROXY protocol header on the first call. Parsing in Accept would delay other clients, and lack the handshake's deadline.
func (c *clientConn) Read(b []byte) (int, error) {
	sites := c.proxySites
	c.proxySites = nil
	if sites != nil && sites.acceptsProxyProtocol(c.origin) {
		c.ahead = bufio.NewReader(c.Conn)
		header, err := proxyproto.Read(c.ahead)
		if err != nil && !errors.Is(err, proxyproto.ErrNoProxyProtocol) {
			c.ahead = nil
			c.Close()
			return 0, err
		}
		if err == nil && header.Command.IsProxy() {
			c.origin.proxied = normalizedAddrPort(header.SourceAddr).Addr()
		}
	}
	if c.ahead != nil && c.ahead.Buffered() > 0 {
		return c.ahead.Read(b)
	}
	c.ahead = nil
	return c.Conn.Read(b)
}

func (c *clientConn) CloseWrite() error { return closeWrite(c.Conn) }

func (c *clientConn) Close() error {
	if !c.closed.Swap(true) {
		c.quota.release(quotaAccount{client: c.origin.peer})
	}
	return c.Conn.Close()
}

func closeWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func contextWithOrigin(ctx context.Context, c net.Conn) context.Context {
	secure, isTLS := c.(*tls.Conn)
	if isTLS {
		c = secure.NetConn()
	}
	from := &c.(*clientConn).origin
	from.tls = isTLS
	return context.WithValue(ctx, connOriginKey{}, from)
}

func normalizedAddrPort(a net.Addr) netip.AddrPort {
	ip, ok := a.(interface{ AddrPort() netip.AddrPort })
	if !ok {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(ip.AddrPort().Addr().Unmap().WithZone(""), ip.AddrPort().Port())
}
