package relay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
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

	"github.com/isonomia-mesh/isonomia/internal/unixnet"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// sharedState is a State with the nodes a, b, c (b and c in one zone) and instances of a service "web" with shared port 3000.
func sharedState(instances ...state.Instance) *state.State {
	s := &state.State{}
	for id, zone := range map[string]string{"a": "x", "b": "y", "c": "x"} {
		s.Nodes = s.Nodes.Set(id, state.Node{ID: id, Name: "node-" + id, Host: "host-" + id, Attributes: map[string]string{"zone": zone}})
	}
	r := state.Reservation{System: "default", Service: "web", Name: "http", Resource: "ports", Scope: state.PortShared, Number: 3000}
	s.Reservations, s.Numbers = s.Reservations.Set(r.Key(), r), s.Numbers.Set(r.NumberKey(), r.Key())
	private := state.Reservation{System: "default", Service: "web", Name: "debug", Resource: "ports", Scope: state.PortPrivate, Number: 8000, Node: "b"}
	s.Reservations, s.Numbers = s.Reservations.Set(private.Key(), private), s.Numbers.Set(private.NumberKey(), private.Key())
	for i, inst := range instances {
		inst.Key, inst.System, inst.Service = state.InstanceKey(inst.Node, strconv.Itoa(i)), "default", "web"
		inst.Spec.Host = "host-" + inst.Node
		inst.Spec.Ports = map[string]int{"http": 3000, "debug": 8000}
		inst.Spec.Scopes = map[string]state.PortAssign{"http": state.PortShared, "debug": state.PortPrivate}
		s.Instances = s.Instances.Set(inst.Key, inst)
		s.ByService = s.ByService.Set(state.ServiceKey(inst.InstanceSpec), struct{}{})
	}
	return s
}

func inst(node string, phase state.Phase, obsolete bool) state.Instance {
	return state.Instance{InstanceSpec: state.InstanceSpec{Node: node}, Phase: phase, Obsolete: obsolete}
}

func TestWhoRelaysASharedPort(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		instances []state.Instance
		want      []string
	}{
		"nowhere":                           {nil, nil},
		"active elsewhere":                  {[]state.Instance{inst("b", state.Active, false)}, []string{"a", "c"}},
		"not active yet":                    {[]state.Instance{inst("b", state.Starting, false)}, nil},
		"planned here":                      {[]state.Instance{inst("b", state.Active, true), inst("a", state.Planned, false)}, []string{"c"}},
		"failed here, and still meant here": {[]state.Instance{inst("b", state.Active, true), inst("a", state.Failed, false)}, []string{"c"}},
		"stopping here":                     {[]state.Instance{inst("b", state.Active, false), inst("a", state.Stopping, true)}, []string{"c"}},
		"lost here, perhaps running":        {[]state.Instance{inst("b", state.Active, false), inst("a", state.Lost, true)}, []string{"c"}},
		"stopped here":                      {[]state.Instance{inst("b", state.Active, false), inst("a", state.Stopped, true)}, []string{"a", "c"}},
		"on all":                            {[]state.Instance{inst("a", state.Active, false), inst("b", state.Active, false), inst("c", state.Active, false)}, nil},
	} {
		s := sharedState(tc.instances...)
		var got []string
		for _, self := range []string{"a", "b", "c"} {
			if w := wantedPorts(s, self, sharedPorts(s.Reservations)); len(w) == 1 {
				got = append(got, self)
			} else if len(w) > 1 {
				t.Errorf("%s: %s relays %v", name, self, w)
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: %v relay, not %v", name, got, tc.want)
		}
	}
}

func TestRelayPrefersItsZone(t *testing.T) {
	t.Parallel()
	s := sharedState(inst("b", state.Active, false), inst("c", state.Active, false))
	for _, r := range wantedPorts(s, "a", sharedPorts(s.Reservations)) {
		if instances := targets(s, "a", r); len(instances) != 2 || instances[0].Node != "c" {
			t.Errorf("got %v", instances)
		}
	}
}

func TestOnlySharedPortsOfActiveInstancesCanBeReached(t *testing.T) {
	t.Parallel()
	s := sharedState(inst("b", state.Active, false), inst("c", state.Prepared, false))
	ok := request{"default", "web", "http"}
	if addr, err := ownAddress(s, "b", ok); err != nil || addr != "host-b:3000" {
		t.Error(addr, err)
	}
	for name, req := range map[string]request{"private": {"default", "web", "debug"}, "unknown": {"default", "web", "x"},
		"service": {"default", "we", "http"}, "system": {"other", "web", "http"}} {
		if addr, err := ownAddress(s, "b", req); err == nil {
			t.Errorf("%s: %s", name, addr)
		}
	}
	for _, self := range []string{"a", "c"} {
		if addr, err := ownAddress(s, self, ok); err == nil {
			t.Errorf("%s: %s", self, addr)
		}
	}
}

func FuzzRequest(f *testing.F) {
	for _, seed := range []string{"1 default/web/http", "1 a/b", "2 a/b/c", "1 a//c", "1 a/b/c/d", "", "1 a/b\x00/c", "1 a/b/ü"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, line string) {
		req, err := parseRequest(line)
		if err == nil && req.line() != line+"\n" {
			t.Errorf("%q reads as %+v", line, req)
		}
	})
}

func TestLineIsBounded(t *testing.T) {
	t.Parallel()
	r := strings.NewReader("1 a/b/c\nrest")
	if req, err := readRequest(r); err != nil || req.port != "c" || r.Len() != 4 {
		t.Error(req, err, r.Len())
	}
	long := strings.NewReader(strings.Repeat("x", 10_000))
	if _, err := readRequest(long); err == nil || long.Len() < 9000 {
		t.Error(err, long.Len())
	}
	if _, err := readRequest(strings.NewReader("1 a/b/c")); err == nil {
		t.Error("a cut line was taken")
	}
}

// pair is both ends of a TCP connection.
func pair(t *testing.T) (a, b *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	d, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []net.Conn{c, d} {
		_ = c.SetDeadline(time.Now().Add(20 * time.Second))
		t.Cleanup(func() { c.Close() })
	}
	return c.(*net.TCPConn), d.(*net.TCPConn)
}

// spliced gives the two outer ends of a splice, and says when it has ended.
func spliced(t *testing.T, ctx context.Context) (client, server *net.TCPConn, ended <-chan struct{}) {
	t.Helper()
	client, a := pair(t)
	b, server := pair(t)
	done := make(chan struct{})
	go func() { defer close(done); splice(ctx, a, b) }()
	return client, server, done
}

func TestSpliceLetsOneWayEnd(t *testing.T) {
	t.Parallel()
	client, server, ended := spliced(t, t.Context())
	io.WriteString(client, "question")
	client.CloseWrite()
	got, err := io.ReadAll(server)
	if err != nil || string(got) != "question" {
		t.Fatal(string(got), err)
	}
	want := bytes.Repeat([]byte("answer "), 100_000)
	go func() { server.Write(want); server.Close() }()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
		t.Fatal(len(got), err)
	}
	<-ended
}

// A connection that breaks on one side must not look like an orderly end on the other.
func TestSpliceBreaksBothWays(t *testing.T) {
	t.Parallel()
	client, server, ended := spliced(t, t.Context())
	io.WriteString(client, "half a quest")
	if _, err := io.ReadFull(server, make([]byte, 12)); err != nil {
		t.Fatal(err)
	}
	client.SetLinger(0)
	client.Close()
	if _, err := io.ReadAll(server); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the server sees %v", err)
	}
	<-ended
	ctx, cancel := context.WithCancel(t.Context())
	client, server, ended = spliced(t, ctx)
	cancel()
	<-ended
	for _, c := range []net.Conn{client, server} {
		if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("got %v", err)
		}
	}
}

// When Release returns, the number is free, and not only soon: also while other goroutines start processes, which have
// copies of all descriptors until their exec.
func TestRelease(t *testing.T) {
	t.Parallel()
	forks, stop := context.WithCancel(t.Context())
	var forking sync.WaitGroup
	defer forking.Wait()
	defer stop()
	forking.Go(func() {
		for forks.Err() == nil {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	r := New(Config{Log: slog.New(slog.DiscardHandler)})
	host := loopback()
	for range 200 {
		p := &port{r: state.Reservation{System: "default", Service: "web", Name: "http", Number: 3000}, host: host}
		if r.open(t.Context(), p); p.l == nil {
			t.Fatal("the port cannot be had")
		}
		r.ports = map[string]*port{"web": p, "other": {r: state.Reservation{Number: 3001}}}
		r.Release(state.InstanceSpec{Spec: state.Spec{Ports: map[string]int{"http": 3000}}})
		l, err := net.Listen("tcp", net.JoinHostPort(host, "3000"))
		if err != nil {
			t.Fatal(err)
		}
		unixnet.Release(l)
		if len(r.ports) != 1 {
			t.Fatal("another port went, too")
		}
	}
}

// replica is a State that does not change.
type replica struct{ s *state.State }

func (r replica) State() *state.State              { return r.s }
func (r replica) Watch() (<-chan struct{}, func()) { return nil, func() {} }

var hosts atomic.Int64

// loopback is an address of this machine that no other test uses.
func loopback() string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 1+pid%250, pid/250%250, 1+hosts.Add(1)%250)
}

// running starts the relays of nodes a and b, whose streams are TCP connections. b has an instance of "web" that echoes.
func running(t *testing.T, limit int64) (a, b *Relay, addr string) {
	t.Helper()
	s := sharedState(inst("b", state.Active, false))
	streams := map[string]net.Listener{}
	for _, id := range []string{"a", "b"} {
		n := s.Nodes.At(id)
		n.Host = loopback()
		s.Nodes = s.Nodes.Set(id, n)
		var err error
		if streams[id], err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
	}
	for key, inst := range s.Instances.All() {
		inst.Spec.Host = s.Nodes.At("b").Host
		s.Instances = s.Instances.Set(key, inst)
	}
	instance, err := net.Listen("tcp", net.JoinHostPort(s.Nodes.At("b").Host, "3000"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { instance.Close() })
	go func() {
		for {
			c, err := instance.Accept()
			if err != nil {
				return
			}
			go func() { defer c.Close(); _, _ = io.Copy(c, c) }()
		}
	}()
	ctx, stop := context.WithCancel(context.Background())
	var ended sync.WaitGroup
	t.Cleanup(func() { stop(); ended.Wait() })
	start := func(id string) *Relay {
		r := New(Config{Node: id, Replica: replica{s}, Emit: func(api.Event) {}, Log: slog.New(slog.DiscardHandler),
			Dial: func(ctx context.Context, id string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", streams[id].Addr().String())
			}})
		r.limit = limit
		ended.Go(func() { _ = r.Run(ctx, streams[id]) })
		return r
	}
	return start("a"), start("b"), net.JoinHostPort(s.Nodes.At("a").Host, "3000")
}

// talk says a word to the service and returns the connection once the word has come back.
func talk(addr string) (net.Conn, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	word := make([]byte, 5)
	if _, err = io.WriteString(c, "hello"); err == nil {
		_, err = io.ReadFull(c, word)
	}
	if err != nil || string(word) != "hello" {
		c.Close()
		return nil, fmt.Errorf("got %q, %w", word, err)
	}
	return c, nil
}

func awaitTalk(t *testing.T, addr string) net.Conn {
	t.Helper()
	var err error
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		var c net.Conn
		if c, err = talk(addr); err == nil {
			return c
		}
	}
	t.Fatal(err)
	return nil
}

func TestUnansweredWaitsForTheIndex(t *testing.T) {
	t.Parallel()
	s := sharedState(inst("b", state.Active, false))
	s.Index = 7
	s.Nodes = s.Nodes.Set("a", state.Node{ID: "a", Host: loopback()})
	stranger, err := net.Listen("tcp", net.JoinHostPort(s.Nodes.At("a").Host, "3000"))
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	r := New(Config{Node: "a", Replica: replica{s}, Emit: func(api.Event) {}, Log: slog.New(slog.DiscardHandler)})
	ended, end := context.WithCancel(t.Context())
	end()
	if got := r.Unanswered(ended, 7); len(got) != 0 {
		t.Fatalf("before any port was tried: %v", got)
	}
	var loop sync.WaitGroup
	defer loop.Wait()
	loop.Go(func() { r.arrange(t.Context()) })
	if got := r.Unanswered(t.Context(), 7); len(got) != 1 {
		t.Fatalf("got %v, want the port that the stranger has", got)
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	a, _, addr := running(t, 2)
	open := []net.Conn{awaitTalk(t, addr), awaitTalk(t, addr)}
	refused := a.stats.refused.Load()
	if c, err := talk(addr); err == nil {
		c.Close()
		t.Error("a connection beyond the limit was relayed")
	}
	if k := a.stats.refused.Load(); k != refused+1 {
		t.Errorf("%d refused", k-refused)
	}
	for _, c := range open {
		c.Close()
	}
	awaitTalk(t, addr).Close()
}

func TestOnlySharedPortsAreServed(t *testing.T) {
	t.Parallel()
	a, _, addr := running(t, maxConnections)
	awaitTalk(t, addr).Close()
	for _, req := range []request{{"default", "web", "debug"}, {"default", "none", "http"}} {
		if c, err := a.reachThrough(t.Context(), "b", req); err == nil {
			c.Close()
			t.Errorf("%+v was reached", req)
		}
	}
	c, err := a.cfg.Dial(t.Context(), "b")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, strings.Repeat("x", maxLine))
	if line, err := readLine(c); err != nil || !strings.HasPrefix(line, "-") {
		t.Errorf("%q, %v", line, err)
	}
}
