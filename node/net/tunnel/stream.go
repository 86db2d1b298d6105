package tunnel

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

// attachedStream is the stream that currently transports a tunnel, with its send position. Tunnel.mu guards its fields.
type attachedStream struct {
	stream  io.ReadWriteCloser
	first   bool   // this is the tunnel's first stream, so sending can start at segment 0 without waiting for a resume frame
	resumed bool   // the other end has sent its resume frame, which says how many segments it has received
	next    uint64 // sequence number of the next segment to send
	acking  bool   // an acknowledgement is being written
}

// Carry transports the tunnel over stream until the stream breaks or is replaced, or the tunnel ends. It closes the stream.
func (t *Tunnel) Carry(stream io.ReadWriteCloser) {
	c := &attachedStream{stream: stream}
	var hello frame
	t.updateAndWakeWaiters(func() {
		t.detachStream()
		t.carrier, hello = c, newFrame(frameKindResume, t.in.nextSequenceNumber(), 0, nil)
		c.first, t.begun = !t.begun, true
		if t.in.first > 0 {
			t.unacked += ackThresholdBytes // forces an acknowledgement, because the last one may have been lost with the old stream
		}
		if t.ended {
			t.detachStream()
		}
	})
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() { t.sendLoop(c, hello) })
	err := t.receiveLoop(c)
	t.updateAndWakeWaiters(func() {
		if errors.Is(err, errProtocol) {
			t.markEnded()
		} else if t.carrier == c {
			t.detachStream()
		}
	})
}

// Carried reports whether the tunnel has a stream.
func (t *Tunnel) Carried() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.carrier != nil
}

// detachStream closes the current stream. The caller must hold t.mu.
func (t *Tunnel) detachStream() {
	if t.carrier != nil {
		_ = t.carrier.stream.Close()
		t.carrier = nil
	}
}

// sendLoop writes f and all later frames to the stream. After an error it leaves the stream open, because receiveLoop may have frames to read.
func (t *Tunnel) sendLoop(c *attachedStream, f frame) {
	due := func() bool {
		switch {
		case t.carrier != c:
			f = nil
		case t.unacked >= ackThresholdBytes:
			f = newFrame(frameKindAck, t.in.first, min(t.receiveWindow, t.in.budget.allowedWindowBytes()), nil)
			t.unacked, c.acking = 0, true
		case (c.first || c.resumed) && c.next < t.out.nextSequenceNumber():
			f = t.out.segments[c.next-t.out.first]
			c.next++
		default:
			return false
		}
		return true
	}
	for f != nil {
		_, err := c.stream.Write(f)
		if f.kind() == frameKindAck {
			t.updateAndWakeWaiters(func() { c.acking = false })
		}
		if f = nil; err != nil || !t.awaitCondition(due) {
			return
		}
	}
}

// receiveLoop reads frames until the stream fails. It only queues them, so it never blocks on the TCP socket.
func (t *Tunnel) receiveLoop(c *attachedStream) (err error) {
	for err == nil {
		var f frame
		if f, err = readFrame(c.stream); err == nil {
			t.updateAndWakeWaiters(func() { err = t.handleFrame(c, f) })
		}
	}
	return err
}

// handleFrame processes a received frame. The caller must hold t.mu.
func (t *Tunnel) handleFrame(c *attachedStream, f frame) error {
	switch k := f.kind(); {
	case t.carrier != c:
		return io.ErrClosedPipe
	case k == frameKindResume && !c.resumed && f.segmentCount() >= t.out.first && f.segmentCount() <= t.out.nextSequenceNumber():
		c.resumed, c.next = true, max(c.next, f.segmentCount())
	case k == frameKindAck && f.segmentCount() <= c.next:
		t.out.dropBefore(f.segmentCount())
		t.sendWindow = max(f.size(), minWindowBytes)
	case k == frameKindResume && f.segmentCount() < t.out.first: // this stream was abandoned by the other end, and has arrived after its replacement
		return io.ErrClosedPipe
	case k == frameKindResume, k == frameKindAck, t.in.bytes > maxQueueBytes:
		return fmt.Errorf("%w: frame %q with count %d, after %d undelivered bytes", errProtocol, k, f.segmentCount(), t.in.bytes)
	default:
		t.in.push(f)
		if k == frameKindReset { // a stalled write to the socket must not delay the reset
			_ = t.socket.SetWriteDeadline(time.Now().Add(splice.FlushTimeout))
		}
	}
	return nil
}
