package gateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// node is a Set whose rules lead each virtual address to the instances in serving. There is no proxy, so all else is refused.
type node struct {
	toLoopback
	*Set
	t     *testing.T
	names []routing.Name

	mu      sync.Mutex
	serving map[netip.Addr][]string
}

func newNode(t *testing.T) *node {
	t.Parallel()
	testkit.NeedNamespaces(t)
	n := &node{t: t, serving: map[netip.Addr][]string{}}
	n.Set = NewSet(n, func(_, line string) { t.Error(line) })
	return n
}

func (n *node) Route(_, _ string, asked netip.AddrPort) (sockhook.Way, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return sockhook.Way{Instances: n.serving[asked.Addr()], To: netip.MustParseAddrPort("127.0.0.1:0"), Redirected: true}, true
}

func virtual(service string) netip.Addr { return state.VirtualAddress(state.FullName("shop", service)) }

func (n *node) serve(service string, containers ...*Gateway) {
	var keys []string
	for _, g := range containers {
		keys = append(keys, g.Instance)
	}
	n.mu.Lock()
	n.serving[virtual(service)] = keys
	n.mu.Unlock()
	check(n.t, n.SetNames(n.names))
}

// start starts a serving container with the address 172.29.128.number in a network, and perhaps an address in that network's subnet.
func (n *node) start(service string, number byte, network string, fixed ...string) *Gateway {
	addresses := state.ContainerAddresses{Cluster: netip.AddrFrom4([4]byte{172, 29, 128, number})}
	for _, prefix := range fixed {
		addresses.Subnets = append(addresses.Subnets, state.SubnetAddress{Network: network, Prefix: netip.MustParsePrefix(prefix)})
	}
	ns, err := newNamespace()
	check(n.t, err)
	defer ns.Close()
	key := rand.Text()
	g, err := n.Open(Owner{Start: key, Instance: key, System: "shop", Name: state.FullName("shop", service), Addresses: addresses}, ns)
	check(n.t, err)
	n.t.Cleanup(g.close)
	n.names = append(n.names, routing.Name{Address: virtual(service), System: "shop", Service: service, Container: &routing.Endpoint{Addresses: addresses, Networks: []string{network}}})
	n.serve(service, g)
	return g
}

// listen answers each line at port 80 with the server's name and the client's address.
func (n *node) listen(g *Gateway, name string) {
	var l net.Listener
	check(n.t, inNamespace(g.inner, func() (err error) { l, err = net.Listen("tcp", ":80"); return err }))
	n.t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				for _, err := c.Read(make([]byte, 1)); err == nil; _, err = c.Read(make([]byte, 1)) {
					fmt.Fprintln(c, name, c.RemoteAddr().(*net.TCPAddr).AddrPort().String())
				}
			}()
		}
	}()
}

func (n *node) dial(from *Gateway, dialer net.Dialer, network string, to any) (c net.Conn, err error) {
	dialer.Timeout = time.Minute
	from.Inside(func() { c, err = dialer.Dial(network, fmt.Sprint(to, ":80")) })
	if err == nil {
		check(n.t, c.SetDeadline(time.Now().Add(time.Minute)))
		n.t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func (n *node) connect(from *Gateway, to any) net.Conn {
	n.t.Helper()
	c, err := n.dial(from, net.Dialer{}, "tcp", to)
	check(n.t, err)
	return c
}

// ask returns the server's name, the client's address as the server sees it, and whether the connection is direct: a relay changes the port.
func (n *node) ask(c net.Conn) string {
	n.t.Helper()
	var server, client string
	_, err := c.Write([]byte("?"))
	check(n.t, err)
	_, err = fmt.Fscanln(c, &server, &client)
	check(n.t, err)
	seen, way := netip.MustParseAddrPort(client), "relayed"
	if int(seen.Port()) == c.LocalAddr().(*net.TCPAddr).Port {
		way = "direct"
	}
	return fmt.Sprint(server, " ", seen.Addr().Unmap(), " ", way)
}

func (n *node) expect(c net.Conn, want string) {
	n.t.Helper()
	if got := n.ask(c); got != want {
		n.t.Errorf("got %q, want %q", got, want)
	}
}

func TestNetworksMayHaveTheSameSubnet(t *testing.T) {
	n := newNode(t)
	web, db := n.start("web", 1, "a", "10.5.0.2/24"), n.start("db", 2, "a", "10.5.0.3/24")
	blog, cache := n.start("blog", 3, "b", "10.5.0.2/24"), n.start("cache", 4, "b", "10.5.0.3/24")
	n.listen(db, "db")
	n.listen(cache, "cache")
	n.expect(n.connect(web, "10.5.0.3"), "db 10.5.0.2 direct")
	for port, want := range map[uint16]bool{80: true, 81: false} {
		if n.hasAcceptedBefore(netip.AddrPortFrom(virtual("db"), port)) != want {
			t.Errorf("connections to port %d would wait: %v", port, !want)
		}
	}
	n.expect(n.connect(blog, "10.5.0.3"), "cache 10.5.0.2 direct")
	n.expect(n.connect(web, "172.29.128.2"), "db 172.29.128.1 direct")
	n.expect(n.connect(web, virtual("db")), "db 10.5.0.2 direct")
	for _, to := range []string{"172.29.128.4", "10.5.0.9"} {
		if _, err := n.dial(web, net.Dialer{}, "tcp", to); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%s: %v", to, err)
		}
	}

	bound := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { check(t, unix.BindToDevice(int(fd), containerInterface)) })
	}}
	c, err := n.dial(web, bound, "tcp", "10.5.0.3")
	check(t, err)
	n.expect(c, "db 10.5.0.2 relayed")
}

func TestContainersTalkWithoutTheSwitch(t *testing.T) {
	n := newNode(t)
	web := n.start("web", 1, "a", "10.5.0.2/24")
	logged := make(chan string, 1)
	n.log = func(_, line string) { logged <- line }
	check(t, n.peers.hub.program.Close()) // so the kernel refuses to attach it
	db := n.start("db", 2, "a", "10.5.0.3/24")
	t.Log(<-logged)
	n.listen(db, "db")
	n.listen(web, "web")
	n.expect(n.connect(web, "10.5.0.3"), "db 10.5.0.2 relayed")
	n.expect(n.connect(db, "10.5.0.2"), "web 10.5.0.3 relayed")
}

func TestConnectionsStayWithTheirInstanceInAnUpdate(t *testing.T) {
	n := newNode(t)
	web, old := n.start("web", 1, "a"), n.start("db", 2, "a")
	n.listen(old, "old")
	open := []net.Conn{n.connect(web, "172.29.128.2"), n.connect(web, virtual("db"))}
	next := n.start("db", 2, "a")
	n.listen(next, "new")
	n.listen(web, "web")
	n.expect(n.connect(web, "172.29.128.2"), "new 172.29.128.1 direct")
	for _, db := range []*Gateway{old, next} {
		n.expect(n.connect(db, "172.29.128.1"), "web 172.29.128.2 direct")
	}

	old.Declare(80, true)
	next.Declare(80, false)
	n.expect(n.connect(web, "172.29.128.2"), "old 172.29.128.1 direct")
	if _, called := old.LastCall(80); !called {
		t.Error("the call was not recorded")
	}
	for _, c := range open {
		n.expect(c, "old 172.29.128.1 direct")
	}
}

func TestVirtualAddressSpreadsOverReplicas(t *testing.T) {
	n := newNode(t)
	client := n.start("client", 100, "a")
	var replicas []*Gateway
	for i := range 3 {
		replicas = append(replicas, n.start("web", byte(1+i), "a"))
		n.listen(replicas[i], fmt.Sprint("web", i))
	}
	n.serve("web", replicas...)
	answers := map[string]int{}
	for range 100 {
		answers[n.ask(n.connect(client, virtual("web")))]++
	}
	for i := range replicas {
		if answers[fmt.Sprint("web", i, " 172.29.128.100 direct")] == 0 {
			t.Fatal(answers)
		}
	}
}

func TestDatagramsBetweenContainers(t *testing.T) {
	n := newNode(t)
	web, dns := n.start("web", 1, "a"), n.start("dns", 2, "a")
	var server net.PacketConn
	check(t, inNamespace(dns.inner, func() (err error) { server, err = net.ListenPacket("udp", ":80"); return err }))
	defer server.Close()
	check(t, server.SetDeadline(time.Now().Add(time.Minute)))
	for to, isDirect := range map[string]bool{"172.29.128.2": true, virtual("dns").String(): false} {
		c, err := n.dial(web, net.Dialer{}, "udp", to)
		check(t, err)
		for _, size := range []int{9000, 1} {
			sent, got := make([]byte, size), make([]byte, maxDatagramBytes)
			rand.Read(sent)
			_, err := c.Write(sent)
			check(t, err)
			length, client, err := server.ReadFrom(got)
			check(t, err)
			if (client.String() == c.LocalAddr().String()) != isDirect || client.(*net.UDPAddr).IP.String() != "172.29.128.1" {
				t.Errorf("to %s: %s seems to be %s", to, c.LocalAddr(), client)
			}
			_, _ = server.WriteTo(got[:length], client)
			if length, err = c.Read(got); !bytes.Equal(got[:length], sent) {
				t.Fatalf("to %s: %d of %d bytes: %v", to, length, size, err)
			}
		}
	}
}

func TestLargeTransferThroughAVirtualAddressSurvivesAnUpgrade(t *testing.T) {
	n := newNode(t)
	web, db := n.start("web", 1, "a"), n.start("db", 2, "a")
	var l net.Listener
	check(t, inNamespace(db.inner, func() (err error) { l, err = net.Listen("tcp", ":80"); return err }))
	defer l.Close()
	c := n.connect(web, virtual("db"))
	server, err := l.Accept()
	check(t, err)
	defer server.Close()
	go func() { _, _ = io.Copy(server, server) }()

	kept, err := n.Keep(func(fd int) (int, error) { return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0) })
	check(t, err)
	next := NewSet(n, nil)
	check(t, next.Adopt(kept, nil))
	check(t, next.TakeOverSwitch())
	for _, g := range []*Gateway{web, db} {
		g.close()
		context.AfterFunc(t.Context(), next.Of(g.Start).close)
	}

	sent := make([]byte, 8<<20)
	rand.Read(sent)
	go func() { _, _ = c.Write(sent) }()
	got := make([]byte, len(sent))
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the data differs: %v", err)
	}
}
