package address

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestMain makes the test binary an instance too: `BINARY serve HOST:PORT NAME`, with options in $LISTEN.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "serve" {
		serve(os.Args[2], os.Args[3])
	}
	goleak.VerifyTestMain(m)
}

// serve is a program that knows nothing of addresses.
func serve(at, name string) {
	if os.Getenv("LISTEN") == "datagrams" {
		serveDatagrams(at, name)
	}
	network := "tcp"
	if os.Getenv("LISTEN") == "each family" {
		network = "tcp6"
	}
	listen := func() net.Listener {
		l, err := (&net.ListenConfig{Control: options}).Listen(context.Background(), network, at)
		if err != nil {
			panic(err)
		}
		return l
	}
	l := listen()
	var answer func(c *net.TCPConn)
	answer = func(c *net.TCPConn) {
		defer c.Close()
		in := bufio.NewReader(c)
		for {
			line, err := in.ReadString('\n')
			if err != nil {
				return
			}
			switch strings.TrimSpace(line) {
			case "who":
				fmt.Fprintln(c, name)
			case "from":
				fmt.Fprintln(c, c.RemoteAddr())
			case "count": // what comes until the other side ends, which then still gets the answer
				n, _ := io.Copy(io.Discard, in)
				fmt.Fprintln(c, n)
				return
			case "send":
				_, _ = c.Write(make([]byte, much))
				return
			case "reset":
				fmt.Fprintln(c, "last words")
				_ = c.SetLinger(0)
				return
			case "deaf":
				l.Close()
				fmt.Fprintln(c, "closed")
			case "listen":
				l = listen()
				go accept(l, answer)
				fmt.Fprintln(c, "open")
			}
		}
	}
	if network == "tcp6" {
		network = "tcp4"
		go accept(listen(), answer)
	}
	if os.Getenv("LISTEN") == "workers" {
		go accept(listen(), func(c *net.TCPConn) {
			fmt.Fprintln(c, "second")
			c.Close()
		})
	}
	accept(l, answer)
	time.Sleep(time.Hour)
}

func serveDatagrams(at, name string) {
	l, err := net.ListenPacket("udp", at)
	if err != nil {
		panic(err)
	}
	b := make([]byte, maxDatagram)
	for {
		if n, from, err := l.ReadFrom(b); err == nil {
			_, _ = l.WriteTo(append([]byte(name+" "), b[:n]...), from)
		}
	}
}

// options are those of a listener that $LISTEN asks for.
func options(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		switch s := int(fd); os.Getenv("LISTEN") {
		case "deferred": // a connection is half open until it says something
			_ = unix.SetsockoptInt(s, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 30)
		case "without reuse":
			_ = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_REUSEADDR, 0)
		case "workers":
			_ = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
		}
	})
}

func accept(l net.Listener, f func(*net.TCPConn)) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go f(c.(*net.TCPConn))
	}
}

// bench is a table with a host of its own, and the instances behind it.
type bench struct {
	testing.TB
	*Table
	host string

	mu     sync.Mutex
	starts map[string]*exec.Cmd
	user   *syscall.Credential // of the next start
}

const much = 64 << 20 // bytes that are sent

var hosts atomic.Int32

// inEachWay runs f with a kernel that leads, and with one that refuses to.
func inEachWay(t *testing.T, f func(b *bench, way Way)) {
	t.Parallel()
	t.Run(string(Kernel), func(t *testing.T) {
		t.Parallel()
		b := newBench(t)
		b.kernel.mu.Lock()
		err := b.kernel.open()
		b.kernel.mu.Unlock()
		if err != nil {
			testkit.Missing(t, "%v", err)
		}
		f(b, Kernel)
	})
	t.Run(string(Relay), func(t *testing.T) {
		t.Parallel()
		b := newBench(t)
		b.kernel.err, b.kernel.retry = errors.New("not allowed here"), time.Now().Add(time.Hour)
		f(b, Relay)
	})
}

func newBench(t testing.TB) *bench {
	n := int(hosts.Add(1)) + 100*os.Getpid()
	b := &bench{TB: t, host: fmt.Sprintf("127.%d.%d.%d", 1+n>>16&0x7f, n>>8&0xff, n&0xff), starts: map[string]*exec.Cmd{}}
	b.Table = New(b)
	t.Cleanup(func() {
		b.Close()
		for id := range b.starts {
			b.kill(id)
		}
	})
	return b
}

func (b *bench) Wake(string) bool { return false }

func (b *bench) Alive(id string) bool { return b.pid(id) > 0 }

func (b *bench) Processes(id string) iter.Seq[int] { return slices.Values([]int{b.pid(id)}) }

func (b *bench) pid(id string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if cmd := b.starts[id]; cmd != nil {
		return cmd.Process.Pid
	}
	return 0
}

// start runs an instance that listens on an instance port.
func (b *bench) start(id string, port int, env ...string) Target {
	b.Helper()
	return b.startAt(id, b.host, port, env...)
}

func (b *bench) startAt(id, host string, port int, env ...string) Target {
	b.Helper()
	cmd := exec.Command("/proc/self/exe", "serve", net.JoinHostPort(host, strconv.Itoa(port)), id)
	cmd.Env = append([]string{"GODEBUG=multipathtcp=0"}, env...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Credential: b.user}
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.starts[id] = cmd
	return Target{ID: id, Port: port}
}

func (b *bench) kill(id string) {
	b.mu.Lock()
	cmd := b.starts[id]
	delete(b.starts, id)
	b.mu.Unlock()
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
}

func (b *bench) set(hold time.Duration, targets ...Target) {
	b.Helper()
	if err := b.Set(Spec{Host: b.host, Port: 8000, Targets: targets, Hold: hold}); err != nil {
		b.Fatal(err)
	}
}

// dial connects to the address.
func (b *bench) dial() *client {
	b.Helper()
	return b.dialTo(net.JoinHostPort(b.host, "8000"))
}

func (b *bench) dialTo(at string) *client {
	b.Helper()
	c, err := net.DialTimeout("tcp", at, 10*time.Second)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	return &client{b, c.(*net.TCPConn), bufio.NewReader(c)}
}

type client struct {
	b *bench
	*net.TCPConn
	in *bufio.Reader
}

func (c *client) ask(question string) string {
	c.b.Helper()
	if _, err := fmt.Fprintln(c, question); err != nil {
		c.b.Fatal(err)
	}
	return c.hear()
}

func (c *client) hear() string {
	c.b.Helper()
	line, err := c.in.ReadString('\n')
	if err != nil {
		c.b.Fatalf("after %q: %v", line, err)
	}
	return strings.TrimSpace(line)
}

// expect asks over a new connection who has the address.
func (b *bench) expect(who string) {
	b.Helper()
	c := b.dial()
	defer c.Close()
	if got := c.ask("who"); got != who {
		b.Fatalf("%s answered, not %s: %+v", got, who, b.List())
	}
}

func (b *bench) await(what string, why func() string) {
	b.Helper()
	testkit.Await(b, 20*time.Second, what, why)
}

// count waits until an instance has so many connections.
func (b *bench) count(of Target, want int) {
	b.Helper()
	b.await(fmt.Sprint(want, " connections"), func() string {
		n, err := b.Connections(of.ID, []int{of.Port})
		if err != nil || n != want {
			return fmt.Sprint(n, err)
		}
		return ""
	})
}

func TestHeldUntilAnInstanceListens(t *testing.T) {
	inEachWay(t, func(b *bench, way Way) {
		b.set(0)
		c, other := b.dial(), b.dial()
		fmt.Fprintln(c, "who")
		b.await("both held", func() string {
			if s := b.List()[0]; s.Held != 2 || s.Leading != "" {
				return fmt.Sprintf("%+v", s)
			}
			return ""
		})
		b.set(0, b.start("v1", 20001)) // it has not got as far as to listen
		if got := c.hear(); got != "v1" {
			b.Fatalf("%q answered", got)
		}
		if got := other.ask("who"); got != "v1" {
			b.Fatalf("%q answered", got)
		}
		b.expect("v1")
		b.await("both relayed", func() string {
			if s := b.List()[0]; s.Held != 0 || s.Relayed != 2 || s.Leading != "v1" || s.Way != way {
				return fmt.Sprintf("%+v", s)
			}
			return ""
		})
		last := b.dial()
		if from := last.ask("from"); (from == last.LocalAddr().String()) != (way == Kernel) {
			b.Fatalf("%s comes from %s", last.LocalAddr(), from)
		}
	})
}

// TestFrozenAcceptsNothing: a connection that the keeper accepted now would end when it becomes another program.
func TestFrozenAcceptsNothing(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(0)
	busy, thaw := b.Freeze()
	var clients []*client
	for range 50 {
		clients = append(clients, b.dial())
	}
	thaw = sync.OnceFunc(thaw)
	defer thaw()
	b.await("all in the backlog", func() string {
		if l, _ := b.sockets.listener(b.doors()[0].at); busy != "" || l.queue != len(clients) {
			return fmt.Sprintf("%d are; busy: %q", l.queue, busy)
		}
		return ""
	})
	thaw()
	b.set(0, b.start("v1", 20001))
	for _, c := range clients {
		if got := c.ask("who"); got != "v1" {
			t.Fatalf("%q answered", got)
		}
	}
}

func TestHeldNoLongerThanAsked(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(50 * time.Millisecond)
	brief, err := new(net.Dialer).DialContext(t.Context(), "tcp", net.JoinHostPort(b.host, "8000"))
	if err == nil { // on a busy machine the dial itself sees the reset
		defer brief.Close()
		_ = brief.SetDeadline(time.Now().Add(20 * time.Second))
		_, err = brief.Read(make([]byte, 1))
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("not reset: %v", err)
	}
	b.set(time.Hour)
	c := b.dial()
	b.await("held", func() string {
		if s := b.List()[0]; s.Held != 1 {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	b.Drop(b.host, 8000)
	if _, err := c.in.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("not reset by drop: %v", err)
	}
	if _, err := net.Dial("tcp", net.JoinHostPort(b.host, "8000")); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("the number is not free: %v", err)
	}
	b.Drop(b.host, 8000)
}

func TestNewestThatListensIsFirst(t *testing.T) {
	inEachWay(t, func(b *bench, way Way) {
		v1 := b.start("v1", 20001)
		b.set(0, v1)
		b.expect("v1")
		old := b.dial()
		if old.ask("who") != "v1" {
			b.Fatal("not led to v1")
		}
		v2 := b.start("v2", 20002)
		b.set(0, v2, v1)
		b.await("v2 leads by itself once it listens", func() string {
			c := b.dial()
			defer c.Close()
			if got := c.ask("who"); got != "v2" {
				return got + " answers"
			}
			return ""
		})
		control := b.dialTo(net.JoinHostPort(b.host, "20002"))
		control.ask("deaf")
		b.expect("v1") // at once
		control.ask("listen")
		b.await("v2 is found again", func() string {
			c := b.dial()
			defer c.Close()
			if got := c.ask("who"); got != "v2" {
				return got + " answers"
			}
			return ""
		})
		b.kill("v2")
		b.expect("v1")
		if old.ask("who") != "v1" {
			b.Fatal("an open connection left its instance")
		}
	})
}

func TestEndsAndResetsAreRelayed(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(0)
	c, r, gone := b.dial(), b.dial(), b.dial()
	b.set(0, b.start("v1", 20001)) // these were held, so they are relayed
	fmt.Fprintln(c, "count")
	if _, err := c.Write(make([]byte, much)); err != nil {
		t.Fatal(err)
	}
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got := c.hear(); got != strconv.Itoa(much) {
		t.Fatalf("%s bytes arrived", got)
	}
	if _, err := c.in.ReadByte(); err != io.EOF {
		t.Fatalf("its end: %v", err)
	}
	if got := r.ask("reset"); got != "last words" {
		t.Fatal(got)
	}
	if _, err := r.in.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("a reset became %v", err)
	}
	gone.ask("who")
	splice.Reset(gone.TCPConn)
	b.await("no connection left", func() string {
		if s := b.List()[0]; s.Relayed > 0 {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
}

func TestATakenNumberNamesItsHolder(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.start("stranger", 8000)
	b.await("the stranger listens", func() string {
		c, err := net.Dial("tcp", net.JoinHostPort(b.host, "8000"))
		if err != nil {
			return err.Error()
		}
		c.Close()
		return ""
	})
	err := b.Set(Spec{Host: b.host, Port: 8000})
	if pid := b.pid("stranger"); !errors.Is(err, ErrTaken) || !strings.Contains(err.Error(), fmt.Sprintf("pid %d", pid)) {
		t.Fatalf("pid %d is not named: %v", pid, err)
	}
}

func TestConnectionsAreCounted(t *testing.T) {
	inEachWay(t, func(b *bench, way Way) {
		v1 := b.start("v1", 20001)
		b.set(0, v1)
		b.expect("v1")
		count := func(want int) { b.Helper(); b.count(v1, want) }
		count(0)
		c, other := b.dial(), b.dialTo(net.JoinHostPort(b.host, "20001"))
		c.ask("who")
		other.ask("who")
		count(2)
		b.set(0) // it keeps what it has
		count(2)
		c.Close()
		count(1)
		// Connections that it does not accept wait in its queue.
		if err := syscall.Kill(b.pid("v1"), syscall.SIGSTOP); err != nil {
			b.Fatal(err)
		}
		b.set(0, v1)
		b.dial()
		count(2)
	})
}

// A multipath socket cannot be in the kernel's map. It is what Go listens with unless it is told otherwise.
func TestMultipathIsRelayed(t *testing.T) {
	t.Parallel()
	// CI skips this too: the machine's owner decides whether multipath TCP is on, and where it is off, Go listens with plain TCP.
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, unix.IPPROTO_MPTCP)
	if err != nil {
		t.Skipf("needs a kernel with multipath TCP switched on: %v", err)
	}
	_ = unix.Close(socket)
	b := newBench(t)
	b.set(0, b.start("v1", 20001, "GODEBUG=multipathtcp=1"))
	b.expect("v1")
	if s := b.List()[0]; s.Way != Relay || s.Why == "" {
		t.Fatalf("%+v", s)
	} else {
		t.Log(s.Why)
	}
	c := b.dial()
	c.ask("who")
	b.count(Target{ID: "v1", Port: 20001}, 1)
}

// The client's side of a connection that is half open when the address changes may take it for open already.
func TestHalfOpenConnectionsAreCounted(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	v1, v2 := b.start("v1", 20001, "LISTEN=deferred"), b.start("v2", 20002)
	b.set(0, v1)
	b.expect("v1")
	if s := b.List()[0]; s.Way != Kernel {
		testkit.Missing(t, "%v", s.Why)
	}
	c := b.dial()
	b.set(0, v2)
	b.expect("v2")
	b.count(v1, 1)
	if got := c.ask("who"); got != "v1" {
		t.Fatalf("%s answered", got)
	}
	b.count(v1, 1)
	c.Close()
	b.count(v1, 0)
}

func TestConnectionsOfInstancesAreNotInTheWay(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	v1 := b.start("v1", 20001, "LISTEN=without reuse")
	b.set(0, v1)
	b.expect("v1")
	c := b.dial()
	c.ask("who")
	b.Drop(b.host, 8000)
	b.set(0, v1)
	b.expect("v1")
	if c.ask("who") != "v1" {
		t.Fatal("an open connection left its instance")
	}
}

func TestWorkersWithSocketsOfTheirOwnShareTheConnections(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(0, b.start("first", 20001, "LISTEN=workers"))
	b.expectEither("first")
	b.expectEither("second")
}

func (b *bench) expectEither(who string) {
	b.Helper()
	b.await(who+" answers", func() string {
		c := b.dial()
		defer c.Close()
		if got := c.ask("who"); got != who {
			return got + " did"
		}
		return ""
	})
}

// Clients always reach an instance while instances come and go.
func TestNobodyNoticesAChange(t *testing.T) {
	inEachWay(t, func(b *bench, _ Way) {
		last := b.start("v0", 20000)
		b.set(0, last)
		b.expect("v0")
		stop := make(chan struct{})
		var clients sync.WaitGroup
		var asked atomic.Int64
		for range 4 {
			clients.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					if err := b.visit(); err != nil {
						b.Error(err)
						return
					}
					asked.Add(1)
				}
			})
		}
		for i := 1; i <= 10; i++ {
			next := b.start(fmt.Sprint("v", i), 20000+i)
			b.set(0, next, last)
			b.expectEither(next.ID)
			b.set(0, next)
			b.count(last, 0)
			b.kill(last.ID)
			last = next
		}
		close(stop)
		clients.Wait()
		b.Logf("%d visits", asked.Load())
	})
}

// visit is one request on a connection of its own.
func (b *bench) visit() error {
	c, err := net.DialTimeout("tcp", net.JoinHostPort(b.host, "8000"), 10*time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := fmt.Fprintln(c, "who"); err != nil {
		return err
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		return fmt.Errorf("after %q: %w", line, err)
	}
	return nil
}

// ownNamespace runs a test again in a network namespace of its own, where this machine has the address 10.77.0.1 too.
func ownNamespace(t *testing.T) (inside bool) {
	if os.Getenv("OWN_NAMESPACE") != "" {
		for _, args := range []string{"link set lo up", "address add 10.77.0.1/32 dev lo", "address add fd77::1/128 dev lo nodad"} {
			if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
				t.Fatalf("ip %s: %v: %s", args, err, out)
			}
		}
		(&bench{TB: t}).await("a route", func() string { // the kernel adds it a little later
			_, err := net.DialTimeout("tcp", "[fd77::1]:9", 50*time.Millisecond)
			if !errors.Is(err, syscall.ECONNREFUSED) {
				return fmt.Sprint("not refused: ", err)
			}
			return ""
		})
		return true
	}
	testkit.NeedNamespaces(t)
	testkit.NeedPrograms(t, "ip")
	cmd := exec.Command("/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "OWN_NAMESPACE=yes")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	return false
}

func TestAllAddressesOfAMachine(t *testing.T) {
	if !ownNamespace(t) {
		return
	}
	b := newBench(t)
	b.host = "10.77.0.1"
	all := b.startAt("v1", "", 20001)
	b.set(0, all)
	b.expect("v1")
	b.count(all, 0)
	open := b.dial()
	open.ask("who")
	b.count(all, 1)
	others := []string{"127.0.0.1", "::1", "fd77::1"}
	for _, host := range others {
		c := b.dialTo(net.JoinHostPort(host, "8000"))
		if from := c.ask("from"); from != c.LocalAddr().String() {
			t.Errorf("%s: not led by the kernel, from %s", host, from)
		}
	}
	// Another node takes one of them.
	other := newBench(t)
	other.host = "127.0.0.1"
	other.set(0, other.start("theirs", 20002))
	other.expect("theirs")
	// An instance that listens on the node's address only is reached there only.
	b.set(0, b.start("v2", 20003))
	b.expect("v2")
	for _, host := range others[1:] {
		if _, err := net.Dial("tcp", net.JoinHostPort(host, "8000")); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%s: %v", host, err)
		}
	}
	b.set(0, all)
	b.expect("v1")
	if got := b.dialTo("[::1]:8000").ask("who"); got != "v1" {
		t.Errorf("%s answers at ::1", got)
	}
	other.expect("theirs")
	// A keeper that is replaced while the service sleeps keeps all doors.
	b.set(0)
	_, thaw := b.Freeze()
	kept, err := b.Keep(syscall.Dup)
	thaw()
	next := newBench(t)
	if err := errors.Join(err, next.Adopt(kept)); err != nil || len(next.doors()) != len(others) {
		t.Errorf("%d doors were taken over: %v", len(next.doors()), err)
	}
}

func TestASocketForEachFamily(t *testing.T) {
	if !ownNamespace(t) {
		return
	}
	b := newBench(t)
	b.host = "10.77.0.1"
	both := b.startAt("v1", "", 20001, "LISTEN=each family")
	b.set(0, both)
	b.expect("v1")
	b.count(both, 0)
	hosts := []string{b.host, "127.0.0.1", "::1", "fd77::1"}
	for _, host := range hosts {
		c := b.dialTo(net.JoinHostPort(host, "8000"))
		if from := c.ask("from"); from != c.LocalAddr().String() {
			t.Errorf("%s: not led by the kernel, from %s", host, from)
		}
	}
	b.count(both, len(hosts))
}

func TestIPv6(t *testing.T) {
	if !ownNamespace(t) {
		return
	}
	b := newBench(t)
	b.host = "fd77::1"
	b.set(0, b.start("v1", 20001))
	b.expect("v1")
	if s := b.List()[0]; s.Way != Kernel {
		t.Errorf("%+v", s)
	}
	b.kill("v1")
	b.set(0, b.start("v2", 20001, "GODEBUG=multipathtcp=1"))
	b.expect("v2")
}

func TestDatagrams(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(0)
	dial := func() net.Conn {
		c, err := net.Dial("udp", net.JoinHostPort(b.host, "8000"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	patience := 10 * time.Second
	says := func(c net.Conn, what string) string {
		_, _ = fmt.Fprint(c, what)
		_ = c.SetReadDeadline(time.Now().Add(patience))
		answer := make([]byte, maxDatagram)
		n, err := c.Read(answer)
		if err != nil {
			return err.Error()
		}
		return string(answer[:n])
	}
	old := dial()
	fmt.Fprint(old, "early")
	b.await("held", func() string {
		if s := b.List()[0]; s.Flows != 1 {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	v1 := b.start("v1", 20001, "LISTEN=datagrams")
	b.set(0, v1)
	if got := says(old, "late"); got != "v1 early" {
		t.Fatalf("got %q", got)
	}
	if s := b.List()[0]; s.Leading != "v1" || s.Way != Relay {
		t.Fatalf("%+v", s)
	}
	v2 := b.start("v2", 20002, "LISTEN=datagrams")
	b.set(0, v2, v1)
	b.await("v2 answers new clients", func() string {
		if got := says(dial(), "x"); got != "v2 x" {
			return got
		}
		return ""
	})
	if got := says(old, "again"); got != "v1 late" {
		t.Fatalf("a flow left its instance: %q", got)
	}
	b.kill("v1")
	patience = 50 * time.Millisecond // the first is lost
	b.await("v2 has the flow of the dead", func() string {
		if got := says(old, "more"); got != "v2 more" {
			return got
		}
		return ""
	})
}

func TestMoreThanCanBeHeld(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(0)
	var clients []*client
	for range maxHeld + 100 {
		clients = append(clients, b.dial())
	}
	b.await("as many held as may be", func() string {
		if s := b.List()[0]; s.Held != maxHeld {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	b.set(0, b.start("v1", 20001))
	for _, c := range clients {
		if got := c.ask("who"); got != "v1" {
			t.Fatalf("%q answered", got)
		}
	}
}

func TestOneAddressLeavesSlotsForOthers(t *testing.T) {
	t.Parallel()
	table := &Table{slots: make(chan struct{}, 64)}
	hung, other := &address{t: table}, &address{t: table}
	for ; hung.carried < cap(table.slots) && !hung.crowdsOthersOut(); hung.carried++ {
		table.slots <- struct{}{}
	}
	if hung.carried != 60 || other.crowdsOthersOut() {
		t.Errorf("one address has %d of 64 slots; another must wait: %v", hung.carried, other.crowdsOthersOut())
	}
}

// A network namespace takes 64 programs. Later tables relay.
func TestMoreKeepersThanPrograms(t *testing.T) {
	if !ownNamespace(t) {
		return
	}
	for range 64 {
		k := new(kernel)
		t.Cleanup(k.close)
		if err := k.open(); err != nil {
			t.Fatal(err)
		}
	}
	b := newBench(t)
	b.set(0, b.start("v1", 20001))
	b.expect("v1")
	if s := b.List()[0]; s.Way != Relay || !strings.Contains(s.Why, "no more BPF programs") {
		t.Fatalf("%+v", s)
	}
}

func TestWithoutSockDiag(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(0)
	b.sockets.files.Store(true)
	early := b.dial()
	v1 := b.start("v1", 20001)
	b.set(0, v1)
	if got := early.ask("who"); got != "v1" {
		t.Fatalf("%s answered", got)
	}
	b.expect("v1")
	b.count(v1, 1)
	b.set(0, b.start("v2", 20002, "LISTEN=datagrams"))
	b.await("v2 leads", func() string {
		if s := b.List()[0]; s.Leading != "v2" {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
}

// TestTraffic: what is counted is what clients sent and received, whoever ends a connection first.
func TestTraffic(t *testing.T) {
	inEachWay(t, func(b *bench, way Way) {
		group, err := confine.Of("self")
		if err != nil {
			b.Skip(err)
		}
		b.Count(group)
		port := 8100 // tests share the group, and what is counted goes by numbers
		if way == Relay {
			port++
		}
		target := b.start("v1", 20001)
		if err := b.Set(Spec{Host: b.host, Port: port, Targets: []Target{target}}); err != nil {
			b.Fatal(err)
		}
		if b.traffic.err != nil {
			b.Skip(b.traffic.err)
		}
		var want Traffic
		for i := range 30 {
			c := b.dialTo(net.JoinHostPort(b.host, strconv.Itoa(port)))
			say := func(text string) {
				n, err := io.WriteString(c, text)
				want.Received += uint64(n)
				if err != nil {
					b.Fatal(err)
				}
			}
			switch i % 4 {
			case 0: // the client ends first, and hears nothing more
				say("who\n")
				want.Sent += uint64(len(c.hear()) + 1)
			case 1: // it says that it has ended, and hears on
				say("count\n" + strings.Repeat("x", 1000*i))
				_ = c.CloseWrite()
				n, _ := io.Copy(io.Discard, c.in)
				want.Sent += uint64(n)
			case 2: // the service ends first
				say("send\n")
				n, _ := io.Copy(io.Discard, c.in)
				want.Sent += uint64(n)
			case 3: // nobody says anything
			}
			c.Close()
			want.Connections++
		}
		b.await("all to be counted", func() string {
			if st, _ := b.Get(b.host, port); st.Traffic == nil || *st.Traffic != want {
				return fmt.Sprintf("%+v, not %+v", st.Traffic, want)
			}
			return ""
		})
	})
}

// TestListenerOfAnotherUser: a stranger has the port on which an instance does not listen yet, and gets none of its callers.
func TestListenerOfAnotherUser(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "needs root")
	}
	b := newBench(t)
	b.user = &syscall.Credential{Uid: 54321, Gid: 54321}
	stranger := b.start("stranger", 20001)
	b.user = &syscall.Credential{Uid: 54322, Gid: 54322}
	own := b.start("own", 20002)
	for _, each := range []Target{stranger, own} { // until both listen
		b.set(0, each)
		b.expect(each.ID)
	}
	b.set(0, Target{ID: own.ID, Port: stranger.Port}, own)
	b.expect("own")
}
