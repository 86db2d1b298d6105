package gateway

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// toLoopback leads every address to the same port of the test's servers.
type toLoopback struct{}

func (toLoopback) Route(_, _ string, asked netip.AddrPort) (sockhook.Way, bool) {
	return sockhook.Way{To: netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), asked.Port())}, true
}

func (toLoopback) NodePort(localsock.Protocol, netip.AddrPort, string) sockhook.NodePort {
	return sockhook.PortOpen
}

func (toLoopback) Presence(string, string, netip.Addr) routing.Presence { return routing.Presence{} }

var check = testkit.Check

func open(t testing.TB) *Gateway { return openWith(t, toLoopback{}, Owner{}) }

func openWith(t testing.TB, rules Rules, o Owner) *Gateway {
	t.Helper()
	testkit.NeedNamespaces(t)
	ns, err := newNamespace()
	check(t, err)
	defer ns.Close()
	g, err := NewSet(rules, func(_, line string) { t.Log(line) }).Open(o, ns)
	check(t, err)
	t.Cleanup(g.close)
	return g
}

func dialFrom(t testing.TB, g *Gateway, server net.Addr) (c net.Conn, err error) {
	_, port, _ := net.SplitHostPort(server.String())
	g.Inside(func() { c, err = net.DialTimeout(server.Network(), "240.0.0.1:"+port, time.Minute) })
	if err == nil {
		check(t, c.SetDeadline(time.Now().Add(time.Minute)))
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func TestStreamsEndAsTheirPeersEndThem(t *testing.T) {
	t.Parallel()
	g := open(t)
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	sent := make([]byte, 8<<20)
	rand.Read(sent)
	for _, reset := range []bool{false, true} {
		c, err := dialFrom(t, g, l.Addr())
		check(t, err)
		server, err := l.AcceptTCP()
		check(t, err)
		go func() {
			defer server.Close()
			if all, _ := io.ReadAll(server); reset {
				_ = server.SetLinger(0)
			} else {
				_, _ = server.Write(all)
			}
		}()
		_, err = c.Write(sent)
		check(t, errors.Join(err, c.(*net.TCPConn).CloseWrite()))
		if got, err := io.ReadAll(c); (err != nil) != reset || !reset && !bytes.Equal(got, sent) {
			t.Errorf("reset %v: %d bytes, %v", reset, len(got), err)
		}
	}
	l.Close()
	if _, err := dialFrom(t, g, l.Addr()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("where nobody listens: %v", err)
	}
}

func TestDatagramsAreAnswered(t *testing.T) {
	t.Parallel()
	server, err := net.ListenPacket("udp4", "127.0.0.1:0")
	check(t, err)
	defer server.Close()
	c, err := dialFrom(t, open(t), server.LocalAddr())
	check(t, errors.Join(err, server.SetDeadline(time.Now().Add(time.Minute))))
	buf := make([]byte, maxDatagramBytes)
	for _, size := range []int{9000, 1, 9000} {
		_, err := c.Write(buf[:size])
		check(t, err)
		n, client, err := server.ReadFrom(buf)
		check(t, err)
		_, _ = server.WriteTo(buf[:n], client)
		if n, err := c.Read(buf); n != size {
			t.Fatalf("%d of %d bytes: %v", n, size, err)
		}
	}
}

func TestDatagramsToAnEndedContainerFail(t *testing.T) {
	t.Parallel()
	g := open(t)
	c, err := g.Dial(t.Context(), true, netip.Addr{}, 53)
	check(t, err)
	defer c.Close()
	g.close()
	if _, err := c.Write([]byte("query")); !errors.Is(err, syscall.ENETUNREACH) {
		t.Errorf("the proxy would keep this flow: %v", err)
	}
}

func TestContainerSeesItsClient(t *testing.T) {
	t.Parallel()
	g := open(t)
	var l net.Listener
	check(t, inNamespace(g.inner, func() (err error) { l, err = net.Listen("tcp4", ":80"); return err }))
	defer l.Close()
	gateway := routing.GatewayAddress.String()
	for client, want := range map[string]string{"192.0.2.7": "192.0.2.7", "127.0.0.1": gateway, "2001:db8::1": gateway} {
		c, err := g.Dial(t.Context(), false, netip.MustParseAddr(client), 80)
		check(t, err)
		accepted, err := l.Accept()
		check(t, err)
		if got := accepted.RemoteAddr().(*net.TCPAddr).IP.String(); got != want {
			t.Errorf("%s seems to be %s", client, got)
		}
		check(t, errors.Join(c.Close(), accepted.Close()))
	}
	if _, err := g.Dial(t.Context(), false, netip.Addr{}, 81); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("where nobody listens: %v", err)
	}
}

func TestNoRouteLeadsToTheMachinesLoopback(t *testing.T) {
	t.Parallel()
	g := &Gateway{set: NewSet(sockhook.New(), nil), Host: "192.0.2.1"}
	for asked, want := range map[string]string{"127.0.0.1:80": "", "0.0.0.0:80": "", "224.0.0.1:80": "", "172.29.254.249:80": "192.0.2.1:80", "192.0.2.9:80": "192.0.2.9:80"} {
		if way, ok := g.routeConnection(netip.MustParseAddrPort(asked)); ok != (want != "") || ok && way.To.String() != want {
			t.Errorf("%s: %v, %v", asked, way.To, ok)
		}
	}
}

func TestNoRouteLeadsToLinkLocalAddresses(t *testing.T) {
	t.Parallel()
	g := &Gateway{set: NewSet(toLoopback{}, nil)}
	for asked, want := range map[string]bool{"169.254.0.1:80": false, "169.254.255.254:53": false, "[::ffff:169.254.3.4]:80": false, "10.0.0.1:80": true} {
		if _, allowed := g.routeConnection(netip.MustParseAddrPort(asked)); allowed != want {
			t.Errorf("%s is allowed: %v", asked, allowed)
		}
	}
}

func FuzzRefusal(f *testing.F) {
	f.Add([]byte("E123456789abcdefghijklmnopqrstuvwxyzABCDEFG"))
	f.Fuzz(func(t *testing.T, packet []byte) {
		if syn := tcpPacket(packet); syn.isValid() {
			r := syn.buildRSTReply()
			if r.setChecksum(); r.endpoints() != (endpointPair{syn.endpoints().to, syn.endpoints().from}) {
				t.Errorf("%v answers %v", r.endpoints(), syn.endpoints())
			}
		}
	})
}
