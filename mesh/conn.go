package mesh

import (
	"crypto/x509"
	"net"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

// Conn is a stream to an authenticated node, as a net.Conn. One goroutine may read while another writes; Close is safe
// at any time and ends both.
type Conn struct {
	stream *quic.Stream
	link   *link
	paced  bool // its writes yield to other traffic

	mu      sync.Mutex // guards what follows
	writing int        // writes under way
	ended   bool       // the send side is closed
	closed  bool
}

var _ net.Conn = (*Conn)(nil)

// PeerID returns the id of the node at the other end, as proven by its key.
func (c *Conn) PeerID() string { return c.link.id }

// Leaf returns the certificate that the other node presented. Only Config.Trust has verified it.
func (c *Conn) Leaf() *x509.Certificate { return c.link.chain[0] }

// Read implements net.Conn. It returns ErrUnauthorized if one side does not accept the other as a member.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.stream.Read(b)
	if n > 0 {
		c.link.hear()
	}
	if err != nil && timedOut(err) {
		c.link.doubt()
	}
	return n, streamError(err)
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if !c.beginWrite() {
		return 0, net.ErrClosed
	}
	defer c.endWrite()
	if c.paced {
		n, err := c.link.throttle.writeThrottled(c.link.qc, c.stream, b)
		return n, streamError(err)
	}
	n, err := c.stream.Write(b)
	return n, streamError(err)
}

func (c *Conn) beginWrite() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return false
	}
	c.writing++
	return true
}

func (c *Conn) endWrite() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writing--
}

// CloseWrite closes the sending direction. Reading continues.
func (c *Conn) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeSendLocked()
	return nil
}

// closeSendLocked closes the sending direction. If a write is still blocked it resets the stream, so that the peer
// cannot take a truncated message for a complete one.
func (c *Conn) closeSendLocked() {
	if c.ended {
		return
	}
	c.ended = true
	if c.writing > 0 {
		c.stream.CancelWrite(streamClosed)
		return
	}
	_ = c.stream.Close() // fails only if the peer has stopped reading
}

// Close ends both directions. Data written before is still delivered.
func (c *Conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	c.closeSendLocked()
	c.stream.CancelRead(streamClosed)
	c.link.release()
	return nil
}

// Reset ends both directions so that the peer reads ErrReset. Data written before may be lost.
func (c *Conn) Reset() { c.abort(streamClosed) }

// abort ends both directions and tells the peer why.
func (c *Conn) abort(code quic.StreamErrorCode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.closed, c.ended = true, true
	c.stream.CancelRead(code)
	c.stream.CancelWrite(code)
	c.link.release()
}

func (c *Conn) LocalAddr() net.Addr                { return c.link.qc.LocalAddr() }
func (c *Conn) RemoteAddr() net.Addr               { return c.link.qc.RemoteAddr() }
func (c *Conn) SetDeadline(t time.Time) error      { return c.stream.SetDeadline(t) }
func (c *Conn) SetReadDeadline(t time.Time) error  { return c.stream.SetReadDeadline(t) }
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.stream.SetWriteDeadline(t) }

// nodeAddr is a node as a net.Addr: its id.
type nodeAddr string

func (nodeAddr) Network() string  { return "isonomia" }
func (a nodeAddr) String() string { return string(a) }
