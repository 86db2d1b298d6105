package forward

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

// idleTimeBeforeParking is how long a direction of a connection must be idle before its goroutine ends, and epoll watches the socket instead.
const idleTimeBeforeParking = 100 * time.Millisecond

// connPairCopier copies between two connections like splice.Join, but keeps no goroutines while idle, whose stacks would double its memory.
type connPairCopier struct {
	ctx     context.Context
	parking *idleSocketPoller
	ends    [2]*splice.End
	tickets [2]int32         // each direction's id in the idleSocketPoller, indexed by the end that it reads
	ended   [2]chan struct{} // closed when the direction that reads this end has finished
	left    atomic.Int32     // number of unfinished directions
	done    func()
}

// copyBothDirections copies data between a stream and its client in both directions, and then calls done. It may return before done is called.
func (f *Forwarder) copyBothDirections(ctx context.Context, stream Stream, client net.Conn, done func()) {
	plain, _ := stream.(Plain)
	if !canWaitWithEpoll(plain.Conn) || !canWaitWithEpoll(client) {
		defer done()
		stream.Join(ctx, client)
		return
	}
	j := &connPairCopier{ctx: ctx, parking: f.parking()}
	for i, c := range []net.Conn{client, plain.Conn} {
		j.ends[i], j.tickets[i], j.ended[i] = splice.NewEnd(c), j.parking.tickets.Add(1), make(chan struct{})
		j.ends[i].LimitUnsent(maxUnsentBytes)
		_ = c.SetDeadline(time.Time{})
	}
	stop := context.AfterFunc(ctx, func() {
		for i, end := range j.ends {
			splice.Reset(end.Conn)
			j.parking.wake(j.tickets[i])
		}
	})
	j.done = func() { stop(); done() }
	j.left.Store(2)
	go j.copyDirection(1)
	j.copyDirection(0)
}

// canWaitWithEpoll reports whether c buffers no data of its own after a read timeout, so that epoll on its socket can tell when to read again.
func canWaitWithEpoll(c net.Conn) bool {
	switch c.(type) {
	case *net.TCPConn, *proxyTLSLink:
		return true
	}
	return false
}

func (j *connPairCopier) copyDirection(i int) {
	from, to := j.ends[i], j.ends[1-i]
	err := os.ErrDeadlineExceeded
	for n := int64(1); errors.Is(err, os.ErrDeadlineExceeded); {
		if n == 0 {
			j.parking.resumeWhenReadable(j.tickets[i], from.Conn.(syscall.Conn), func() { j.copyDirection(i) })
			return
		}
		_ = from.SetReadDeadline(time.Now().Add(idleTimeBeforeParking))
		if l, ok := from.Conn.(*proxyTLSLink); ok {
			n, err = l.WriteTo(to.Conn)
		} else {
			n, err = copyFromSocket(to.Conn, from.Conn.(syscall.Conn))
		}
	}
	close(j.ended[i])
	splice.PassEnd(j.ctx, to, from, err, j.ended[1-i])
	if j.left.Add(-1) > 0 {
		j.parking.wake(j.tickets[1-i]) // the other direction's socket may have been closed, which epoll does not report
		return
	}
	_, _ = from.Close(), to.Close()
	j.done()
}
