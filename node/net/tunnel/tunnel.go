// Package tunnel carries a TCP connection between two nodes, over streams that may break and be replaced.
//
// Each end splits the bytes from its socket into numbered segments, and keeps them until the other end has written them to its own socket. So a new
// stream can continue where the last one broke. Each end always reads its stream, so a stalled socket does not use up the flow-control window that
// the streams of a QUIC connection share.
//
//	0      1              9            13
//	+------+--------------+------------+------
//	| kind | count, 8, BE | size, 4, BE| data
//	+------+--------------+------------+------
//
//	D  segment: size bytes of data follow
//	C  segment: the socket's peer has closed its sending direction
//	R  segment: the socket was reset
//	A  count segments are delivered; size is how many bytes may be undelivered
//	S  count segments were received; the first frame on every stream
//
// Segments are numbered by their order, from 0. Fields that are not named are 0.
package tunnel

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Tunnel is one end of a tunnelled TCP connection. Run serves the local socket, and Carry serves the current stream to the other node.
type Tunnel struct {
	socket *splice.End
	done   chan struct{} // closed when nothing is left to send or to receive

	mu            sync.Mutex // guards the fields below
	changed       sync.Cond
	carrier       *attachedStream // nil while the tunnel has no stream
	out, in       segmentQueue
	sendWindow    int // bytes that the other end allows to be unacknowledged
	receiveWindow int // the window offered to the other end; it grows with the bytes written to the socket
	unacked       int // bytes delivered since the last acknowledgement

	closedOut, closedIn bool // a close was queued for the other end; a close from the other end was delivered
	resetOut, resetIn   bool // a reset was queued for the other end; a reset from the other end was delivered
	begun, ended        bool // begun: the tunnel has had a stream; ended: the channel done is closed
}

// New returns a Tunnel for a local socket. The caller must call Run.
func New(socket net.Conn, b *Budget) *Tunnel {
	t := &Tunnel{socket: splice.NewEnd(socket), done: make(chan struct{}), out: segmentQueue{budget: b}, in: segmentQueue{budget: b}, sendWindow: initialWindowBytes, receiveWindow: initialWindowBytes}
	t.changed.L = &t.mu
	t.socket.LimitUnsent(initialWindowBytes)
	return t
}

// Done returns a channel that is closed when the tunnel has ended and needs no further stream.
func (t *Tunnel) Done() <-chan struct{} { return t.done }

// Abort ends the tunnel at once. If the TCP connection is unfinished, it is reset.
func (t *Tunnel) Abort() { t.updateAndWakeWaiters(t.markEnded) }

// Run forwards data until the connection ends, and closes the socket. When ctx ends, both sides of the connection are reset.
func (t *Tunnel) Run(ctx context.Context) {
	var work sync.WaitGroup
	drained := make(chan struct{})
	work.Go(func() { t.readSocket(); close(drained) })
	work.Go(func() { t.writeSocket(ctx, drained) })
	wait.Until(ctx, time.Time{}, t.done)
	if ctx.Err() != nil {
		t.enqueueSegment(frameKindReset, nil)
		wait.For(context.WithoutCancel(ctx), splice.FlushTimeout, t.done)
		t.Abort()
	}
	splice.Reset(t.socket.Conn) // this reset has no effect if the socket was already closed in an orderly way
	work.Wait()
	t.updateAndWakeWaiters(func() {
		t.in.dropBefore(t.in.nextSequenceNumber())
		t.out.dropBefore(t.out.nextSequenceNumber())
	})
}

// updateAndWakeWaiters calls change with t.mu held. It then closes the socket or ends the tunnel if the connection is finished, and wakes all waiters.
func (t *Tunnel) updateAndWakeWaiters(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	closed := t.closedIn && t.closedOut
	if closed {
		_ = t.socket.Close()
	}
	told := t.unacked == 0 && (t.carrier == nil || !t.carrier.acking)
	cutOff := t.begun && t.carrier == nil // without a stream, a reset ends the tunnel at once; the other end notices when it tries to resume
	if sent := len(t.out.segments) == 0; t.resetOut && (sent || cutOff) || told && (t.resetIn || closed && sent) {
		t.markEnded()
	}
	t.changed.Broadcast()
}

// markEnded marks the tunnel as finished and closes its stream. The caller must hold t.mu.
func (t *Tunnel) markEnded() {
	if !t.ended {
		t.ended = true
		t.detachStream()
		close(t.done)
	}
}

// awaitCondition blocks until ready returns true; ready is called with t.mu held. It returns false if the tunnel ends first.
func (t *Tunnel) awaitCondition(ready func() bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for !t.ended && !ready() {
		t.changed.Wait()
	}
	return !t.ended
}

func (t *Tunnel) enqueueSegment(k frameKind, data []byte) {
	f := newFrame(k, 0, len(data), data)
	t.updateAndWakeWaiters(func() {
		if !t.resetOut {
			t.out.push(f)
			t.closedOut, t.resetOut = t.closedOut || k == frameKindClose, k == frameKindReset
		}
	})
}

// readSocket queues the socket's data as outgoing segments until EOF or an error, as fast as the flow-control windows allow.
func (t *Tunnel) readSocket() {
	buf := make([]byte, maxFrameDataBytes)
	for t.awaitCondition(func() bool { return t.out.bytes < min(t.sendWindow, t.out.budget.allowedWindowBytes()) }) {
		n, err := t.socket.Read(buf)
		if n > 0 {
			t.enqueueSegment(frameKindData, buf[:n])
		}
		if err == io.EOF {
			t.enqueueSegment(frameKindClose, nil)
			return
		}
		if err != nil {
			t.enqueueSegment(frameKindReset, nil)
			return
		}
	}
}

// writeSocket writes the received segments to the socket. drained is closed when readSocket has returned.
func (t *Tunnel) writeSocket(ctx context.Context, drained <-chan struct{}) {
	var f frame
	arrived := func() bool {
		if f = nil; len(t.in.segments) > 0 {
			f = t.in.segments[0]
		}
		return f != nil
	}
	for broken := false; t.awaitCondition(arrived); {
		switch {
		case broken:
		case f.kind() == frameKindClose:
			t.socket.CloseWrite()
		case f.kind() == frameKindReset:
			t.socket.Abort(ctx)
		default:
			if _, err := t.socket.Write(f.data()); err != nil {
				broken = true
				wait.For(ctx, splice.FlushTimeout, drained) // first read the peer's last data, such as an HTTP response that refuses an upload
				t.enqueueSegment(frameKindReset, nil)
			}
		}
		t.updateAndWakeWaiters(func() {
			t.in.dropBefore(t.in.first + 1)
			t.receiveWindow = min(t.receiveWindow+f.memoryCost(), maxWindowBytes)
			if t.unacked += f.memoryCost(); f.kind() != frameKindData {
				t.unacked += ackThresholdBytes // forces an acknowledgement, because the other end waits until its close or reset is acknowledged
			}
			t.closedIn = t.closedIn || f.kind() == frameKindClose && !broken
			t.resetIn = t.resetIn || f.kind() == frameKindReset
		})
	}
}
