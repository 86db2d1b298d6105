package ingress

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
)

// upgradeBuffer is small because most WebSockets are idle, and each has two.
const upgradeBuffer = 4 << 10

// carriesHTTP reports whether an upgrade would let the client send further requests, which no rule would check.
func carriesHTTP(upgrade string) bool {
	for protocol := range strings.SplitSeq(strings.ToLower(upgrade), ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(protocol), "/")
		if strings.HasPrefix(name, "h2") || name == "http" || name == "tls" {
			return true
		}
	}
	return false
}

// upgradedConn is the client's side of a WebSocket or another upgraded connection.
type upgradedConn struct {
	net.Conn
	ahead    *bufio.Reader // what came together with the request
	exchange *exchange
}

// Hijack is called by ReverseProxy once the service has switched protocols.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buffers, err := x.control().Hijack()
	if err != nil {
		return nil, nil, err
	}
	x.beginResponse(http.StatusSwitchingProtocols, x.Header())
	context.AfterFunc(x.ctx, func() { c.Close() })
	return &upgradedConn{c, buffers.Reader, x}, buffers, nil
}

func (c *upgradedConn) Read(b []byte) (n int, err error) {
	if c.ahead.Buffered() > 0 {
		n, err = c.ahead.Read(b)
	} else {
		n, err = c.Conn.Read(b)
	}
	c.exchange.received.Add(int64(n))
	c.exchange.watchdog.progress()
	return n, err
}

func (c *upgradedConn) Write(b []byte) (int, error) {
	c.exchange.watchdog.enter(writing)
	defer c.exchange.watchdog.leave(writing)
	n, err := c.Conn.Write(b)
	c.exchange.sent.Add(int64(n))
	return n, err
}

func (c *upgradedConn) CloseWrite() error {
	c.exchange.watchdog.enter(halfClosed)
	return closeWrite(c.Conn)
}

func (c *upgradedConn) WriteTo(w io.Writer) (int64, error) {
	return io.CopyBuffer(w, struct{ io.Reader }{c}, make([]byte, upgradeBuffer))
}

func (c *upgradedConn) ReadFrom(r io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{c}, r, make([]byte, upgradeBuffer))
}
