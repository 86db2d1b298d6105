package tunnel

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

// carrier is a stream while a tunnel uses it. The tunnel's lock guards its fields.
type carrier struct {
	stream  io.ReadWriteCloser
	first   bool   // nothing was sent on an earlier stream, so next is 0
	resumed bool   // the other end has said what it has received
	next    uint64 // the number of the next segment to send
	acking  bool   // an acknowledgement is being written
}

// Carry uses stream until it breaks, another one replaces it, or the tunnel ends. It closes the stream.
func (t *Tunnel) Carry(stream io.ReadWriteCloser) {
	c := &carrier{stream: stream}
	var hello frame
	t.update(func() {
		t.detach()
		t.carrier, hello = c, newFrame(kindResume, t.in.next(), 0, nil)
		c.first, t.begun = !t.begun, true
		if t.in.first > 0 {
			t.unacked += ackEvery // the last acknowledgement may be lost
		}
		if t.ended {
			t.detach()
		}
	})
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() { t.send(c, hello) })
	err := t.receive(c)
	t.update(func() {
		if errors.Is(err, errProtocol) {
			t.end()
		} else if t.carrier == c {
			t.detach()
		}
	})
}

// Carried reports whether the tunnel has a stream.
func (t *Tunnel) Carried() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.carrier != nil
}

// detach closes the current stream. It is called with mu held.
func (t *Tunnel) detach() {
	if t.carrier != nil {
		_ = t.carrier.stream.Close()
		t.carrier = nil
	}
}

// send writes f and all further frames. After an error it leaves the stream to receive, which may have frames to read.
func (t *Tunnel) send(c *carrier, f frame) {
	due := func() bool {
		switch {
		case t.carrier != c:
			f = nil
		case t.unacked >= ackEvery:
			f = newFrame(kindAck, t.in.first, min(t.offered, t.in.budget.window()), nil)
			t.unacked, c.acking = 0, true
		case (c.first || c.resumed) && c.next < t.out.next():
			f = t.out.segments[c.next-t.out.first]
			c.next++
		default:
			return false
		}
		return true
	}
	for f != nil {
		_, err := c.stream.Write(f)
		if f.kind() == kindAck {
			t.update(func() { c.acking = false })
		}
		if f = nil; err != nil || !t.await(due) {
			return
		}
	}
}

// receive reads frames until the stream fails. It never waits for the socket.
func (t *Tunnel) receive(c *carrier) (err error) {
	for err == nil {
		var f frame
		if f, err = readFrame(c.stream); err == nil {
			t.update(func() { err = t.take(c, f) })
		}
	}
	return err
}

// take is called with mu held.
func (t *Tunnel) take(c *carrier, f frame) error {
	switch k := f.kind(); {
	case t.carrier != c:
		return io.ErrClosedPipe
	case k == kindResume && !c.resumed && f.count() >= t.out.first && f.count() <= t.out.next():
		c.resumed, c.next = true, max(c.next, f.count())
	case k == kindAck && f.count() <= c.next:
		t.out.dropBefore(f.count())
		t.allowed = max(f.size(), minWindow)
	case k == kindResume && f.count() < t.out.first: // a stream that was given up has arrived after its successor
		return io.ErrClosedPipe
	case k == kindResume, k == kindAck, t.in.bytes > maxQueue:
		return fmt.Errorf("%w: frame %q with count %d, after %d undelivered bytes", errProtocol, k, f.count(), t.in.bytes)
	default:
		t.in.push(f)
		if k == kindReset { // a stalled socket must not hold it up
			_ = t.socket.SetWriteDeadline(time.Now().Add(splice.FlushTimeout))
		}
	}
	return nil
}
