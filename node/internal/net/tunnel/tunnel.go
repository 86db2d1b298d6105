// Package tunnel carries a TCP connection between two nodes, over streams that may break and be replaced.
//
// Each end turns what its socket yields into numbered segments, and keeps them until the other end has written them to
// its own socket. So a new stream continues where the last one broke. An end always reads its stream, so a socket that
// is stalled takes nothing from the window that the streams of a QUIC connection share.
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

// Tunnel is one end of a connection. Run serves its socket, and Carry its current stream.
type Tunnel struct {
	socket *splice.End
	done   chan struct{} // closed when nothing is left to send or to receive

	mu      sync.Mutex // guards what follows
	changed sync.Cond
	carrier *carrier // nil between streams
	out, in queue
	allowed int // the window that the other end gave
	offered int // the window for the other end; it grows with what the socket takes
	unacked int // bytes delivered since the last acknowledgement

	closedOut, closedIn bool // a close was queued; was delivered
	resetOut, resetIn   bool // the same for a reset
	begun, ended        bool // it has had a stream; done is closed
}

// New returns the Tunnel of a socket. The caller must call Run.
func New(socket net.Conn, b *Budget) *Tunnel {
	t := &Tunnel{socket: splice.NewEnd(socket), done: make(chan struct{}), out: queue{budget: b}, in: queue{budget: b}, allowed: firstWindow, offered: firstWindow}
	t.changed.L = &t.mu
	t.socket.LimitUnsent(firstWindow)
	return t
}

// Done is closed when the tunnel needs no stream any more.
func (t *Tunnel) Done() <-chan struct{} { return t.done }

// Abort gives the tunnel up. An unfinished connection is reset.
func (t *Tunnel) Abort() { t.update(t.end) }

// Run forwards until the connection is over, and closes the socket. The end of ctx resets both sides.
func (t *Tunnel) Run(ctx context.Context) {
	var work sync.WaitGroup
	drained := make(chan struct{})
	work.Go(func() { t.collect(); close(drained) })
	work.Go(func() { t.deliver(ctx, drained) })
	wait.Until(ctx, time.Time{}, t.done)
	if ctx.Err() != nil {
		t.enqueue(kindReset, nil)
		wait.For(context.WithoutCancel(ctx), splice.FlushTimeout, t.done)
		t.Abort()
	}
	splice.Reset(t.socket.Conn) // has no effect after an orderly close
	work.Wait()
	t.update(func() {
		t.in.dropBefore(t.in.next())
		t.out.dropBefore(t.out.next())
	})
}

// update changes the tunnel under its lock, and draws the consequences.
func (t *Tunnel) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	closed := t.closedIn && t.closedOut
	if closed {
		_ = t.socket.Close()
	}
	told := t.unacked == 0 && (t.carrier == nil || !t.carrier.acking)
	cutOff := t.begun && t.carrier == nil // a reset does not wait for a stream: the other end finds the tunnel gone
	if sent := len(t.out.segments) == 0; t.resetOut && (sent || cutOff) || told && (t.resetIn || closed && sent) {
		t.end()
	}
	t.changed.Broadcast()
}

// end is called with mu held.
func (t *Tunnel) end() {
	if !t.ended {
		t.ended = true
		t.detach()
		close(t.done)
	}
}

// await waits until ready, which is called with mu held, reports true. It returns false if the tunnel ends first.
func (t *Tunnel) await(ready func() bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for !t.ended && !ready() {
		t.changed.Wait()
	}
	return !t.ended
}

func (t *Tunnel) enqueue(k kind, data []byte) {
	f := newFrame(k, 0, len(data), data)
	t.update(func() {
		if !t.resetOut {
			t.out.push(f)
			t.closedOut, t.resetOut = t.closedOut || k == kindClose, k == kindReset
		}
	})
}

// collect reads the socket to its end, as fast as the windows allow.
func (t *Tunnel) collect() {
	buf := make([]byte, maxData)
	for t.await(func() bool { return t.out.bytes < min(t.allowed, t.out.budget.window()) }) {
		n, err := t.socket.Read(buf)
		if n > 0 {
			t.enqueue(kindData, buf[:n])
		}
		if err == io.EOF {
			t.enqueue(kindClose, nil)
			return
		}
		if err != nil {
			t.enqueue(kindReset, nil)
			return
		}
	}
}

// deliver writes the other end's segments to the socket. drained is closed when collect has ended.
func (t *Tunnel) deliver(ctx context.Context, drained <-chan struct{}) {
	var f frame
	arrived := func() bool {
		if f = nil; len(t.in.segments) > 0 {
			f = t.in.segments[0]
		}
		return f != nil
	}
	for broken := false; t.await(arrived); {
		switch {
		case broken:
		case f.kind() == kindClose:
			t.socket.CloseWrite()
		case f.kind() == kindReset:
			t.socket.Abort(ctx)
		default:
			if _, err := t.socket.Write(f.data()); err != nil {
				broken = true
				wait.For(ctx, splice.FlushTimeout, drained) // its last words may be unread, such as the refusal of an upload
				t.enqueue(kindReset, nil)
			}
		}
		t.update(func() {
			t.in.dropBefore(t.in.first + 1)
			t.offered = min(t.offered+f.cost(), maxWindow)
			if t.unacked += f.cost(); f.kind() != kindData {
				t.unacked += ackEvery // the other end waits for this one
			}
			t.closedIn = t.closedIn || f.kind() == kindClose && !broken
			t.resetIn = t.resetIn || f.kind() == kindReset
		})
	}
}
