package sockhook

import (
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
)

func connectionOf(c net.Conn) routing.Connection {
	return routing.Connection{From: netip.MustParseAddrPort(c.LocalAddr().String()), To: netip.MustParseAddrPort(c.RemoteAddr().String()),
		Datagrams: c.LocalAddr().Network() == "udp"}
}

func TestSenderIsKnownByItsSocket(t *testing.T) {
	l := shopLab(t)
	l.as(keeper).serve(":80")
	expect := func(c routing.Connection, want routing.Sender) {
		t.Helper()
		if got := l.Sender(c); got != want {
			t.Errorf("%+v comes from %s, want %s", c, got, want)
		}
	}
	for role, want := range map[string]routing.Sender{"shop": "shop", machine: routing.SenderMachine} {
		l.as(role)
		for _, network := range []string{"tcp", "udp"} {
			for _, to := range []string{"10.9.0.1:80", "127.0.0.1:80", "[fd09::1]:80"} {
				c, err := l.dial(network, to, patience)
				l.must(err)
				seen := connectionOf(c)
				expect(seen, want)
				seen.From = netip.AddrPortFrom(netip.MustParseAddr("10.9.0.7"), seen.From.Port()) // behind a NAT
				expect(seen, want)
				l.must(c.Close())
			}
		}
		expect(connectionOf(l.connect6(unix.SOCK_STREAM, "10.9.0.1:80")), want)
	}

	// A service that closes its socket before the ingress asks must not pass for the machine.
	c, err := l.as("shop").dial("tcp", "10.9.0.1:80", patience)
	l.must(err, c.Close())
	if got := l.Sender(connectionOf(c)); got != "shop" && got != routing.SenderUnknown {
		t.Errorf("a closed connection comes from %s", got)
	}
}

func TestNodePortsAreThoseOfTheMachinesPrograms(t *testing.T) {
	l, table := shopLab(t), shopTable()
	table.CloseNodePorts = true
	l.must(l.Set(table), ip("address add 10.9.1.1/24 dev wire"))
	l.as(keeper).serve("10.9.0.1:80")
	l.as("shop").serve(":81")
	l.as(machine).serve("10.9.1.1:80")
	l.serve(":82")
	for to, want := range map[string]NodePort{"10.9.0.1:80": PortOpen, "10.9.1.1:81": PortOpen, "10.9.0.2:82": PortOpen,
		"10.9.1.1:80": PortClosed, "10.9.0.1:82": PortClosed, "10.9.1.1:82": PortClosed, "10.9.0.1:83": PortUnused} {
		for _, protocol := range []localsock.Protocol{localsock.TCP, localsock.UDP} {
			if got := l.NodePort(protocol, netip.MustParseAddrPort(to), "10.9.0.1"); got != want {
				t.Errorf("%s by %s: got %d, want %d", to, protocol, got, want)
			}
		}
	}
}
