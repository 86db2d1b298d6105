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

const siblingTimeout = 3 * time.Second

// DialSibling connects to the target with an index, among those that get the connections of the address HOST:PORT. If that gets
// none now, one of the others stands in, always the same. It does not wait for a target, as the address itself would.
func (t *Table) DialSibling(ctx context.Context, name string, index int) (net.Conn, error) {
	return t.DialFor(ctx, name, index, netip.Addr{})
}

// DialFor is DialSibling for a visitor of another node, whose address a container then sees. An invalid one stands for this node.
func (t *Table) DialFor(ctx context.Context, name string, index int, visitor netip.Addr) (net.Conn, error) {
	t.mu.Lock()
	a := t.addresses[name]
	t.mu.Unlock()
	if a == nil || a.door.path != "" || index < 0 {
		return nil, syscall.EHOSTDOWN
	}
	to, ok := a.sibling(index)
	if !ok {
		return nil, syscall.EHOSTDOWN
	}
	ctx, cancel := context.WithTimeout(ctx, siblingTimeout)
	defer cancel()
	from := a.door.at.Addr() // as the proxy's own connections
	client := from
	if visitor.IsValid() {
		client = visit{from: visitor}.source()
	}
	return splice.DialNear(ctx, func(ctx context.Context) (net.Conn, error) {
		if in := t.container(to.ID); in != nil {
			return in.Dial(ctx, false, client, in.inside[to.Port])
		}
		dialer := net.Dialer{KeepAlive: -1}
		if from.IsLoopback() { // the kernel would choose 127.0.0.1, which servers may trust
			dialer.LocalAddr = &net.TCPAddr{IP: from.AsSlice()}
		}
		return dialer.DialContext(ctx, "tcp", a.behind(to.Port).String())
	})
}

// Holds reports whether the address HOST:PORT exists, and no target listens behind it.
func (t *Table) Holds(name string) bool {
	t.mu.Lock()
	a := t.addresses[name]
	t.mu.Unlock()
	if a == nil || a.door.path != "" {
		return false
	}
	_, listens := a.sibling(0)
	return !listens
}

func (a *address) sibling(index int) (Target, bool) {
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
