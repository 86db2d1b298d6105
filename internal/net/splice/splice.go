// Package splice forwards connections so that each side sees how the other ended: a close as a close, a half-close as a half-close, and anything else
// as a reset. An interrupted transfer must never look complete.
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
	// FlushTimeout is how long a reset is delayed so that the data sent before it can be delivered.
	FlushTimeout      = time.Second
	flushPollInterval = 10 * time.Millisecond
)

// End is one side of a forwarded connection.
type End struct {
	net.Conn
	shut atomic.Bool // true once CloseWrite has half-closed the connection
}

// Guard makes the kernel reset c if this process dies. Otherwise the kernel would close c cleanly, and a partial transfer would look complete.
func Guard(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok { // only TCP; a Unix socket cannot be reset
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

// NewEnd wraps c, and calls Guard so that c is reset unless the End is closed cleanly.
func NewEnd(c net.Conn) *End {
	Guard(c)
	return &End{Conn: c}
}

// Read returns io.EOF only if the peer closed cleanly, and ECONNRESET after a reset.
func (e *End) Read(b []byte) (int, error) {
	n, err := e.Conn.Read(b)
	if err == io.EOF && e.wasReset() {
		err = syscall.ECONNRESET
	}
	return n, err
}

// wasReset reports whether the connection ended with a reset. The kernel reports a reset only once: if a write got the error, reads see a plain EOF.
func (e *End) wasReset() bool { return e.isTCPClosed() && !e.shut.Load() }

func (e *End) isTCPClosed() (dead bool) {
	e.withFD(func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		dead = err == nil && info.State == unix.BPF_TCP_CLOSE
	})
	return dead
}

// CloseWrite half-closes the connection: it ends the sending direction.
func (e *End) CloseWrite() {
	e.shut.Store(true)
	if c, ok := e.Conn.(interface{ CloseWrite() error }); ok {
		_ = c.CloseWrite() // if the connection is broken, the next read reports it
	}
}

// Close closes the connection cleanly. Data that was already written is still delivered.
func (e *End) Close() error {
	if tcp, ok := e.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(-1)
	}
	return e.Conn.Close()
}

// Abort waits briefly until the data written so far is delivered, as on a direct connection, and then resets the connection.
func (e *End) Abort(ctx context.Context) {
	wait.Retry(ctx, FlushTimeout, flushPollInterval, func() bool {
		unsent := 0
		e.withFD(func(fd int) { unsent, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
		return unsent == 0 || e.isTCPClosed()
	})
	Reset(e.Conn)
}

// LimitUnsent limits the data that the kernel buffers for a peer that does not read. Data in flight does not count.
func (e *End) LimitUnsent(bytes int) {
	e.withFD(func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
}

func (e *End) withFD(f func(fd int)) {
	if c, ok := e.Conn.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}

// Join copies between a and b until both directions have ended, closes both, and returns the bytes sent to each. When ctx ends, both are reset.
func Join(ctx context.Context, a, b net.Conn) (toA, toB uint64) {
	endA, endB := NewEnd(a), NewEnd(b)
	defer context.AfterFunc(ctx, func() { Reset(a); Reset(b) })()
	var back sync.WaitGroup
	doneA, doneB := make(chan struct{}), make(chan struct{})
	back.Go(func() { toA = copyDirection(ctx, endA, endB, doneA, doneB) })
	toB = copyDirection(ctx, endB, endA, doneB, doneA)
	back.Wait()
	_ = endA.Close()
	_ = endB.Close()
	return toA, toB
}

// copyDirection copies one direction and then closes done. other is the opposite direction's done channel.
func copyDirection(ctx context.Context, to, from *End, done chan<- struct{}, other <-chan struct{}) uint64 {
	n, err := io.Copy(to.Conn, from.Conn) // pass the bare sockets, so that io.Copy can use splice(2)
	close(done)
	PassEnd(ctx, to, from, err, other)
	return uint64(n)
}

// PassEnd propagates the end of one direction, whose copy returned err, as a half-close or a reset. other is closed when the opposite copy ends.
func PassEnd(ctx context.Context, to, from *End, err error, other <-chan struct{}) {
	if err == nil && !from.wasReset() {
		to.CloseWrite()
		return
	}
	if to.isTCPClosed() { // first forward the peer's last data, such as an HTTP response that refuses an upload
		wait.For(ctx, FlushTimeout, other)
	}
	to.Abort(ctx)
	from.Abort(ctx)
}
