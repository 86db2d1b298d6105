package raftfsm

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxDial bounds how long a connection to another server may take to come up on a LAN.
const maxDial = time.Second

// streams is raft's view of the mesh. A server's address is its node id. The mesh finds the machine, which may change
// its IP address without a change for raft.
type streams struct {
	net.Listener
	id    string
	dial  func(ctx context.Context, id string) (net.Conn, error)
	epoch *epoch
	slack func(nodes ...string) time.Duration

	ctx    context.Context // ends at close, which cancels every dial
	cancel context.CancelFunc

	mu   sync.Mutex
	open map[*stream]bool // nil once closed
}

func newStreams(id string, l net.Listener, dial func(context.Context, string) (net.Conn, error), e *epoch, slack func(...string) time.Duration) *streams {
	s := &streams{Listener: l, id: id, dial: dial, epoch: e, slack: slack, open: map[*stream]bool{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// idAddr is a node id as an address.
type idAddr string

func (idAddr) Network() string  { return "node" }
func (a idAddr) String() string { return string(a) }

// Addr is the node's own id.
func (s *streams) Addr() net.Addr { return idAddr(s.id) }

// Accept waits for another server to connect.
func (s *streams) Accept() (net.Conn, error) {
	c, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return s.keep(c)
}

// Dial connects to the server whose id is addr.
func (s *streams) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, min(timeout, maxDial+s.slack(string(addr))))
	defer cancel()
	c, err := s.dial(ctx, string(addr))
	if err != nil {
		return nil, err
	}
	return s.keep(c)
}

func (s *streams) keep(c net.Conn) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	st := &stream{Conn: c, of: s}
	s.open[st] = true
	return st, nil
}

// closeAll closes every connection, because raft's goroutines block in reads and writes on them.
func (s *streams) closeAll() {
	s.cancel()
	s.mu.Lock()
	open := s.open
	s.open = nil
	s.mu.Unlock()
	for st := range open {
		_ = st.Conn.Close()
	}
	_ = s.Listener.Close()
}

// stream is a connection, listed in its streams until it is closed. Each side sends its epoch before anything else:
//
//	0        1                9
//	+--------+----------------+-----
//	|  0xe1  |  epoch, 8, BE  |  raft's own
//	+--------+----------------+-----
//
// raft uses each side of a connection from one goroutine at a time.
type stream struct {
	net.Conn
	of          *streams
	said, heard bool
	timeout     time.Duration // of the present request; 0 = none
}

// SetDeadline sets the deadline of a request, which moves on while the request is being sent.
func (c *stream) SetDeadline(t time.Time) error {
	c.timeout = max(0, time.Until(t))
	return c.Conn.SetDeadline(t)
}

func (c *stream) renew() {
	if c.timeout > 0 {
		_ = c.Conn.SetDeadline(time.Now().Add(c.timeout))
	}
}

// Read first reads the other side's epoch, and fails if it differs. Before it fails, a server that has entries sends
// its own epoch.
func (c *stream) Read(b []byte) (int, error) {
	if !c.heard {
		if err := c.of.epoch.readHello(c.Conn); err != nil {
			other := (*EpochError)(nil)
			if errors.As(err, &other) && !c.said && !c.of.epoch.empty() {
				_ = c.Conn.SetWriteDeadline(time.Now().Add(maxDial))
				_, _ = c.Write(nil)
			}
			return 0, err
		}
		c.heard = true
	}
	return c.Conn.Read(b)
}

// Write sends this side's epoch before the first data.
func (c *stream) Write(b []byte) (int, error) {
	if c.said {
		return writeWithDeadlineRenewal(c.Conn, b, c.renew)
	}
	hello := c.of.epoch.hello()
	n, err := writeWithDeadlineRenewal(c.Conn, append(hello, b...), c.renew)
	c.said = n >= len(hello)
	return max(n-len(hello), 0), err
}

// Close closes the connection.
func (c *stream) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}
