package address

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const siblingDialTimeout = 3 * time.Second

// DialFor connects to the instance with the given index behind the address name (HOST:PORT). If that instance currently gets no connections, it
// picks another, always the same one. Unlike a connection to the address, it does not wait for an instance. A container sees visitor as the source
// address. An invalid visitor stands for this node's address.
func (t *Table) DialFor(ctx context.Context, name string, index int, visitor netip.Addr) (net.Conn, error) {
	t.mu.Lock()
	a := t.addresses[name]
	t.mu.Unlock()
	if a == nil || a.door.path != "" || index < 0 {
		return nil, syscall.EHOSTDOWN
	}
	to, ok := a.targetByIndex(index)
	if !ok {
		return nil, syscall.EHOSTDOWN
	}
	a.mu.Lock()
	a.called = time.Now()
	a.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, siblingDialTimeout)
	defer cancel()
	from := a.door.at.Addr() // use the same source IP address as the node's proxy does
	client := from
	if visitor.IsValid() {
		client = clientConnInfo{from: visitor}.clientIPForContainer()
	}
	return splice.DialNear(ctx, func(ctx context.Context) (net.Conn, error) {
		if in := t.containerByID(to.ID); in != nil {
			return in.Dial(ctx, false, client, in.containerPorts[to.Port])
		}
		dialer := net.Dialer{KeepAlive: -1}
		if from.IsLoopback() { // the kernel would choose 127.0.0.1 as the source, which servers may trust
			dialer.LocalAddr = &net.TCPAddr{IP: from.AsSlice()}
		}
		return dialer.DialContext(ctx, "tcp", a.behind(to.Port).String())
	})
}

// Holds reports whether the address name (HOST:PORT) exists and would make a client wait, because no instance listens behind it.
func (t *Table) Holds(name string) bool {
	t.mu.Lock()
	a := t.addresses[name]
	t.mu.Unlock()
	if a == nil || a.door.path != "" {
		return false
	}
	_, listens := a.targetByIndex(0)
	return !listens
}

func (a *address) targetByIndex(index int) (Target, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.look(firstLook); len(a.leading) == 0 {
		return Target{}, false
	}
	i := slices.IndexFunc(a.leading, func(r route) bool { return r.Index == index })
	if i < 0 {
		i = index % len(a.leading)
	}
	return a.leading[i].Target, true
}
