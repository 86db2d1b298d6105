package forward

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

func TestConnectionsBehaveLikeTCP(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, before func(string) *node) {
		instance := listen(t, "127.0.0.2")
		a := before(instance.Addr().String())
		pair := func() (client, server *net.TCPConn) {
			client, server = a.dial(), must(instance.Accept()).(*net.TCPConn)
			server.SetDeadline(time.Now().Add(time.Minute))
			io.WriteString(server, "first\n")
			must(ReadLine(client))
			return client, server
		}
		data := make([]byte, 1<<20+1)
		rand.Read(data)

		stalled, flooding := pair()
		if from := hostOf(flooding.RemoteAddr().String()); from != "127.0.0.2" {
			t.Errorf("the instance sees a client at %s", from)
		}
		sent := 0
		for err := error(nil); err == nil; {
			var n int
			flooding.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
			n, err = flooding.Write(data)
			sent += n
		}
		flooding.Close()

		for _, swap := range []bool{false, true} {
			x, y := pair()
			if swap {
				x, y = y, x
			}
			for _, ends := range [][2]*net.TCPConn{{x, y}, {y, x}} {
				go func() { ends[0].Write(data); ends[0].CloseWrite() }()
				if got, err := io.ReadAll(ends[1]); !bytes.Equal(got, data) || err != nil {
					t.Errorf("%d bytes before a half-close, %v", len(got), err)
				}
			}
			if x, y = pair(); swap {
				x, y = y, x
			}
			io.WriteString(x, "last words")
			splice.Reset(x)
			isReset(t, y, "last words")
		}

		if n, err := io.Copy(io.Discard, stalled); int(n) != sent || err != nil {
			t.Errorf("the stalled client got %d of %d bytes, %v", n, sent, err)
		}
		stalled.Close()
		a.await("free slots", func(s Stats) bool { return s.Open == 0 })
	})
}

func TestIdleConnectionsAreParked(t *testing.T) {
	t.Parallel()
	a, b := newNode(t), newNode(t)
	setAll(to(b.runs(greets("b"))), a, b)
	talks, resets, fenced := a.dial(), a.dial(), a.dial()
	awaitParked := func(connections int) {
		for _, n := range []*node{a, b} {
			n.await("parked connections", func(s Stats) bool {
				p := n.parking()
				p.mu.Lock()
				defer p.mu.Unlock()
				return s.Open == connections && len(p.parked) == 2*connections
			})
		}
	}
	awaitParked(3)
	io.WriteString(talks, "once, ")
	splice.Reset(resets)
	awaitParked(2)
	io.WriteString(talks, "twice")
	talks.CloseWrite()
	if got, err := io.ReadAll(talks); string(got) != "b\nonce, twice" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	a.set(routing.Route{Fenced: []string{b.id}}, b)
	isReset(t, fenced, "b\n")
	awaitParked(0)
}

func TestLinkThatBreaksOffIsAReset(t *testing.T) {
	t.Parallel()
	a, b, instance := newNode(t), newNode(t), listen(t, "127.0.0.1")
	u := upstreamAt(b, instance)
	setAll(to(u), a, b)
	c := must(a.DialUpstream(t.Context(), web, u))
	io.WriteString(c, "half an upload")
	c.(*proxyTLSLink).Conn.Close() // as when the proxy is killed
	isReset(t, must(instance.Accept()), "half an upload")
}

// net/http interrupts reads with deadlines, and reads again.
func TestLinkOutlastsADeadline(t *testing.T) {
	t.Parallel()
	a, b := newNode(t), newNode(t)
	u := b.runs(greets("b"))
	setAll(to(u), a, b)
	c := must(a.DialUpstream(t.Context(), web, u))
	must(ReadLine(c))
	c.SetReadDeadline(time.Now())
	if _, err := ReadLine(c); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	c.SetReadDeadline(time.Time{})
	io.WriteString(c, "again\n")
	if got := outcomeOf(ReadLine(c)); got != "again" {
		t.Error(got)
	}
	c.Close()
	b.await("a free slot", func(s Stats) bool { return s.Open == 0 })
}

func TestDatagrams(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, before func(string) *node) {
		instance := must(net.ListenPacket("udp", "127.0.0.2:0"))
		defer instance.Close()
		go func() {
			buf := make([]byte, maxDatagramBytes)
			for n, from, err := instance.ReadFrom(buf); err == nil; n, from, err = instance.ReadFrom(buf) {
				instance.WriteTo(buf[:n], from)
			}
		}()
		a := before(instance.LocalAddr().String())
		for range 2 {
			c := must(net.Dial("udp", a.datagrams.LocalAddr().String()))
			defer c.Close()
			c.SetDeadline(time.Now().Add(time.Minute))
			sent := [][]byte{[]byte("one"), {}, bytes.Repeat([]byte("long"), 15000), []byte(c.LocalAddr().String())}
			for _, datagram := range sent {
				c.Write(datagram)
			}
			for _, want := range sent {
				buf := make([]byte, maxDatagramBytes)
				if n, err := c.Read(buf); !bytes.Equal(buf[:n], want) || err != nil {
					t.Fatalf("%d of %d bytes, %v", n, len(want), err)
				}
			}
		}
		a.set(to())
		a.await("the flows to end with their upstream", func(s Stats) bool { return s.Open == 0 })
	})
}

func TestChoose(t *testing.T) {
	t.Parallel()
	at := func(node string, distance int, s upstreamHealth) candidateUpstream {
		return candidateUpstream{routing.Upstream{Node: node, Distance: distance}, s}
	}
	for want, all := range map[string][]candidateUpstream{
		"abab": {at("a", 1, upstreamHealthy), at("b", 1, upstreamHealthy), at("c", 2, upstreamHealthy)},
		"cccc": {at("a", 0, upstreamLastResort), at("b", 1, upstreamSlow), at("c", 2, upstreamHealthy)},
		"bbbb": {at("a", 0, upstreamLastResort), at("b", 1, upstreamSlow)},
		"aaaa": {at("b", 1, upstreamUnreachable), at("a", 2, upstreamLastResort)},
	} {
		got := ""
		for turn := range uint32(4) {
			got += chooseUpstream(all, turn).Node
		}
		if got != want {
			t.Errorf("%v: %s, want %s", all, got, want)
		}
	}
}

func TestClientsWaitThroughAMove(t *testing.T) {
	t.Parallel()
	a, b := newNode(t), newNode(t)
	setAll(to(), a, b)
	a.reaches("reset")
	setAll(routing.Route{Expected: true}, a, b)
	c := a.dial()
	a.await("a held client", func(s Stats) bool { return s.Held == 1 })
	moved := routing.Route{Upstreams: []routing.Upstream{b.runs(greets("b"))}, Expected: true}
	a.set(moved, b)
	if _, err := a.DialUpstream(t.Context(), web, moved.Upstreams[0]); err == nil {
		t.Error("b has dialled an address that its own table lacks")
	}
	b.set(moved, a)
	if got := outcomeOf(ReadLine(c)); got != "b" {
		t.Error(got)
	}
}

func TestInstanceThatOnlyItsNodeKnowsToBeIll(t *testing.T) {
	t.Parallel()
	a, b, c := newNode(t), newNode(t), newNode(t)
	ill, far := b.runs(greets("ill")), c.runs(greets("far"))
	far.Distance = 2
	setAll(to(ill, far), a, b, c)
	ill.LastResort = true
	b.set(to(far, ill), a, c)
	a.reaches("far")
	c.set(to(), a, b)
	a.reaches("ill")
}

func TestSilentNodeIsAvoided(t *testing.T) {
	t.Parallel()
	a, b, silent := newNode(t), newNode(t), newNode(t)
	silent.address = listen(t, "127.0.0.1").Addr().String()
	far := b.runs(greets("b"))
	far.Distance = 2
	setAll(to(silent.runs(greets("silent")), far), a, b, silent)
	a.reaches("b")
	if a.peerByID(silent.id).history.health() == upstreamHealthy {
		t.Error("the next client would wait for the silent node again")
	}
}

func TestRequestDoesNotWaitForAnUpstreamThatHasLeft(t *testing.T) {
	t.Parallel()
	a, silent, door := newNode(t), newNode(t), listen(t, "127.0.0.1")
	silent.address = door.Addr().String()
	u := silent.runs(greets("silent"))
	a.set(to(u), silent)
	dialled := make(chan error)
	go func() {
		_, err := a.DialUpstream(t.Context(), web, u)
		dialled <- err
	}()
	defer must(door.Accept()).Close()
	a.set(to(), silent)
	if err := <-dialled; !errors.Is(err, errUpstreamRemoved) {
		t.Error(err)
	}
}

func TestFencingAndRemovalResetConnections(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(a, b *node, r routing.Route){
		"fenced":           func(a, b *node, _ routing.Route) { a.set(routing.Route{Fenced: []string{b.id}}, b) },
		"knows its fence":  func(a, b *node, _ routing.Route) { b.set(routing.Route{Fenced: []string{b.id}}, a) },
		"receiver removed": func(a, _ *node, r routing.Route) { a.set(r) },
		"sender removed":   func(_, b *node, r routing.Route) { b.set(r) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newNode(t), newNode(t)
			r := to(b.runs(greets("b")))
			setAll(r, a, b)
			client, pooled := a.dial(), must(a.DialUpstream(t.Context(), web, r.Upstreams[0]))
			must(ReadLine(client))
			must(ReadLine(pooled))
			change(a, b, r)
			isReset(t, client, "")
			if _, err := io.ReadAll(pooled); err == nil {
				t.Error("the ingress sees an orderly end")
			}
			a.reaches("reset")
		})
	}
}

func TestFailoverResetsConnections(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ down, unreachable, elsewhere, reset, requestEnds bool }{
		{true, true, true, true, true}, {false, true, true, false, true}, {true, false, true, false, false}, {true, true, false, false, true}, {false, true, false, false, false},
	} {
		a, b := newNode(t), newNode(t)
		setAll(to(b.runs(greets("b"))), a, b)
		client := a.dial()
		must(ReadLine(client))
		request := must(a.DialUpstream(t.Context(), web, routing.Upstream{Node: b.id}))
		defer request.Close()
		r := routing.Route{ID: webRoute, Target: web}
		if c.elsewhere {
			r.Upstreams = []routing.Upstream{a.runs(greets("a"))}
		}
		a.SetTable(routing.Table{Node: a.id, Routes: []routing.Route{r},
			Peers: map[string]routing.Peer{b.id: {Addresses: []string{b.address}, Down: c.down, Unreachable: c.unreachable}}})
		if _, err := io.WriteString(request, "more"); (err != nil) != c.requestEnds {
			t.Errorf("%+v: a request of the ingress: %v", c, err)
		}
		later := must(a.DialUpstream(t.Context(), web, routing.Upstream{Node: b.id}))
		defer later.Close()
		if _, err := ReadLine(later); err != nil {
			t.Errorf("%+v: a node that answers again: %v", c, err)
		}
		if c.reset {
			isReset(t, client, "")
			continue
		}
		io.WriteString(client, "still open")
		client.CloseWrite()
		if got, err := io.ReadAll(client); string(got) != "still open" || err != nil {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

func TestEntranceFollowsTheWayAndWakesNobody(t *testing.T) {
	t.Parallel()
	a, b := newNode(t), newNode(t)
	r := to(b.runs(func(*net.TCPConn) { t.Error("the instance was called") }))
	becomes := func(want routing.Entrance) {
		a.await(string(want), func(Stats) bool {
			return a.Entrance(t.Context(), []routing.Site{{Paths: []routing.Path{{Backends: []routing.Backend{{Target: web}}}}}}) == want
		})
	}
	a.set(r, b) // which does not know it yet
	becomes(routing.EntranceCutOff)
	b.set(r, a)
	becomes(routing.EntranceOpen)
	b.links.Close()
	becomes(routing.EntranceCutOff)
}

func TestOnlyMembersGetThrough(t *testing.T) {
	t.Parallel()
	a, b, stranger := newNode(t), newNode(t), newNode(t)
	r := to(b.runs(greets("b")))
	setAll(r, a, b)
	a.reaches("b")
	stranger.set(r, b)
	stranger.reaches("reset")

	own := stranger.identity.certificate
	_, key, _ := ed25519.GenerateKey(nil)
	member := &x509.Certificate{SubjectKeyId: a.identity.certificate.Leaf.AuthorityKeyId}
	own.Certificate = [][]byte{must(x509.CreateCertificate(rand.Reader, own.Leaf, member, own.Leaf.PublicKey, key))}
	forger := &peer{f: stranger.Forwarder, addresses: []string{b.address}, tls: (&tlsIdentity{own}).tlsConfig(func(string) bool { return true })}
	if forger.probeAddress(t.Context(), 0) {
		t.Error("a certificate that only names a member's key was accepted")
	}

	l := must(a.peerByID(b.id).dial(t.Context(), b.address, time.Minute))
	defer l.Reset()
	if !l.tls.ConnectionState().DidResume {
		t.Error("the session was not resumed")
	}
	if b.set(r); a.peerByID(b.id).probeAddress(t.Context(), 0) {
		t.Error("a removed node has resumed its session")
	}
}

func TestDedicatedWorkerReachesOnlyWhatItsSystemsMay(t *testing.T) {
	t.Parallel()
	worker, b := newNode(t), newNode(t)
	r := to(b.runs(greets("b")))
	worker.set(r, b)
	r.ID, r.Target = webRoute, web
	for _, row := range []struct {
		admitted routing.Systems
		want     string
	}{{nil, "b"}, {routing.Systems{web.System, "theirs"}, "b"}, {routing.Systems{web.System}, "reset"}} {
		r.Systems = row.admitted
		b.SetTable(routing.Table{Node: b.id, Routes: []routing.Route{r}, Peers: map[string]routing.Peer{worker.id: {Addresses: []string{worker.address}, Systems: []string{"theirs"}}}})
		worker.reaches(row.want)
	}
}

func TestSilentConnectionsDoNotKeepMembersOut(t *testing.T) {
	t.Parallel()
	a, b := newNode(t), newNode(t)
	setAll(to(b.runs(greets("b"))), a, b)
	const excess = 10
	for _, from := range []string{"127.0.0.1", "127.0.0.3"} { // a member's machine, and another
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		for range maxPendingLinks + excess {
			if c, err := dialer.Dial("tcp", b.address); err == nil {
				defer c.Close()
			}
		}
	}
	b.await("the excess to be closed", func(s Stats) bool { return s.Strangers >= 2*excess })
	a.reaches("b")
}

func TestMeshIsUsedUntilTCPWorks(t *testing.T) {
	t.Parallel()
	a, b, wrong := newNode(t), newNode(t), newNode(t)
	var behind atomic.Pointer[node]
	behind.Store(wrong)
	b.address = b.runs(func(c *net.TCPConn) { // a router that forwards the port
		if next, err := net.Dial("tcp", behind.Load().links.Addr().String()); err == nil {
			splice.Join(t.Context(), c, next)
		}
	}).Address
	a.withAgent(b.runs(greets("mesh")).Address)
	setAll(to(b.runs(greets("tcp"))), a, b, wrong)
	a.reaches("mesh")
	if s := a.Stats(); s.Mesh != 1 || s.TCP != 0 || len(s.Blocked) != 1 {
		t.Errorf("%+v", s)
	}
	behind.Store(b)
	a.await("TCP", func(s Stats) bool { return a.who() == "tcp" && len(s.Blocked) == 0 })
}

func TestSharedPortDoesNotLeadToItself(t *testing.T) {
	t.Parallel()
	a, b := newNode(t), newNode(t)
	shared, far := listen(t, "127.0.0.1"), b.runs(greets("b"))
	far.Distance = 1
	go a.ServeShared(t.Context(), shared, web)
	setAll(routing.Route{Upstreams: []routing.Upstream{{Node: a.id, Address: shared.Addr().String()}, far}, Shared: 3000}, a, b)
	if got := outcomeOf(ReadLine(dial(t, shared.Addr().String()))); got != "b" || a.Stats().Local != 0 {
		t.Errorf("%s, %+v", got, a.Stats())
	}
}

func TestOneServiceCannotTakeAllSlots(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", Config{MaxConnections: 4})
	a.set(to(a.runs(greets("a"))))
	must(ReadLine(a.dial()))
	must(ReadLine(a.dial()))
	a.reaches("reset")
	if _, ok := a.slots.tryAcquire(web.System, "other"); !ok || a.Stats().OverLimit != 1 {
		t.Errorf("another service gets a slot: %v; %+v", ok, a.Stats())
	}
}

func FuzzRequest(f *testing.F) {
	f.Add(Request{Target: web, Node: "a", Datagrams: true}.String())
	f.Add("node=a%2Fb&pinned&insist&later=1")
	f.Fuzz(func(t *testing.T, line string) {
		if req, err := ParseRequest(line); err == nil {
			if again, err := ParseRequest(req.String()); again != req || err != nil {
				t.Errorf("%+v reads as %+v, %v", req, again, err)
			}
		}
	})
}

// However a stream is cut into pieces, it yields the datagrams that it holds.
func FuzzFrames(f *testing.F) {
	f.Add([]byte("\x00\x03one\x00\x00\x00\x09cut"), uint8(1))
	f.Fuzz(func(t *testing.T, stream []byte, piece uint8) {
		var again []byte
		w := &datagramStream{send: func(datagram []byte) { again = append(again, addLengthPrefix(datagram)...) }}
		for rest := stream; len(rest) > 0; {
			rest = rest[must(w.Write(rest[:min(len(rest), int(piece)+1)])):]
		}
		if !bytes.Equal(append(again, w.unsent...), stream) {
			t.Errorf("%q and the rest %q", again, w.unsent)
		}
	})
}
