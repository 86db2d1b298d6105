package sockhook

import (
	"net"
	"net/netip"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
)

func hostsLab(t *testing.T) *lab {
	l, table := shopLab(t), shopTable()
	table.Node, table.Hosts = "here", map[string][]netip.Addr{
		"here": {netip.MustParseAddr("10.9.0.1"), netip.MustParseAddr("fd09::1")},
		"far":  {netip.MustParseAddr("10.9.0.2"), netip.MustParseAddr("fd09::2")},
	}
	l.must(l.Set(table))
	return l
}

// dialFor connects as a user who asks for a node's tag.
func (l *lab) dialFor(node string, uid uintptr, to string) (c net.Conn) {
	d := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, int(routing.NodeTag(node)))
		})
	}}
	l.must(ownthread.Run(func() (err error) {
		if _, _, errno := unix.RawSyscall(unix.SYS_SETUID, uid, 0, 0); errno != 0 {
			return errno
		}
		c, err = d.Dial("tcp", to)
		return err
	}))
	return c
}

func hostOf(a net.Addr) string { return a.(*net.TCPAddr).IP.String() }

func TestServerSeesTheHostOfItsClient(t *testing.T) {
	l := hostsLab(t)
	both, only4 := l.as("shop").serve(":8000"), l.serve("10.9.0.1:8002")
	for _, k := range []struct {
		role, node string
		uid        uintptr
		server     server
		to, want   string
	}{
		{keeper, "far", handoff.UID, only4, "10.9.0.1:8002", "10.9.0.2"},
		{keeper, "far", handoff.UID, both, localPort, "10.9.0.2"},
		{keeper, "far", handoff.UID, both, "[fd09::1]:8000", "fd09::2"},
		{machine, "far", 0, both, localPort, "10.9.0.2"}, // the agent
		{keeper, "unknown", handoff.UID, both, localPort, "10.9.0.1"},
		{keeper, "far", 1000, both, localPort, "10.9.0.1"},
		{machine, "far", handoff.UID, both, localPort, "10.9.0.1"},
		{"shop", "far", 0, both, localPort, "10.9.0.1"},
	} {
		client := l.as(k.role).dialFor(k.node, k.uid, k.to)
		accepted, err := k.server.Accept()
		l.must(err, client.Close())
		file, err := accepted.(*net.TCPConn).File()
		l.must(err)
		later, err := net.FileConn(file) // calls getpeername
		l.must(err)
		if hostOf(accepted.RemoteAddr()) != k.want || hostOf(later.RemoteAddr()) != k.want {
			t.Errorf("%+v: the client is %s, and later %s", k, accepted.RemoteAddr(), later.RemoteAddr())
		}
		l.must(later.Close(), file.Close(), accepted.Close())
	}
}

func TestClientSeesItsOwnHost(t *testing.T) {
	l := hostsLab(t)
	l.as(keeper).serve(":7000")
	l.as("shop").serve(":9000")
	for to, want := range map[string]string{remotePort: "10.9.0.1", remoteName: "10.9.0.1", remoteIP6: "fd09::1", "127.0.0.1:9000": "127.0.0.1"} {
		c, err := l.dial("tcp", to, patience)
		l.must(err)
		if got, got6 := hostOf(c.LocalAddr()), hostOf(l.connect6(unix.SOCK_STREAM, to).LocalAddr()); got != want || got6 != want {
			t.Errorf("a client of %s is at %s, with an IPv6 socket at %s; want %s", to, got, got6, want)
		}
	}
}

func TestRefusedRouteStillTakesDatagrams(t *testing.T) {
	l, table := shopLab(t), shopTable()
	front := l.as(keeper).serve(frontAddress)
	table.Refused = map[routing.RouteID]bool{2: true}
	l.must(l.Set(table))
	l.as("shop").fails(remotePort, unix.ECONNREFUSED)
	l.send(l.socket("udp", ":0"), remotePort, front.udp, true)
	l.must(l.Set(shopTable()))
	l.reaches(front, true, remotePort)
}

func TestRoutesOfContainers(t *testing.T) {
	newLab(t) // gives this node the address 10.9.0.1
	shop := routing.Systems{"shop"}
	table := Table{Closed: []routing.ClosedPort{{Host: "10.9.0.1", Port: 80, Systems: shop, Apart: []string{"web"}}, {Host: "n1.example", Port: 81, Systems: shop, Apart: []string{"web"}}},
		Redirects: []routing.Redirect{{From: netip.MustParseAddrPort("240.0.0.1:0"), Systems: shop, Slot: 3, FrontPort: 99, Apart: []string{"web"}}}, DNSPort: 98}
	h := New()
	h.written, h.containers, h.internal = table.toBPFRules(h.stamps), table.containerRedirects(), []string{"inner"}
	for _, c := range []struct{ system, caller, asked, want string }{
		{"shop", "api", "240.0.0.1:258", "127.3.1.2:99"}, {"shop", "web", "240.0.0.1:258", ""}, {"blog", "api", "240.0.0.1:258", ""},
		{"shop", "api", "10.9.0.1:80", "10.9.0.1:80"}, {"blog", "api", "10.9.0.1:80", ""}, {"shop", "web", "10.9.0.1:80", ""},
		{"shop", "web", "10.9.0.1:81", ""}, {"shop", "web", "10.9.0.2:81", "10.9.0.2:81"}, {"shop", "inner", "10.9.0.2:81", ""},
		{"shop", "api", containerNameServer.String(), routing.ResolverAddress("shop").String() + ":98"},
		{"shop", "inner", containerNameServer.String(), routing.InternalResolverAddress("shop").String() + ":98"},
	} {
		if way, ok := h.Route(c.system, c.caller, netip.MustParseAddrPort(c.asked)); ok != (c.want != "") || ok && way.To.String() != c.want {
			t.Errorf("%v: %v, %v", c, way.To, ok)
		}
	}
}

func TestRoutesOfCopies(t *testing.T) {
	newLab(t)
	table := Table{Redirects: []routing.Redirect{{From: netip.MustParseAddrPort("240.0.0.1:80"), Direct: netip.MustParseAddrPort("10.9.0.1:8000")}}, DNSPort: 98}
	h := New()
	h.written, h.internal = table.toBPFRules(h.stamps), []string{"closed", "open"}
	h.copies = routing.Copies{Systems: []string{"pr-1"}, Outgoing: []string{"open"}}
	for _, c := range []struct{ caller, asked, want string }{
		{"closed", "240.0.0.1:80", "10.9.0.1:8000"}, {"unlisted", "240.0.0.1:80", ""}, {"unlisted", "192.0.2.9:80", ""}, {"closed", "192.0.2.9:80", ""},
		{"open", "10.9.0.1:80", ""}, {"open", "10.9.0.2:80", ""},
		{"closed", containerNameServer.String(), routing.InternalResolverAddress("pr-1").String() + ":98"},
		{"open", containerNameServer.String(), routing.ResolverAddress("pr-1").String() + ":98"},
	} {
		if way, ok := h.Route("pr-1", c.caller, netip.MustParseAddrPort(c.asked)); ok != (c.want != "") || ok && way.To.String() != c.want {
			t.Errorf("%v: %v, %v", c, way.To, ok)
		}
	}
}
