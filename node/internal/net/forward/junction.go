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

// parkAfter is how long a direction without data keeps its goroutine, at least.
const parkAfter = 100 * time.Millisecond

// junction is splice.Join without goroutines for idle directions. Their stacks would be half of a connection's memory.
type junction struct {
	ctx     context.Context
	parking *parking
	ends    [2]*splice.End
	tickets [2]int32         // in parking, by the end that is read
	ended   [2]chan struct{} // likewise
	left    atomic.Int32     // directions
	done    func()
}

// join forwards between a stream and its client, and then calls done. It may return before that.
func (f *Forwarder) join(ctx context.Context, stream Stream, client net.Conn, done func()) {
	plain, _ := stream.(Plain)
	if !parkable(plain.Conn) || !parkable(client) {
		defer done()
		stream.Join(ctx, client)
		return
	}
	j := &junction{ctx: ctx, parking: f.parking()}
	for i, c := range []net.Conn{client, plain.Conn} {
		j.ends[i], j.tickets[i], j.ended[i] = splice.NewEnd(c), j.parking.tickets.Add(1), make(chan struct{})
		j.ends[i].LimitUnsent(maxUnsent)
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
	go j.pass(1)
	j.pass(0)
}

// parkable reports whether all that c has yet to yield after a timeout is in its socket.
func parkable(c net.Conn) bool {
	switch c.(type) {
	case *net.TCPConn, *link:
		return true
	}
	return false
}

// pass copies from one end until that is idle or has ended.
func (j *junction) pass(i int) {
	from, to := j.ends[i], j.ends[1-i]
	err := os.ErrDeadlineExceeded
	for n := int64(1); errors.Is(err, os.ErrDeadlineExceeded); {
		if n == 0 {
			j.parking.park(j.tickets[i], from.Conn.(syscall.Conn), func() { j.pass(i) })
			return
		}
		_ = from.SetReadDeadline(time.Now().Add(parkAfter))
		if l, ok := from.Conn.(*link); ok {
			n, err = l.WriteTo(to.Conn)
		} else {
			n, err = pump(to.Conn, from.Conn.(syscall.Conn))
		}
	}
	close(j.ended[i])
	splice.PassEnd(j.ctx, to, from, err, j.ended[1-i])
	if j.left.Add(-1) > 0 {
		j.parking.wake(j.tickets[1-i]) // its socket may be closed now
		return
	}
	_, _ = from.Close(), to.Close()
	j.done()
}
