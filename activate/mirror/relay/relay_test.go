package relay

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const patience = time.Minute

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == Command {
		testkit.Exit(Main(os.Args[2], os.Args[3]))
	}
	os.Exit(m.Run())
}

var must = testkit.Check

func serve(t testing.TB, each func(*net.TCPConn)) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				each(c.(*net.TCPConn))
			}()
		}
	}()
	return l
}

type node struct {
	Pair
	proxy net.Listener
}

func newNode(t testing.TB) *node {
	host := netip.AddrFrom4([4]byte{127, 9, byte(mathrand.N(256)), byte(mathrand.N(256))})
	dir := t.TempDir()
	t.Cleanup(func() { Stop(dir, "shop") })
	return &node{
		Pair{DataDir: dir, Name: "shop", Secret: "of the pair", Own: netip.AddrPortFrom(host, 7788), Relay: netip.AddrPortFrom(host, 7789), Simulated: true},
		serve(t, func(c *net.TCPConn) {
			if Calls(c) {
				HandOver(handoff.Dir(dir), c)
			}
		}),
	}
}

func newPair(t testing.TB) (a, b *node) {
	a, b = newNode(t), newNode(t)
	a.Peer = []string{b.proxy.Addr().String()}
	b.Peer = []string{a.proxy.Addr().String()}
	return a, b
}

func ensure(t testing.TB, nodes ...*node) {
	for _, n := range nodes {
		must(t, Ensure(t.Context(), n.Pair))
	}
}

func (n *node) awaitTrouble(t *testing.T, want string) {
	t.Helper()
	testkit.Await(t, patience, want, func() string {
		if got := Trouble(n.DataDir, n.Name); !strings.Contains(got, want) {
			return "the trouble is: " + got
		}
		return ""
	})
}

// sockets are DRBD's, for data and for acknowledgements.
type sockets [2]net.Conn

func (s sockets) close() {
	for _, c := range s {
		if c != nil {
			c.Close()
		}
	}
}

// attempt connects as DRBD 8.4 does. It dials and accepts in turn, and the first byte names the socket.
func (n *node) attempt(ctx context.Context, connectInt time.Duration) (s sockets, ok bool) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	l, err := config.Listen(ctx, "tcp", n.Own.String())
	if err != nil {
		return s, false
	}
	defer l.Close()
	kind := []byte{0}
	for dials := true; s[0] == nil || s[1] == nil; dials = !dials {
		var c net.Conn
		if dials {
			if kind[0] = 0; s[0] != nil {
				kind[0] = 1
			}
			if c, err = net.Dial("tcp", n.Relay.String()); err == nil {
				_, err = c.Write(kind)
			}
		} else {
			l.(*net.TCPListener).SetDeadline(time.Now().Add(connectInt))
			if c, err = l.Accept(); err == nil {
				_, err = c.Read(kind)
			}
		}
		if crossed := c != nil && (err != nil || s[kind[0]] != nil); crossed || ctx.Err() != nil {
			sockets{c}.close()
			return s, false
		}
		if c != nil {
			s[kind[0]] = c
		}
	}
	for i, c := range s {
		c.SetDeadline(time.Now().Add(patience))
		c.Write([]byte{byte(i)})
	}
	for i, c := range s {
		if _, err := c.Read(kind); err != nil || int(kind[0]) != i {
			return s, false
		}
	}
	return s, true
}

func (n *node) connect(t testing.TB, connectInt time.Duration) (await func() sockets) {
	done := make(chan sockets, 1)
	go func() {
		for t.Context().Err() == nil {
			s, ok := n.attempt(t.Context(), connectInt)
			if ok {
				done <- s
				return
			}
			s.close()
		}
	}()
	return func() (s sockets) {
		select {
		case s = <-done:
			t.Cleanup(s.close)
		case <-time.After(patience):
			t.Fatalf("no connection; trouble: %q", Trouble(n.DataDir, n.Name))
		}
		return s
	}
}

const quickly = 50 * time.Millisecond

func connect(t testing.TB, a, b *node, connectInt time.Duration) (sockets, sockets) {
	awaitA, awaitB := a.connect(t, connectInt), b.connect(t, connectInt)
	return awaitA(), awaitB()
}

func carries(t testing.TB, a, b sockets) {
	t.Helper()
	sent, got := make([]byte, 1<<20), make([]byte, 1<<20)
	for _, way := range []sockets{{a[0], b[0]}, {b[0], a[0]}, {a[1], b[1]}, {b[1], a[1]}} {
		rand.Read(sent)
		go way[0].Write(bytes.Clone(sent))
		if _, err := io.ReadFull(way[1], got); err != nil || !bytes.Equal(sent, got) {
			t.Fatalf("other bytes arrived: %v", err)
		}
	}
}

func ends(t testing.TB, s sockets) {
	t.Helper()
	for _, c := range s {
		if _, err := c.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Fatalf("the connection goes on: %v", err)
		}
	}
}

func TestStreamNeedsNeitherProxyNorAddress(t *testing.T) {
	a, b := newPair(t)
	ensure(t, a, b)
	x, y := connect(t, a, b, quickly)
	a.proxy.Close()
	b.proxy.Close()
	a.Peer = nil
	ensure(t, a, b)
	carries(t, x, y)
}

func TestPairConnectsAgain(t *testing.T) {
	for _, oneWay := range []bool{false, true} {
		a, b := newPair(t)
		if oneWay {
			a.Peer = nil
		}
		for round := range 12 {
			ensure(t, a, b)
			x, y := connect(t, a, b, quickly)
			carries(t, x, y)
			switch round % 4 {
			case 0:
				x[1].Close()
			case 1:
				must(t, Stop(a.DataDir, a.Name))
			case 2:
				must(t, Stop(b.DataDir, b.Name))
			case 3:
				a.Secret += "+"
				b.Secret = a.Secret
				ensure(t, a)
			}
			ends(t, x)
			ends(t, y)
		}
	}
}

func TestTroubleNamesTheCause(t *testing.T) {
	a, b := newPair(t)
	ensure(t, a)
	a.awaitTrouble(t, "no relay process of this mirrored disk answers")
	b.Secret = "another"
	ensure(t, b)
	a.awaitTrouble(t, errWrongSecret.Error())
	b.proxy.Close()
	a.awaitTrouble(t, "TCP does not reach")
	a.Peer = b.Peer
	ensure(t, a)
	a.awaitTrouble(t, errConnectedToSelf.Error())
}

func TestOtherUsersAreNoEnd(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.Missing(t, "needs root")
	}
	asNobody := func(f func() error) {
		must(t, ownthread.Run(func() error {
			syscall.Setfsuid(65534)
			return f()
		}))
	}
	var refusals []error
	k := drbdConnector{newNode(t).Pair, func(err error) { refusals = append(refusals, err) }}
	door, err := k.listen(t.Context())
	must(t, err)
	var c net.Conn
	dial := func() (err error) {
		c, err = net.Dial("tcp", k.pair.Relay.String())
		return err
	}
	asNobody(dial)
	defer c.Close()
	asNobody(dial)
	c.Close() // now it has no owner
	must(t, dial())
	defer c.Close()
	taken, err := k.acceptDRBDConnection(t.Context(), door)
	must(t, err)
	defer taken.Close()
	if taken.RemoteAddr().String() != c.LocalAddr().String() || len(refusals) != 2 {
		t.Errorf("took %v, and refused %v", taken.RemoteAddr(), refusals)
	}
	var l net.Listener
	asNobody(func() (err error) {
		l, err = net.Listen("tcp", k.pair.Own.String())
		return err
	})
	defer l.Close()
	if k.isDRBDListening() || len(refusals) != 3 {
		t.Errorf("a user's listener passes for DRBD: %v", refusals)
	}
	t.Log(refusals)
}

func FuzzPreamble(f *testing.F) {
	f.Add(append(encodePreamble(detached.TagOf("shop")), 22, 3, 1))
	f.Add([]byte(preambleMagic + "../../keeper.sock"))
	f.Add([]byte(preambleMagic))
	f.Fuzz(func(t *testing.T, input []byte) {
		r := bytes.NewReader(input)
		pair, err := readPreamble(r)
		read := input[:len(input)-r.Len()]
		if len(read) > len(encodePreamble(pair)) || (err == nil) != bytes.Equal(read, encodePreamble(pair)) {
			t.Fatalf("read %q as %x, %v", read, pair, err)
		}
	})
}

// BenchmarkWrite sends a block on one socket, and waits for its acknowledgement on the other.
func BenchmarkWrite(b *testing.B) {
	one, other := newPair(b)
	ensure(b, one, other)
	x, y := connect(b, one, other, quickly)
	for _, size := range []int{4 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			b.SetBytes(int64(size))
			for sent, got := make([]byte, size), make([]byte, size); b.Loop(); {
				go x[0].Write(sent)
				io.ReadFull(y[0], got)
				y[1].Write(sent[:32])
				_, err := io.ReadFull(x[1], got[:32])
				must(b, err)
			}
			c, err := relaySocketForMirror(one.DataDir, one.Name).Dial()
			must(b, err)
			defer c.Close()
			relay, _ := unixnet.PeerOf(c)
			defer relay.Close()
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", relay.PID))
			own, _ := procfile.Figure(status, "RssAnon:")
			b.ReportMetric(float64(own), "own-KiB")
		})
	}
}

// BenchmarkReconnect has a round trip of 200 ms, and DRBD dial each second.
func BenchmarkReconnect(b *testing.B) {
	const oneWay = 100 * time.Millisecond
	delay := func(to, from net.Conn) {
		queue := make(chan func(), 100)
		go func() {
			defer close(queue)
			for err := error(nil); err == nil; {
				buf, n := make([]byte, 8192), 0
				n, err = from.Read(buf)
				due := time.After(oneWay)
				queue <- func() { <-due; to.Write(buf[:n]) }
			}
		}()
		for deliver := range queue {
			deliver()
		}
		to.Close()
	}
	one, other := newPair(b)
	for _, n := range []*node{one, other} {
		address := n.Peer[0]
		n.Peer[0] = serve(b, func(c *net.TCPConn) {
			time.Sleep(2 * oneWay) // TCP's handshake
			if far, err := net.Dial("tcp", address); err == nil {
				go delay(far, c)
				delay(c, far)
			}
		}).Addr().String()
	}
	for b.Loop() {
		ensure(b, one, other)
		_, y := connect(b, one, other, time.Second)
		must(b, Stop(one.DataDir, one.Name))
		ends(b, y)
	}
}

// canaryWatch notes whether a stream contains a text.
type canaryWatch struct {
	canary, seen []byte
	found        *atomic.Bool
}

func (w *canaryWatch) Write(b []byte) (int, error) {
	w.seen = append(w.seen, b...)
	if bytes.Contains(w.seen, w.canary) {
		w.found.Store(true)
	}
	return len(b), nil
}

func TestStreamIsEncrypted(t *testing.T) {
	canary := []byte("a row of the database")
	var readable atomic.Bool
	a, b := newPair(t)
	for _, n := range []*node{a, b} {
		peer := n.Peer[0]
		tap := serve(t, func(near *net.TCPConn) {
			far, err := net.Dial("tcp", peer)
			if err != nil {
				return
			}
			defer far.Close()
			go func() {
				defer far.Close()
				io.Copy(far, io.TeeReader(near, &canaryWatch{canary: canary, found: &readable}))
			}()
			io.Copy(near, io.TeeReader(far, &canaryWatch{canary: canary, found: &readable}))
		})
		n.Peer = []string{tap.Addr().String()}
	}
	ensure(t, a, b)
	x, y := connect(t, a, b, quickly)
	_, err := x[0].Write(canary)
	must(t, err)
	got := make([]byte, len(canary))
	if _, err := io.ReadFull(y[0], got); err != nil || !bytes.Equal(got, canary) || readable.Load() {
		t.Errorf("%q arrived (%v), and was readable on the way: %t", got, err, readable.Load())
	}
}
