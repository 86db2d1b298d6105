package sockhook

import (
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const (
	localName, localPort              = "240.0.0.1:5432", "10.9.0.1:8000"
	remoteName, remotePort, remoteIP6 = "240.0.0.2:80", "10.9.0.2:8001", "[fd09::2]:8001"
	frontAddress                      = "127.128.0.2:7000"
)

// GiveOwnPort calls address.GiveOwn. An external test file sets it, because package address imports this package indirectly.
var GiveOwnPort func(group *os.File, says, gets int) error

// shopTable has a closed service on this node, and one elsewhere.
func shopTable() Table {
	shop := routing.Systems{"shop", "friend"}
	t := Table{FrontPort: 7000, DNSPort: 7053, Virtual: []netip.Addr{netip.MustParseAddr("240.0.0.1")},
		Closed:    []routing.ClosedPort{{Host: "10.9.0.1", Port: 8000, Systems: shop}},
		Redirects: []routing.Redirect{{From: netip.MustParseAddrPort(localName), Route: 1, Direct: netip.MustParseAddrPort(localPort), Systems: shop}}}
	for _, from := range []string{remoteName, remotePort, remoteIP6} {
		t.Redirects = append(t.Redirects, routing.Redirect{From: netip.MustParseAddrPort(from), Route: 2, Systems: shop})
	}
	return t
}

func shopLab(t testing.TB) *lab {
	l := newLab(t)
	for _, system := range []string{"shop", "friend", "other"} {
		l.start(system, Start{System: system})
	}
	if l.must(l.Set(Table{})); l.kernel != nil {
		t.Error("the programs are loaded before anything needs them")
	}
	l.must(l.Set(shopTable()))
	return l
}

func TestRedirects(t *testing.T) {
	l := shopLab(t)
	far, front, db := l.as(stranger).serve(":8001"), l.as(keeper).serve(frontAddress), l.as("shop").serve(localPort)
	for to, s := range map[string]server{localName: db, remoteName: front, remotePort: front} {
		l.as("friend").reaches(s, true, to)
		l.accepted(s, l.connect6(unix.SOCK_STREAM, to), to)
		bound, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP("10.9.0.1")}}).Dial("tcp", to)
		l.must(err)
		l.accepted(s, bound, to)
		bound.Close()
		for _, c := range []*net.UDPConn{l.socket("udp", ":0"), l.socket("udp4", "10.9.0.1:0")} {
			if source := l.send(s.udp, l.send(c, to, s.udp, true), c, true); source != to {
				t.Errorf("the reply of %s comes from %s", to, source)
			}
		}
		java := l.connect6(unix.SOCK_DGRAM, to).(*net.UDPConn)
		_, err = java.Write([]byte("x"))
		l.must(err, s.udp.SetReadDeadline(time.Now().Add(patience)))
		_, back, err := s.udp.ReadFromUDP(make([]byte, 1))
		l.must(err)
		l.send(s.udp, back.String(), java, true)
		l.as("other").fails(to, unix.EPERM)
		l.reaches(s, false, to)
	}
	l.as("shop").accepted(front, l.connect6(unix.SOCK_STREAM, remoteIP6), remoteIP6)
	l.fails("240.0.0.1:81", unix.ECONNREFUSED)

	// Sockets that cannot reach the front keep their way.
	for network, d := range map[string]net.Dialer{"tcp6": {}, "tcp": {LocalAddr: &net.TCPAddr{IP: net.ParseIP("fd09::1")}}} {
		c, err := d.Dial(network, remoteIP6)
		l.must(err)
		l.accepted(far, c, remoteIP6)
		c.Close()
	}
	l.send(l.socket("udp", ":0"), remoteIP6, far.udp, true)

	l.start("container", Start{System: "shop", Exempt: true})
	for _, role := range []string{keeper, machine, "container"} {
		l.as(role).reaches(far, true, remotePort)
	}
	for _, role := range []string{"shop", "other", machine} {
		l.as(role).reaches(front, false, frontAddress)
	}
	l.must(l.Set(Table{}))
	l.as("other").reaches(far, true, remotePort)
}

func TestServicesOnly(t *testing.T) {
	l := shopLab(t)
	l.start("db", Start{System: "shop", CloseAll: true, ServicesOnly: true})
	agent := net.Dialer{Timeout: patience, Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, routing.OwnTag) })
	}}
	var db server
	const notInTable = "10.9.0.1:8005"
	for _, at := range []string{localPort, notInTable} {
		db = l.as("db").serve(at)
		l.as("shop").reaches(db, true, at)
		l.as("other").reaches(db, false, at)
		if _, err := l.as(machine).dial("tcp", at, silence); err == nil {
			t.Errorf("a program of the machine connects to %s", at)
		}
		c, err := agent.Dial("tcp", at)
		l.must(err)
		l.accepted(db, c, at)
		c.Close()
	}
	l.must(l.Set(Table{Open: []uint16{8005}}))
	l.as(machine).reaches(db, true, notInTable)
}

func TestImageServersStayInTheirNetworks(t *testing.T) {
	l, table := shopLab(t), shopTable()
	l.start("db", Start{System: "shop", Name: "db", CloseAll: true, Open: []int{8005}})
	own, service := l.as("db").serve("127.0.0.1:8005"), l.as("shop").serve(localPort)
	outside, local, nameServer := l.as(stranger).serve(":8006"), l.as(machine).serve("127.0.0.1:8007"), l.serve("127.0.0.53:53")
	table.ImageServers = []string{"db"}
	l.must(l.Set(table))
	l.as("db").reaches(outside, true, "10.9.0.2:8006")

	table.Internal = []string{"db"}
	l.must(l.Set(table))
	l.reaches(outside, false, "10.9.0.2:8006", "[fd09::2]:8006")
	l.reaches(nameServer, false, "127.0.0.53:53")
	l.fails("127.0.0.1:8007", unix.EPERM)
	l.send(l.socket("udp", ":0"), "127.0.0.1:8007", local.udp, true)
	l.reaches(own, true, "127.0.0.1:8005")
	l.reaches(service, true, localPort)
	l.as("shop").reaches(outside, true, "10.9.0.2:8006")

	for i := range table.Closed {
		table.Closed[i].Apart = []string{"db"}
	}
	table.Internal = nil
	l.must(l.Set(table))
	l.as("db").reaches(service, false, localPort)
}

func TestNameServer(t *testing.T) {
	l := shopLab(t)
	for _, system := range []string{"shop", "other"} {
		dns := l.as(keeper).serve(routing.ResolverAddress(system).String() + ":7053")
		l.as(system).reaches(dns, true, dockerNameServer.String())
		c, err := l.dial("udp", dockerNameServer.String(), patience)
		l.must(err)
		if source := l.send(dns.udp, c.LocalAddr().String(), c.(*net.UDPConn), true); source != dockerNameServer.String() {
			t.Errorf("the answer comes from %s", source)
		}
	}
	exposed := l.as(keeper).serve("10.9.0.1:7053")
	l.as(stranger).reaches(exposed, false, "10.9.0.1:7053")
	docker := l.as(machine).serve(dockerNameServer.String())
	l.must(os.WriteFile(l.resolvConf, []byte("nameserver 127.0.0.11\n"), 0o600), l.Set(shopTable()))
	l.as("shop").reaches(docker, true, dockerNameServer.String())
}

func TestClosedPorts(t *testing.T) {
	l := shopLab(t)
	process := l.start("process", Start{System: "shop", Closed: []int{20000}})
	l.start("image", Start{System: "shop", CloseAll: true, Open: []int{80}})
	l.start("container", Start{System: "shop", CloseAll: true, Exempt: true})
	const own, all = "machine keeper shop", "machine keeper shop friend other stranger"
	ports := []struct{ owner, port, admitted string }{
		{keeper, "8000", own + " friend"}, {"process", "20000", own}, {"image", "9000", own},
		{"process", "9001", all}, {"image", "80", all}, {"container", "9002", all},
	}
	servers := map[string]server{}
	for _, p := range ports {
		servers[p.port] = l.as(p.owner).serve(":" + p.port)
	}
	for role := range strings.FieldsSeq(all) {
		hosts := []string{"10.9.0.1:", "[fd09::1]:", "127.0.0.1:"}
		if role == stranger {
			hosts = hosts[:2]
		}
		for _, p := range ports {
			for _, host := range hosts {
				l.as(role).reaches(servers[p.port], strings.Contains(p.admitted, role), host+p.port)
			}
		}
	}
	l.as("other").fails(localPort, unix.EPERM)
	handed := l.as(keeper).socket("udp", ":0")
	l.as("other").send(handed, "127.0.0.1:20000", servers["20000"].udp, false)

	const port = "10.9.0.1:20000"
	l.as(stranger).must(l.Set(Table{Open: []uint16{20000}}))
	l.reaches(servers["20000"], true, port)
	next := l.start("next", Start{System: "shop", Closed: []int{20000}})
	l.must(l.Set(Table{}), l.Remove(process))
	l.reaches(servers["20000"], false, port)
	l.must(l.Remove(next))
	l.reaches(servers["20000"], true, port)
}

func TestRepliesReachClosedSockets(t *testing.T) {
	l := shopLab(t)
	l.start("image", Start{System: "shop", CloseAll: true})
	asked, unasked := l.as(stranger).socket("udp", ":53"), l.socket("udp", ":54")
	c := l.as("image").socket("udp", ":9000")
	for _, to := range []string{"10.9.0.2:53", "[fd09::2]:53"} {
		back := l.as("image").send(c, to, asked, true)
		l.as(stranger).send(asked, back, c, true)
		l.send(unasked, back, c, false)
	}
	// An answer to a client opens nothing for the next owner of that port.
	client := l.as("shop").socket("udp", ":5000")
	back := l.send(client, "127.0.0.1:9000", c, true)
	l.as("image").send(c, back, client, true)
	client.Close()
	l.as("other").send(l.socket("udp", ":5000"), "127.0.0.1:9000", c, false)
}

func TestBesideFixedPorts(t *testing.T) {
	l := shopLab(t)
	l.start("image", Start{System: "shop", CloseAll: true, Closed: []int{20000}})
	group, err := os.Open(filepath.Join(l.root, "image"))
	l.must(err, GiveOwnPort(group, 80, 20000), group.Close())
	front, dns := l.as(keeper).serve(frontAddress), l.serve(":7053")
	for _, port := range []string{":80", ":53"} {
		s := l.as("image").serve(port)
		if !strings.HasSuffix(s.Addr().String(), port) || !strings.HasSuffix(s.udp.LocalAddr().String(), port) {
			t.Errorf("it has bound %s, and is told %s and %s", port, s.Addr(), s.udp.LocalAddr())
		}
		for _, host := range []string{"127.0.0.1", "0.0.0.0", "[::1]", "[::]"} {
			_, err := l.dial("tcp", host+port, patience)
			l.must(err)
			l.connect6(unix.SOCK_STREAM, host+port)
		}
	}
	l.reaches(front, true, remoteName)
	l.reaches(dns, true, dockerNameServer.String())
}

func TestRulesOutliveTheProgram(t *testing.T) {
	l := shopLab(t)
	front, db := l.as(keeper).serve(frontAddress), l.as("shop").serve(localPort)
	check := func() {
		l.as("shop").reaches(front, true, remoteName)
		l.as(stranger).reaches(db, false, localPort)
	}
	kept, err := l.Keep(unix.Dup)
	l.must(err)
	l.kernel.close()
	check()
	l.Hooks = New(l.root)
	l.must(l.Adopt(kept))
	check()
	l.must(l.Set(Table{}))
	l.reaches(db, true, localPort)
}

func TestTry(t *testing.T) {
	if err := Try(testkit.Cgroup(t)); err != nil {
		t.Error(err)
	}
	plain, err := os.Open(t.TempDir())
	if err != nil || Try(plain) == nil {
		t.Errorf("a directory passes for a control group: %v", err)
	}
	plain.Close()
}

func TestSystemsWithOneHashGetTwoStamps(t *testing.T) {
	const a, b = "plumless", "buckeroo"
	if (systemStampTable{}).stampForSystem(a) != (systemStampTable{}).stampForSystem(b) {
		t.Fatal("the names do not collide")
	}
	if s := (systemStampTable{}); s.stampForSystem(a) == s.stampForSystem(b) {
		t.Errorf("stamps: %v", s)
	}
}

// BenchmarkByName compares a closed port by its name with a port outside the hooks. The two take turns, so that they share all noise.
func BenchmarkByName(b *testing.B) {
	for name, exchanges := range map[string]int{"new connections": 1, "open connection": 200} {
		b.Run(name, func(b *testing.B) {
			l := shopLab(b)
			const plainPort = "10.9.0.1:8002"
			plain, closed := l.as(machine).serve(plainPort), l.as("shop").serve(localPort)
			var direct, named time.Duration
			for b.Loop() {
				direct += l.as(machine).converse(plain, plainPort, 200/exchanges, exchanges)
				named += l.as("shop").converse(closed, localName, 200/exchanges, exchanges)
			}
			b.ReportMetric(float64(direct)/float64(named), "of-direct")
		})
	}
}

// converse returns the processor time of connections that each exchange some bytes.
func (l *lab) converse(s server, to string, connections, exchanges int) time.Duration {
	var began, ended unix.Timespec
	l.must(unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &began))
	message := make([]byte, 100)
	for range connections {
		from, err := net.Dial("tcp", to)
		l.must(err)
		other, err := s.Accept()
		for i := 0; err == nil && i < 2*exchanges; i++ {
			if _, err = from.Write(message); err == nil {
				_, err = io.ReadFull(other, message)
			}
			from, other = other, from
		}
		l.must(err, other.Close(), from.Close())
	}
	l.must(unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ended))
	return time.Duration(ended.Nano() - began.Nano())
}
