package ingress

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
)

// upgradeBufferSize is small because most WebSockets are idle, and each has two buffers.
const upgradeBufferSize = 4 << 10

// isHTTPUpgrade reports whether an Upgrade header asks for a protocol that carries further HTTP requests, which would bypass the access rules.
func isHTTPUpgrade(upgrade string) bool {
	for protocol := range strings.SplitSeq(strings.ToLower(upgrade), ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(protocol), "/")
		if strings.HasPrefix(name, "h2") || name == "http" || name == "tls" {
			return true
		}
	}
	return false
}

type upgradedConn struct {
	net.Conn
	ahead    *bufio.Reader // bytes that the client sent right after the upgrade request
	exchange *httpExchange
}

// Hijack implements http.Hijacker. ReverseProxy calls it once the service has switched protocols.
func (x *httpExchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buffers, err := x.responseController().Hijack()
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
	c.exchange.watchdog.noteProgress()
	return n, err
}

func (c *upgradedConn) Write(b []byte) (int, error) {
	c.exchange.watchdog.beginActivity(activityWriting)
	defer c.exchange.watchdog.endActivity(activityWriting)
	n, err := c.Conn.Write(b)
	c.exchange.sent.Add(int64(n))
	return n, err
}

func (c *upgradedConn) CloseWrite() error {
	c.exchange.watchdog.beginActivity(activityHalfClosed)
	return closeWrite(c.Conn)
}

func (c *upgradedConn) WriteTo(w io.Writer) (int64, error) {
	return io.CopyBuffer(w, struct{ io.Reader }{c}, make([]byte, upgradeBufferSize))
}

func (c *upgradedConn) ReadFrom(r io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{c}, r, make([]byte, upgradeBufferSize))
}
