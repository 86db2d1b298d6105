package address

import (
	"context"
	"net"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// relay forwards one connection to a target's instance port until it ends. If the target refuses it, it is held again.
func (a *address) relay(c held, to Target) {
	ctx, cancel := context.WithDeadline(a.t.ctx, c.until)
	defer cancel()
	in := a.t.containerByID(to.ID)
	near, err := a.dial(ctx, c, in, to.Port)
	if a.door.path != "" {
		defer a.t.past.relay(to.ID, -1)
	} else {
		a.t.past.relay(to.ID, -1) // the kernel lists it now
	}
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
	if in != nil {
		defer a.mu.Unlock()
		a.relayToContainer(in, c, near)
		return
	}
	a.relayed++
	a.mu.Unlock()
	carried := Traffic{Connections: 1}
	carried.Sent, carried.Received = splice.Join(a.t.ctx, c.stream, near)
	if a.door.path != "" || !a.t.traffic.byKernel() {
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
func (a *address) dial(ctx context.Context, c held, in *containerTarget, port int) (net.Conn, error) {
	if client, ok := c.stream.(*net.UnixConn); ok {
		return dialAs(ctx, client, types.InstanceSocket(a.door.path, port))
	}
	return splice.DialNear(ctx, func(ctx context.Context) (net.Conn, error) {
		if in != nil {
			return in.Dial(ctx, false, clientConnInfoOf(c).clientIPForContainer(), in.containerPorts[port])
		}
		dialer := net.Dialer{KeepAlive: -1} // the instance is on this machine
		return dialer.DialContext(ctx, "tcp", a.behind(port).String())
	})
}
