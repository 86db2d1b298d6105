package gateway

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
)

// toNowhere lets no connection leave the container.
type toNowhere struct{ toLoopback }

func (toNowhere) Route(string, string, netip.AddrPort) (sockhook.Way, bool) {
	return sockhook.Way{}, false
}

// serveDNSCode answers one query by UDP and one by TCP with a response code, in the current network namespace.
func serveDNSCode(t *testing.T, at string, code byte) {
	udp, err := net.ListenPacket("udp4", at)
	check(t, err)
	tcp, err := net.Listen("tcp4", at)
	check(t, err)
	t.Cleanup(func() { udp.Close(); tcp.Close() })
	reply := make([]byte, dnsHeaderBytes)
	reply[dnsCodeOffset] = code
	go func() {
		if _, client, err := udp.ReadFrom(make([]byte, dnsHeaderBytes)); err == nil {
			_, _ = udp.WriteTo(reply, client)
		}
		if c, err := tcp.Accept(); err == nil {
			defer c.Close()
			_, _ = dnsConn{Conn: c}.receive()
			_ = dnsConn{Conn: c}.send(reply)
		}
	}()
}

func TestOwnNameServersAreAskedInTurn(t *testing.T) {
	t.Parallel()
	const nameError = 3
	servers := []netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.3"), netip.MustParseAddr("127.0.0.4")}
	g := openWith(t, toNowhere{}, Owner{NameServers: servers})
	g.Inside(func() {
		serveDNSCode(t, "127.0.0.3:53", dnsRefused)
		serveDNSCode(t, "127.0.0.4:53", nameError)
	})
	for _, datagrams := range []bool{true, false} {
		var c net.Conn
		var err error
		g.Inside(func() { c, err = net.Dial(networkName(datagrams), gatewayNameServer.String()) })
		check(t, err)
		check(t, c.SetDeadline(time.Now().Add(time.Minute)))
		client := dnsConn{c, datagrams}
		check(t, client.send(make([]byte, dnsHeaderBytes)))
		if reply, err := client.receive(); err != nil || reply[dnsCodeOffset] != nameError {
			t.Errorf("by %s: %v, %v", networkName(datagrams), reply, err)
		}
		c.Close()
	}
}
