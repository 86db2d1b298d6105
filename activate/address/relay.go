package address

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/types"
)

// relay forwards one connection to a target's instance port until it ends. If the target refuses it, it is held again.
func (a *address) relay(c held, to Target) {
	ctx, cancel := context.WithDeadline(a.t.ctx, c.until)
	defer cancel()
	if a.door.path != "" {
		a.t.past.relay(to.ID, 1)
		defer a.t.past.relay(to.ID, -1)
	}
	near, err := a.dial(ctx, c, to.Port)
	a.mu.Lock()
	if err != nil {
		defer a.mu.Unlock()
		if a.closed || !time.Now().Before(c.until) {
			a.refuse(c)
			return
		}
		a.held = append(a.held, c)
		a.tellWaiting()
		a.again.Reset(max(time.Since(c.since)/30, firstLook))
		return
	}
	<-a.slots
	a.relayed++
	a.mu.Unlock()
	if carried := join(a.t.ctx, c.stream, near.(stream)); a.door.path != "" || !a.t.traffic.byKernel() {
		a.t.traffic.add(a.door.at.Port(), carried)
	}
	<-a.t.slots
	a.t.joined.Add(1)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.relayed--
}

// Relayed returns how many connections the table has relayed to their end. Go keeps their pipes for later ones, until two
// garbage collections have passed.
func (t *Table) Relayed() uint64 { return t.joined.Load() }

// dial connects to the target with an instance port, for a client.
func (a *address) dial(ctx context.Context, c held, port int) (net.Conn, error) {
	if client, ok := c.stream.(*net.UnixConn); ok {
		return dialAs(ctx, client, types.InstanceSocket(a.door.path, port))
	}
	dialer := net.Dialer{KeepAlive: -1} // the instance is on this machine
	return dialer.DialContext(ctx, "tcp", a.behind(port).String())
}

// join copies in both directions until both have ended. It forwards a close as a close and a reset as a reset. a is the client.
func join(ctx context.Context, a, b stream) Traffic {
	carried := Traffic{Connections: 1}
	defer context.AfterFunc(ctx, func() { reset(a); reset(b) })()
	var back sync.WaitGroup
	back.Go(func() { carried.Sent = pass(a, b) })
	carried.Received = pass(b, a)
	back.Wait()
	_ = a.Close()
	_ = b.Close()
	return carried
}

// pass copies with splice until from has ended, and returns the number of bytes.
func pass(to, from stream) uint64 {
	n, err := io.Copy(to, from)
	if err == nil {
		_ = to.CloseWrite()
		return uint64(n)
	}
	for range 100 { // deliver the data that came before the reset, as a direct connection would
		if unsent(to) == 0 {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	reset(to)
	reset(from)
	return uint64(n)
}

// unsent returns how many bytes the peer has not acknowledged yet; 0 for a dead connection.
func unsent(c stream) (n int) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return n
}

// reset closes a connection so that the other side sees an error: an orderly end would look like an empty answer.
func reset(c stream) {
	if tcp, ok := c.(*net.TCPConn); ok { // a Unix socket has no reset
		_ = tcp.SetLinger(0)
	}
	_ = c.Close()
}
