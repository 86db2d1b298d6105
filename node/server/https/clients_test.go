package https

import (
	"net"
	"net/netip"
	"testing"
)

// arrival is a listener with one connection, and that connection.
type arrival struct {
	net.Listener
	net.Conn
	from             string
	accepted, closed bool
}

func (a *arrival) Accept() (net.Conn, error) {
	if a.accepted {
		return nil, net.ErrClosed
	}
	a.accepted = true
	return a, nil
}

func (a *arrival) Close() error { a.closed = true; return nil }

func (a *arrival) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(a.from), 1))
}

func TestOneClientLeavesRoom(t *testing.T) {
	t.Parallel()
	l := limitConnectionsPerClient(nil, 1)
	var open []net.Conn
	for _, step := range []struct {
		from    string
		refused bool
	}{{"192.0.2.1", false}, {"192.0.2.1", true}, {"192.0.2.2", false}, {"2001:db8::1", false}, {"2001:db8::2", true}, {"2001:db8:1::1", false}} {
		a := &arrival{from: step.from}
		l.Listener = a
		c, err := l.Accept()
		if (err != nil) != step.refused || a.closed != step.refused {
			t.Errorf("%+v: closed %v, %v", step, a.closed, err)
		}
		if err == nil {
			open = append(open, c, c) // net/http may close twice
		}
	}
	for _, c := range open {
		_ = c.Close()
	}
	if len(l.open) > 0 {
		t.Errorf("still counted: %v", l.open)
	}
}
