package sockhook

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const inLab = "SOCKHOOK_TEST_NAMESPACE"

// TestMain runs the tests in a network namespace of their own.
func TestMain(m *testing.M) {
	if os.Getenv(inLab) == "" {
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inLab+"=yes"), os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		if _ = cmd.Run(); cmd.ProcessState != nil {
			os.Exit(cmd.ProcessState.ExitCode())
		}
	}
	m.Run()
}

// The roles that are no starts.
const machine, keeper, stranger = "machine", "keeper", "stranger"

// lab is a node at 10.9.0.1 and fd09::1, and a stranger at 10.9.0.2 and fd09::2. The test's process plays all roles by changing
// its control group, so the tests are not parallel.
type lab struct {
	testing.TB
	*Hooks
	root, home, role string
	outside          *os.File // the stranger's network namespace
}

func newLab(t testing.TB) *lab {
	testkit.NeedNamespaces(t)
	testkit.NeedPrograms(t, "ip")
	if os.Getenv(inLab) == "" {
		t.Fatal("TestMain could not start the tests in a network namespace")
	}
	l := &lab{TB: t, root: testkit.Cgroup(t).Name(), role: machine}
	l.Hooks = New(l.root)
	l.resolvConf = filepath.Join(t.TempDir(), "resolv.conf")
	var err error
	l.home, err = confine.Of("self")
	l.must(err, os.Mkdir(filepath.Join(l.root, keeper), 0o755), ownthread.Run(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		l.outside, err = os.Open("/proc/thread-self/ns/net")
		return errors.Join(err, ip(fmt.Sprintf("link add wire type veth peer wire netns %d\n", os.Getpid())+wired(2)))
	}), ip(wired(1)))
	t.Cleanup(func() { l.as(machine).must(ip("link delete wire"), l.outside.Close()) })
	testkit.Await(t, time.Minute, "a route", func() string { // the kernel adds it a little later
		if _, err := l.as(stranger).dial("tcp", "[fd09::1]:9", silence); !errors.Is(err, unix.ECONNREFUSED) {
			return fmt.Sprint(err)
		}
		return ""
	})
	return l
}

func wired(host int) string {
	return fmt.Sprintf(`link set lo up
		link set wire address 02:00:00:00:00:0%[1]d up
		address add 10.9.0.%[1]d/24 dev wire
		address add fd09::%[1]d/64 dev wire nodad
		neighbour add fd09::%[2]d lladdr 02:00:00:00:00:0%[2]d dev wire`, host, 3-host)
}

func ip(commands string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(commands + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip: %w: %s", err, out)
	}
	return nil
}

func (l *lab) must(errs ...error) {
	l.Helper()
	if err := errors.Join(errs...); err != nil {
		l.Fatal(err)
	}
}

// start adds a role, and returns the id of its group.
func (l *lab) start(role string, st Start) uint64 {
	var dir unix.Stat_t
	l.must(os.MkdirAll(filepath.Join(l.root, role), 0o755), unix.Stat(filepath.Join(l.root, role), &dir))
	l.must(l.Add(dir.Ino, st))
	return dir.Ino
}

func (l *lab) as(role string) *lab {
	dir := filepath.Join(l.root, role)
	if role == machine || role == stranger {
		dir = l.home
	}
	if role != l.role {
		l.must(os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("0"), 0))
	}
	l.role = role
	return l
}

// there calls f in the role's network namespace.
func (l *lab) there(f func() error) error {
	if l.role != stranger {
		return f()
	}
	return ownthread.Run(func() error {
		if err := unix.Setns(int(l.outside.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		return f()
	})
}

// How long to wait for what should not arrive, and for what should.
const silence, patience = 10 * time.Millisecond, 20 * time.Second

func waitFor(expected bool) time.Duration {
	if expected {
		return patience
	}
	return silence
}

func (l *lab) dial(network, to string, timeout time.Duration) (c net.Conn, err error) {
	if err = l.there(func() error { c, err = net.DialTimeout(network, to, timeout); return err }); err == nil {
		l.Cleanup(func() { c.Close() })
	}
	return c, err
}

// server has a TCP and a UDP socket.
type server struct {
	net.Listener
	udp *net.UDPConn
}

func (l *lab) serve(at string) (s server) {
	l.Helper()
	l.must(l.there(func() (err error) { s.Listener, err = net.Listen("tcp", at); return err }))
	l.Cleanup(func() { s.Close() })
	s.udp = l.socket("udp", at)
	return s
}

func (l *lab) socket(network, at string) (c *net.UDPConn) {
	l.Helper()
	address, err := net.ResolveUDPAddr(network, at)
	l.must(err, l.there(func() error { c, err = net.ListenUDP(network, address); return err }))
	l.Cleanup(func() { c.Close() })
	return c
}

// send checks whether a datagram arrives, and returns its source.
func (l *lab) send(from *net.UDPConn, to string, receiver *net.UDPConn, want bool) string {
	l.Helper()
	_, sent := from.WriteToUDPAddrPort([]byte("x"), netip.MustParseAddrPort(to))
	l.must(receiver.SetReadDeadline(time.Now().Add(waitFor(want))))
	_, source, err := receiver.ReadFromUDP(make([]byte, 1))
	if (err == nil) != want {
		l.Fatalf("%s sends to %s: %v, received: %v; should arrive: %t", l.role, to, sent, err, want)
	}
	return source.String()
}

// reaches checks whether connections and datagrams for the addresses get through.
func (l *lab) reaches(s server, want bool, addresses ...string) {
	l.Helper()
	for _, to := range addresses {
		c, err := l.dial("tcp", to, waitFor(want))
		if (err == nil) != want {
			l.Fatalf("%s connects to %s: %v; should succeed: %t", l.role, to, err, want)
		}
		if want {
			l.accepted(s, c, to)
		}
		l.send(l.socket("udp", ":0"), to, s.udp, want)
	}
}

// accepted checks that a connection has come to s, and that its client sees the address that it asked for.
func (l *lab) accepted(s server, c net.Conn, asked string) {
	l.Helper()
	l.must(s.Listener.(*net.TCPListener).SetDeadline(time.Now().Add(patience)))
	other, err := s.Accept()
	l.must(err)
	defer other.Close()
	if c.RemoteAddr().String() != asked {
		l.Errorf("the peer of a connection to %s is %s", asked, c.RemoteAddr())
	}
}

func (l *lab) fails(to string, want syscall.Errno) {
	l.Helper()
	if _, err := l.dial("tcp", to, patience); !errors.Is(err, want) {
		l.Errorf("%s connects to %s: %v, want %v", l.role, to, err, want)
	}
}

// connect6 connects an IPv6 socket, also to an IPv4 address.
func (l *lab) connect6(kind int, to string) net.Conn {
	l.Helper()
	fd, err := unix.Socket(unix.AF_INET6, kind|unix.SOCK_CLOEXEC, 0)
	at := netip.MustParseAddrPort(to)
	l.must(err, unix.Connect(fd, &unix.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port())}))
	f := os.NewFile(uintptr(fd), to)
	defer f.Close()
	c, err := net.FileConn(f)
	l.must(err)
	l.Cleanup(func() { c.Close() })
	return c
}
