package relay

import (
	"context"
	"io"
	"net"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	drbdConnectionCount = 2 // DRBD has one connection for data, and one for acknowledgements
	bufferSize          = 64 << 10
)

// peerRelayConnPair holds the two TLS connections between the relays. The leading relay's DRBD dials through the first, the other DRBD through the second.
type peerRelayConnPair [drbdConnectionCount]*peerRelayConn

func (both *peerRelayConnPair) add(l *peerRelayConn) {
	for _, earlier := range *both {
		if earlier != nil && earlier.theirs != l.theirs {
			both.close()
		}
	}
	if l.leads {
		if both[0] != nil {
			l.lane = 1
		}
		_, _ = l.Write([]byte{l.lane}) // a write error is ignored here, because relaying the traffic reports it again
	}
	both[l.lane].close()
	both[l.lane] = l
}

func (both *peerRelayConnPair) hasBothLinks() bool { return both[0] != nil && both[1] != nil }

func (both *peerRelayConnPair) close() {
	for _, l := range both {
		l.close()
	}
	clear(both[:])
}

// relaySession relays the two TLS connections from the other node to the local DRBD. If any of these four connections ends, all are closed.
type relaySession struct {
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
}

func startRelaySession(ctx context.Context, k drbdConnector, both peerRelayConnPair) *relaySession {
	s := &relaySession{}
	s.ctx, s.cancel = context.WithCancel(ctx)
	first, second := s.newRelayChannel(both[0]), s.newRelayChannel(both[1])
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

func (s *relaySession) close() {
	s.cancel()
	s.work.Wait()
}

// connectAsLeader accepts one connection from the local DRBD, and then forwards the remote DRBD's connection to the local DRBD.
func (s *relaySession) connectAsLeader(k drbdConnector, first, second *pendingRelayChannel) error {
	door, err := k.listen(s.ctx)
	if err != nil {
		return err
	}
	c, err := k.acceptDRBDConnection(s.ctx, door)
	if err != nil {
		return err
	}
	s.attachLocalConn(first, c)
	if c, err = s.dialDRBDOnFirstPeerData(k, second); err != nil {
		return err
	}
	s.attachLocalConn(second, c)
	return nil
}

// connectAsFollower forwards the leading relay's connection to the local DRBD, and then accepts the connection that the local DRBD makes. DRBD dials
// as soon as it has read the first packet, and must not get through earlier.
func (s *relaySession) connectAsFollower(k drbdConnector, first, second *pendingRelayChannel) error {
	c, err := s.dialDRBDOnFirstPeerData(k, first)
	if err != nil {
		return err
	}
	door, err := k.listen(s.ctx)
	if err != nil {
		c.Close()
		return err
	}
	s.attachLocalConn(first, c)
	if c, err = k.acceptDRBDConnection(s.ctx, door); err != nil {
		return err
	}
	s.attachLocalConn(second, c)
	return nil
}

// dialDRBDOnFirstPeerData connects to the local DRBD once the first bytes from the other node's DRBD have arrived on the channel l.
func (s *relaySession) dialDRBDOnFirstPeerData(k drbdConnector, l *pendingRelayChannel) (*net.TCPConn, error) {
	select {
	case <-l.called:
		return k.dial(s.ctx)
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// pendingRelayChannel is a TLS connection from the other relay that is waiting to be paired with a local connection to DRBD.
type pendingRelayChannel struct {
	link   *peerRelayConn
	called chan struct{} // closed when the first bytes have arrived
	local  chan *net.TCPConn
}

// newRelayChannel starts reading from the other relay's connection at once, so that its closing is noticed early.
func (s *relaySession) newRelayChannel(from *peerRelayConn) *pendingRelayChannel {
	l := &pendingRelayChannel{link: from, called: make(chan struct{}), local: make(chan *net.TCPConn, 1)}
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

func (s *relaySession) attachLocalConn(l *pendingRelayChannel, c *net.TCPConn) {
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
