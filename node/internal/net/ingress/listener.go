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

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// What a connection beyond the limit gets.
const (
	plainRefusal = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 5\r\nContent-Length: 22\r\n\r\nToo many connections.\n"
	tlsRefusal   = "\x15\x03\x03\x00\x02\x02\x50" // the alert "internal error"; a handshake would cost too much
)

// listener admits TCP connections within the quota.
type listener struct {
	net.Listener
	server  *Server
	refusal string
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		s, peer := l.server, addrPort(c.RemoteAddr()).Addr()
		if s.connections.take(holder{client: peer}) {
			from := s.newOrigin(routing.Connection{From: addrPort(c.RemoteAddr()), To: addrPort(c.LocalAddr())})
			return &clientConn{Conn: c, origin: from, quota: s.connections, proxySites: s.sites.Load()}, nil
		}
		s.counters.refused(accesslog.TooManyConnections)
		_, _ = io.WriteString(c, l.refusal) // fits the empty buffer
		c.Close()
	}
}

// clientConn is an admitted TCP connection.
type clientConn struct {
	net.Conn
	origin     origin
	quota      *quota
	closed     atomic.Bool
	proxySites *sites        // decide whether a PROXY header may come first; nil after the first read
	ahead      *bufio.Reader // what was read beyond that header
}

// Read takes the PROXY header here and not in Accept, so it delays nobody else, and has the deadline of the handshake.
func (c *clientConn) Read(b []byte) (int, error) {
	sites := c.proxySites
	c.proxySites = nil
	if sites != nil && sites.takesProxyHeader(c.origin) {
		c.ahead = bufio.NewReader(c.Conn)
		header, err := proxyproto.Read(c.ahead)
		if err != nil && !errors.Is(err, proxyproto.ErrNoProxyProtocol) {
			c.ahead = nil
			c.Close()
			return 0, err
		}
		if err == nil && header.Command.IsProxy() {
			c.origin.proxied = addrPort(header.SourceAddr).Addr()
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
		c.quota.release(holder{client: c.origin.peer})
	}
	return c.Conn.Close()
}

func closeWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func withOrigin(ctx context.Context, c net.Conn) context.Context {
	secure, isTLS := c.(*tls.Conn)
	if isTLS {
		c = secure.NetConn()
	}
	from := &c.(*clientConn).origin
	from.tls = isTLS
	return context.WithValue(ctx, originKey{}, from)
}

// addrPort returns an address in the form that prefixes match: without a zone, and IPv4 as such.
func addrPort(a net.Addr) netip.AddrPort {
	ip, ok := a.(interface{ AddrPort() netip.AddrPort })
	if !ok {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(ip.AddrPort().Addr().Unmap().WithZone(""), ip.AddrPort().Port())
}
