package gateway

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestIPv6LeadsOut(t *testing.T) {
	t.Parallel()
	for _, own := range []state.ContainerAddresses{{}, {Cluster: netip.MustParseAddr("172.29.128.5")}} {
		g := openWith(t, toLoopback{}, Owner{IPv6: true, Addresses: own})
		dial := func(host string, server net.Addr) (c net.Conn, err error) {
			_, port, _ := net.SplitHostPort(server.String())
			g.Inside(func() { c, err = net.DialTimeout(server.Network(), net.JoinHostPort(host, port), time.Minute) })
			return c, err
		}
		tcp, err := net.Listen("tcp4", "127.0.0.1:0")
		check(t, err)
		udp, err := net.ListenPacket("udp4", "127.0.0.1:0")
		check(t, err)
		for _, host := range []string{"2001:db8::1", "192.0.2.1"} {
			c, err := dial(host, tcp.Addr())
			check(t, err)
			c.Close()
			c, err = dial(host, udp.LocalAddr())
			check(t, err)
			_, err = c.Write([]byte("x"))
			check(t, errors.Join(err, udp.SetDeadline(time.Now().Add(time.Minute)), c.SetDeadline(time.Now().Add(time.Minute))))
			_, client, err := udp.ReadFrom(make([]byte, 1))
			check(t, err)
			_, _ = udp.WriteTo([]byte("y"), client)
			_, err = c.Read(make([]byte, 1))
			check(t, errors.Join(err, c.Close()))
		}
		check(t, errors.Join(tcp.Close(), udp.Close()))
		if _, err := dial("2001:db8::1", tcp.Addr()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("where nobody listens: %v", err)
		}
	}
}

func TestBlockedIPv6Addresses(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]bool{"fd00:ec2::254": true, "::ffff:127.0.0.1": true, "fd15:0:0:15::1": true, "fd00::1": false, "192.0.2.1": false} {
		if isBlockedIPv6(netip.MustParseAddr(address)) != want {
			t.Errorf("%s: want %v", address, want)
		}
	}
}
