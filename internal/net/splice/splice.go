// Package splice forwards connections so that each side sees how the other ended: a close as a close, a half-close as a
// half-close, and anything else as a reset. A transfer that broke off must never look complete.
package splice

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	// FlushTimeout is how long a reset waits for the data that came before it.
	FlushTimeout = time.Second
	flushPoll    = 10 * time.Millisecond
)

// End is one side of a forwarded connection.
type End struct {
	net.Conn
	shut atomic.Bool // CloseWrite was called
}

// Guard makes the kernel reset c if this process dies. Without it the kernel would close c in order.
func Guard(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok { // a Unix socket has no reset
		_ = tcp.SetLinger(0)
	}
}

// Reset closes c so that its peer sees an error.
func Reset(c net.Conn) {
	Guard(c)
	if stream, ok := c.(interface{ Reset() }); ok {
		stream.Reset()
	}
	_ = c.Close()
}

// NewEnd guards c until the End is closed.
func NewEnd(c net.Conn) *End {
	Guard(c)
	return &End{Conn: c}
}

// Read returns io.EOF only after an orderly end.
func (e *End) Read(b []byte) (int, error) {
	n, err := e.Conn.Read(b)
	if err == io.EOF && e.wasReset() {
		err = syscall.ECONNRESET
	}
	return n, err
}

// wasReset tells a reset from a close. The kernel reports a reset only once: if a write got it, reads find a plain end.
func (e *End) wasReset() bool { return e.dead() && !e.shut.Load() }

// dead reports whether TCP has ended in both directions.
func (e *End) dead() (dead bool) {
	e.control(func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		dead = err == nil && info.State == unix.BPF_TCP_CLOSE
	})
	return dead
}

// CloseWrite ends the sending direction.
func (e *End) CloseWrite() {
	e.shut.Store(true)
	if c, ok := e.Conn.(interface{ CloseWrite() error }); ok {
		_ = c.CloseWrite() // the reader learns of a broken connection
	}
}

// Close ends the connection in order. Data written before are still delivered.
func (e *End) Close() error {
	if tcp, ok := e.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(-1)
	}
	return e.Conn.Close()
}

// Abort delivers the data written so far, as a direct connection would, and then resets.
func (e *End) Abort(ctx context.Context) {
	wait.Retry(ctx, FlushTimeout, flushPoll, func() bool {
		unsent := 0
		e.control(func(fd int) { unsent, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
		return unsent == 0 || e.dead()
	})
	Reset(e.Conn)
}

// LimitUnsent bounds the kernel's memory for a peer that does not read. Data in flight do not count.
func (e *End) LimitUnsent(bytes int) {
	e.control(func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
}

// control calls f if the connection is an open socket.
func (e *End) control(f func(fd int)) {
	if c, ok := e.Conn.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}

// Join copies in both directions until both have ended, closes a and b, and returns how many bytes each was sent. The
// end of ctx resets both.
func Join(ctx context.Context, a, b net.Conn) (toA, toB uint64) {
	endA, endB := NewEnd(a), NewEnd(b)
	defer context.AfterFunc(ctx, func() { Reset(a); Reset(b) })()
	var back sync.WaitGroup
	doneA, doneB := make(chan struct{}), make(chan struct{})
	back.Go(func() { toA = pass(ctx, endA, endB, doneA, doneB) })
	toB = pass(ctx, endB, endA, doneB, doneA)
	back.Wait()
	_ = endA.Close()
	_ = endB.Close()
	return toA, toB
}

// pass copies one direction and then closes done. other is the done of the opposite direction.
func pass(ctx context.Context, to, from *End, done chan<- struct{}, other <-chan struct{}) uint64 {
	n, err := io.Copy(to.Conn, from.Conn) // bare sockets, for splice(2)
	close(done)
	PassEnd(ctx, to, from, err, other)
	return uint64(n)
}

// PassEnd passes on the end of one direction, whose copying has returned err. other is closed when the opposite copying has returned.
func PassEnd(ctx context.Context, to, from *End, err error, other <-chan struct{}) {
	if err == nil && !from.wasReset() {
		to.CloseWrite()
		return
	}
	if to.dead() { // its last words may be unread, such as the refusal of an upload
		wait.For(ctx, FlushTimeout, other)
	}
	to.Abort(ctx)
	from.Abort(ctx)
}
