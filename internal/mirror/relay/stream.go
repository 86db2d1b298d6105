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

// lanes has the links of a stream. The leader's DRBD dials the first, and the other DRBD the second.
type lanes [laneCount]*link

func (both *lanes) add(l *link) {
	for _, earlier := range *both {
		if earlier != nil && earlier.theirs != l.theirs {
			both.close()
		}
	}
	if l.leads {
		if both[0] != nil {
			l.lane = 1
		}
		_, _ = l.Write([]byte{l.lane}) // the stream meets the same error
	}
	both[l.lane].close()
	both[l.lane] = l
}

func (both *lanes) complete() bool { return both[0] != nil && both[1] != nil }

func (both *lanes) close() {
	for _, l := range both {
		l.close()
	}
	clear(both[:])
}

// stream joins two links to DRBD. It ends as a whole when one of its four connections does.
type stream struct {
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
}

func startStream(ctx context.Context, k kernel, both lanes) *stream {
	s := &stream{}
	s.ctx, s.cancel = context.WithCancel(ctx)
	first, second := s.newLane(both[0]), s.newLane(both[1])
	connect := s.follow
	if both[0].leads {
		connect = s.lead
	}
	s.work.Go(func() {
		if connect(k, first, second) != nil {
			s.cancel()
			return
		}
		k.report(nil)
		for _, l := range both {
			l.setOption(unix.TCP_USER_TIMEOUT, 0)
		}
	})
	return s
}

func (s *stream) close() {
	s.cancel()
	s.work.Wait()
}

// lead lets DRBD dial once, and then brings it the other's call.
func (s *stream) lead(k kernel, first, second *lane) error {
	door, err := k.listen(s.ctx)
	if err != nil {
		return err
	}
	c, err := k.acceptOne(s.ctx, door)
	if err != nil {
		return err
	}
	s.join(first, c)
	if c, err = s.ring(k, second); err != nil {
		return err
	}
	s.join(second, c)
	return nil
}

// follow brings DRBD the leader's call. DRBD dials as soon as it has read the first packet, and must not get through earlier.
func (s *stream) follow(k kernel, first, second *lane) error {
	c, err := s.ring(k, first)
	if err != nil {
		return err
	}
	door, err := k.listen(s.ctx)
	if err != nil {
		c.Close()
		return err
	}
	s.join(first, c)
	if c, err = k.acceptOne(s.ctx, door); err != nil {
		return err
	}
	s.join(second, c)
	return nil
}

// ring connects to DRBD once the other DRBD has called on a lane.
func (s *stream) ring(k kernel, l *lane) (*net.TCPConn, error) {
	select {
	case <-l.called:
		return k.dial(s.ctx)
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// lane is a link that waits for its connection to DRBD.
type lane struct {
	link   *link
	called chan struct{} // closed when bytes have arrived
	local  chan *net.TCPConn
}

// newLane reads the link from now on, so that its end is noticed.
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
				pass(to, from, buf)
			}
		case <-s.ctx.Done():
		}
	})
	return l
}

func (s *stream) join(l *lane, c *net.TCPConn) {
	_ = c.SetReadBuffer(maxQueued)
	_ = c.SetLinger(0)
	context.AfterFunc(s.ctx, func() { c.Close() })
	l.local <- c
	s.work.Go(func() {
		defer s.cancel()
		pass(l.link, c, make([]byte, bufferSize))
	})
}

// pass copies until either side ends. The wrappers keep io from allocating a buffer of its own.
func pass(to io.Writer, from io.Reader, buf []byte) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, buf)
}
