package relay

import (
	"context"
	"io"
	"net"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	laneCount  = 2 // DRBD has one connection for data, and one for acknowledgements
	bufferSize = 64 << 10
)

// linkPair holds the two links of a stream. The leading relay's DRBD dials through the first, and the other node's DRBD through the second.
type linkPair [laneCount]*link

func (both *linkPair) add(l *link) {
	for _, earlier := range *both {
		if earlier != nil && earlier.theirs != l.theirs {
			both.close()
		}
	}
	if l.leads {
		if both[0] != nil {
			l.lane = 1
		}
		_, _ = l.Write([]byte{l.lane}) // a write error recurs in the stream
	}
	both[l.lane].close()
	both[l.lane] = l
}

func (both *linkPair) hasBothLinks() bool { return both[0] != nil && both[1] != nil }

func (both *linkPair) close() {
	for _, l := range both {
		l.close()
	}
	clear(both[:])
}

// stream connects two links to the local DRBD. If any of its four connections ends, all are closed.
type stream struct {
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
}

func startStream(ctx context.Context, k drbdConnector, both linkPair) *stream {
	s := &stream{}
	s.ctx, s.cancel = context.WithCancel(ctx)
	first, second := s.newLane(both[0]), s.newLane(both[1])
	connect := s.connectAsFollower
	if both[0].leads {
		connect = s.connectAsLeader
	}
	s.work.Go(func() {
		if connect(k, first, second) != nil {
			s.cancel()
			return
		}
		k.report(nil)
		for _, l := range both {
			l.setTCPOption(unix.TCP_USER_TIMEOUT, 0)
		}
	})
	return s
}

func (s *stream) close() {
	s.cancel()
	s.work.Wait()
}

// connectAsLeader accepts one connection from the local DRBD, and then forwards the other DRBD's connection to it.
func (s *stream) connectAsLeader(k drbdConnector, first, second *lane) error {
	door, err := k.listen(s.ctx)
	if err != nil {
		return err
	}
	c, err := k.acceptOne(s.ctx, door)
	if err != nil {
		return err
	}
	s.attachLocalConn(first, c)
	if c, err = s.dialWhenPeerCalls(k, second); err != nil {
		return err
	}
	s.attachLocalConn(second, c)
	return nil
}

// connectAsFollower forwards the leader's connection to the local DRBD, and then accepts DRBD's own. DRBD dials as soon as it has read the first
// packet, and must not get through earlier.
func (s *stream) connectAsFollower(k drbdConnector, first, second *lane) error {
	c, err := s.dialWhenPeerCalls(k, first)
	if err != nil {
		return err
	}
	door, err := k.listen(s.ctx)
	if err != nil {
		c.Close()
		return err
	}
	s.attachLocalConn(first, c)
	if c, err = k.acceptOne(s.ctx, door); err != nil {
		return err
	}
	s.attachLocalConn(second, c)
	return nil
}

// dialWhenPeerCalls connects to the local DRBD once data from the other DRBD has arrived on a lane.
func (s *stream) dialWhenPeerCalls(k drbdConnector, l *lane) (*net.TCPConn, error) {
	select {
	case <-l.called:
		return k.dial(s.ctx)
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// lane is a link to the other relay that is waiting for its local connection to DRBD.
type lane struct {
	link   *link
	called chan struct{} // closed when the first bytes have arrived
	local  chan *net.TCPConn
}

// newLane starts reading the link at once, so that a closed link is noticed early.
func (s *stream) newLane(from *link) *lane {
	l := &lane{link: from, called: make(chan struct{}), local: make(chan *net.TCPConn, 1)}
	context.AfterFunc(s.ctx, from.close)
	s.work.Go(func() {
		defer s.cancel()
		buf := make([]byte, bufferSize)
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		close(l.called)
		select {
		case to := <-l.local:
			if _, err := to.Write(buf[:n]); err == nil {
				copyWithBuffer(to, from, buf)
			}
		case <-s.ctx.Done():
		}
	})
	return l
}

func (s *stream) attachLocalConn(l *lane, c *net.TCPConn) {
	_ = c.SetReadBuffer(maxQueuedBytes)
	_ = c.SetLinger(0)
	context.AfterFunc(s.ctx, func() { c.Close() })
	l.local <- c
	s.work.Go(func() {
		defer s.cancel()
		copyWithBuffer(l.link, c, make([]byte, bufferSize))
	})
}

// copyWithBuffer copies until either side ends. The wrappers hide ReadFrom and WriteTo, which would allocate their own buffer.
func copyWithBuffer(to io.Writer, from io.Reader, buf []byte) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, buf)
}
