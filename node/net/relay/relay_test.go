package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/net/forward"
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
		"lost elsewhere, perhaps running":   {[]state.Instance{inst("b", state.Lost, false)}, []string{"a", "c"}},
		"prepared behind the keeper":        {[]state.Instance{inst("b", state.Active, true), floating(inst("a", state.Prepared, false))}, []string{"a", "c"}},
		"starting behind the keeper":        {[]state.Instance{inst("b", state.Active, true), floating(inst("a", state.Starting, false))}, []string{"c"}},
		"replaced in place":                 {[]state.Instance{inst("b", state.Active, false), floating(inst("a", state.Active, true)), floating(inst("a", state.Planned, false))}, []string{"c"}},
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

func floating(r state.Instance) state.Instance {
	r.Spec.Floating = true
	return r
}

func FuzzRequest(f *testing.F) {
	for _, seed := range []string{"3 ID", "4 ID", "5 node=a/ID", "1 a/b/c", "5 a", "5 a/", "5 a/b/c", "", "5 a\x00/b", "5 a/ü"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, line string) {
		req, err := parseRequest(line)
		if err == nil && req.line() != line {
			t.Errorf("%q reads as %+v", line, req)
		}
	})
}

func TestLineIsBounded(t *testing.T) {
	t.Parallel()
	r := strings.NewReader("5 a/c\nrest")
	if req, err := readRequest(r); err != nil || req.tunnel != "c" || r.Len() != 4 {
		t.Error(req, err, r.Len())
	}
	long := strings.NewReader(strings.Repeat("x", 10_000))
	if _, err := readRequest(long); err == nil || long.Len() < 9000 {
		t.Error(err, long.Len())
	}
	if _, err := readRequest(strings.NewReader("5 a/c")); err == nil {
		t.Error("a cut line was taken")
	}
}

func TestReleaseEndsTheRouting(t *testing.T) {
	t.Parallel()
	var routed []int
	r := New(Config{Node: "a", Replica: replica{sharedState(inst("b", state.Active, false))}, Log: slog.New(slog.DiscardHandler),
		Route: func(_ context.Context, _ string, number, to int, _ state.Publication) error {
			routed = append(routed, number, to)
			return nil
		}})
	r.Follow(routing.Table{}, proxySockets)
	r.arrange(t.Context())
	r.Release(state.InstanceSpec{Spec: state.Spec{Ports: map[string]int{"http": 3001}}})
	r.Release(state.InstanceSpec{Spec: state.Spec{Ports: map[string]int{"http": 3000}, Floating: true}})
	kept := len(r.ports)
	if r.Release(state.InstanceSpec{Spec: state.Spec{Ports: map[string]int{"http": 3000}}}); kept != 1 || !slices.Equal(routed, []int{3000, 1, 3000, 0}) {
		t.Errorf("%d ports were kept, and the keeper was told %v", kept, routed)
	}
}

var (
	web          = routing.Target{System: "default", Service: "web", Port: "http"}
	proxySockets = map[routing.Target]netip.AddrPort{web: netip.MustParseAddrPort("127.0.0.1:1")} // nothing connects to it
)

func routeAnything(context.Context, string, int, int, state.Publication) error { return nil }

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

// changing is a replica whose State a test sets.
type changing struct {
	atomic.Pointer[state.State]
	changed chan struct{}
}

func (c *changing) State() *state.State              { return c.Load() }
func (c *changing) Watch() (<-chan struct{}, func()) { return c.changed, func() {} }

// world has the relays of nodes a and b, whose streams are TCP connections. b's instance of "web" echoes. Node c is silent.
type world struct {
	t        *testing.T
	hosts    map[string]string
	replicas map[string]*changing
	relays   map[string]*Relay
	streams  map[string]net.Listener
	addr     string     // of the shared port on a
	ends     chan error // how the instance's connections ended
	limit    int        // of connections

	cut    atomic.Bool
	failed atomic.Int64 // dials that got no answer
	open   sync.Map     // streams
}

// from makes the streams of a listener come from a node.
type from struct {
	net.Listener
	node string
}

type stream struct {
	*net.TCPConn
	node string
}

func (s stream) PeerID() string { return s.node }

func (l from) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return stream{c.(*net.TCPConn), l.node}, nil
}

func listen(t *testing.T, addr string) net.Listener {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, hosts: map[string]string{}, replicas: map[string]*changing{}, relays: map[string]*Relay{},
		streams: map[string]net.Listener{}, ends: make(chan error, 100)}
	for id, other := range map[string]string{"a": "b", "b": "a"} {
		w.hosts[id], w.replicas[id], w.streams[id] = loopback(), &changing{changed: make(chan struct{}, 1)}, from{listen(t, "127.0.0.1:0"), other}
	}
	w.addr = w.hosts["a"] + ":3000"
	w.set(sharedState(inst("b", state.Active, false)))
	instance := listen(t, w.hosts["b"]+":3000")
	go func() {
		for c, err := instance.Accept(); err == nil; c, err = instance.Accept() {
			go func() { defer c.Close(); _, err := io.Copy(c, c); w.ends <- err }()
		}
	}()
	return w
}

func (w *world) set(s *state.State) {
	for id, n := range s.Nodes.All() {
		n.Host = w.hosts[id]
		s.Nodes = s.Nodes.Set(id, n)
	}
	for key, inst := range s.Instances.All() {
		inst.Spec.Host = w.hosts[inst.Node]
		s.Instances = s.Instances.Set(key, inst)
	}
	for _, r := range w.replicas {
		r.Store(s)
		select {
		case r.changed <- struct{}{}:
		default:
		}
	}
	for id, r := range w.relays {
		r.Follow(routing.Build(s, routing.Local{Node: id}, r.lastRoutingTable()), proxySockets)
	}
}

func (w *world) dial(ctx context.Context, id string) (net.Conn, error) {
	if id == "c" || w.cut.Load() {
		if w.failed.Add(1); id == "c" {
			<-ctx.Done()
		}
		return nil, errors.New("no answer")
	}
	c, err := new(net.Dialer).DialContext(ctx, "tcp", w.streams[id].Addr().String())
	if err == nil {
		w.open.Store(c, nil)
	}
	return c, err
}

// blip breaks all streams, and returns when the relays have failed to get new ones for a while.
func (w *world) blip() {
	w.cut.Store(true)
	for c := range w.open.Range {
		c.(net.Conn).Close()
	}
	if !wait.Retry(w.t.Context(), time.Minute, time.Millisecond, func() bool { return w.failed.Load() > 3 }) {
		w.t.Fatal("nobody dials")
	}
}

// start runs a node's relay. That of a also stands in for the proxy, whose connections it would get if TCP were blocked.
func (w *world) start(id string) *Relay {
	cfg := Config{Node: id, Replica: w.replicas[id], Route: routeAnything, Emit: func(api.Event) {}, Log: slog.New(slog.DiscardHandler), Dial: w.dial}
	r := newRelay(cfg, cmp.Or(w.limit, maxConnections))
	w.relays[id] = r
	r.Follow(routing.Build(cfg.Replica.State(), routing.Local{Node: id}, routing.Table{}), proxySockets)
	var ended sync.WaitGroup
	w.t.Cleanup(ended.Wait)
	ended.Go(func() { _ = r.Run(w.t.Context(), w.streams[id]) })
	if id == "a" {
		l := listen(w.t, w.addr)
		ended.Go(func() { r.engine.ServeShared(w.t.Context(), l, web) })
	}
	return r
}

func TestConnectionsOutlastABlip(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.start("a")
	w.start("b")
	before := awaitTalk(t, w.addr)
	w.blip()
	w.set(sharedState(inst("b", state.Lost, false)))
	during, err := net.Dial("tcp", w.addr)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []net.Conn{before, during} {
		defer c.Close()
		io.WriteString(c, "meanwhile")
		c.(*net.TCPConn).CloseWrite()
	}
	w.cut.Store(false)
	for _, c := range []net.Conn{before, during} {
		if got, err := io.ReadAll(c); string(got) != "meanwhile" || err != nil {
			t.Errorf("%q, %v", got, err)
		}
	}
}

func TestTunnelThatOneEndHasLostIsResetAtBoth(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.start("a")
	b := w.start("b")
	c := awaitTalk(t, w.addr)
	defer c.Close()
	w.blip()
	b.sessions.Clear() // as after a restart
	w.cut.Store(false)
	if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client sees %v", err)
	}
	if err := <-w.ends; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the instance sees %v", err)
	}
}

func TestTunnelToASilentNodeIsGivenUp(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*world, net.Conn){
		"the client resets":   func(_ *world, c net.Conn) { splice.Reset(c) },
		"the node is removed": func(w *world, _ net.Conn) { w.set(&state.State{}) },
	} {
		w := newWorld(t)
		a, _ := w.start("a"), w.start("b")
		c := awaitTalk(t, w.addr)
		defer c.Close()
		w.blip()
		end(w, c)
		if !wait.Retry(t.Context(), time.Minute, time.Millisecond, func() bool {
			return a.engine.Stats().Open == 0
		}) {
			t.Errorf("%s: the connection keeps its slot", name)
		}
	}
}

func TestTakeOverResetsConnections(t *testing.T) {
	t.Parallel()
	w, only := newWorld(t), inst("b", state.Active, false)
	only.Exclusive = true
	w.set(sharedState(only))
	w.start("a")
	w.start("b")
	c := awaitTalk(t, w.addr)
	defer c.Close()
	only.Node, only.Phase = "c", state.Starting
	s := sharedState(only)
	s.Nodes = s.Nodes.Set("b", state.Node{ID: "b", Down: true})
	w.set(s)
	if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client sees %v", err)
	}
}

func TestNewConnectionsAvoidASilentNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.set(sharedState(inst("b", state.Active, false), inst("c", state.Active, false))) // c is nearer
	w.start("a")
	w.start("b")
	awaitTalk(t, w.addr).Close()
	for range 20 {
		c, err := talk(w.addr)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	if n := w.failed.Load(); n == 0 || n > 5 {
		t.Errorf("%d of 20 connections tried the silent node", n)
	}
}

func TestPortsOpenFromTheJournal(t *testing.T) {
	t.Parallel()
	kept := sharedState(inst("b", state.Active, false))
	r := New(Config{Node: "a", Replica: replica{&state.State{}}, Known: func() *state.State { return kept }, Route: routeAnything, Log: slog.New(slog.DiscardHandler)})
	r.Follow(routing.Table{}, proxySockets)
	if r.arrange(t.Context()); len(r.ports) != 1 || len(r.Unanswered(t.Context(), 0)) > 0 {
		t.Errorf("ports: %v", r.ports)
	}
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

func TestUnansweredWaitsForTheIndexAndTheProxy(t *testing.T) {
	t.Parallel()
	s, host := sharedState(inst("b", state.Active, false)), loopback()
	s.Index, s.Nodes = 7, s.Nodes.Set("a", state.Node{ID: "a", Host: host})
	listen(t, net.JoinHostPort(host, "3000"))
	var events []string
	r := New(Config{Node: "a", Replica: replica{s}, Emit: func(e api.Event) { events = append(events, e.Message) }, Log: slog.New(slog.DiscardHandler),
		Route: func(context.Context, string, int, int, state.Publication) error { return syscall.EADDRINUSE }})
	ended, end := context.WithCancel(t.Context())
	end()
	r.arrange(t.Context())
	if got := r.Unanswered(ended, 7); len(got) != 0 {
		t.Fatalf("before the proxy has a socket: %v", got)
	}
	var loop sync.WaitGroup
	loop.Go(func() { r.Follow(routing.Table{}, proxySockets); r.arrange(t.Context()) })
	if got := r.Unanswered(t.Context(), 7); len(got) != 1 {
		t.Errorf("got %v, want the port that another program has", got)
	}
	loop.Wait()
	r.Follow(routing.Table{}, map[routing.Target]netip.AddrPort{web: netip.MustParseAddrPort(host + ":2")})
	if r.arrange(t.Context()); len(events) != 1 {
		t.Errorf("a new socket repeats the event: %q", events)
	}
}

func TestPortWithoutAProxySocketIsReported(t *testing.T) {
	t.Parallel()
	s := sharedState(inst("b", state.Active, false))
	s.Nodes = s.Nodes.Set("a", state.Node{ID: "a", Host: loopback()})
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Node: "a", Replica: replica{s}, Emit: func(api.Event) {}, Log: slog.New(slog.DiscardHandler)})
		defer r.engine.Close()
		time.Sleep(time.Until(r.arrange(t.Context())))
		r.arrange(t.Context())
		if got := fmt.Sprint(r.Unanswered(t.Context(), 0)); !strings.Contains(got, "has no socket") {
			t.Error(got)
		}
	})
}

func TestConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.limit = 4
	_, _, addr := w.start("a"), w.start("b"), w.addr
	open := []net.Conn{awaitTalk(t, addr), awaitTalk(t, addr)}
	if c, err := talk(addr); err == nil {
		c.Close()
		t.Error("a connection beyond the limit was relayed")
	}
	for _, c := range open {
		c.Close()
	}
	awaitTalk(t, addr).Close()
}

func TestEndlessRequestIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	a, _, addr := w.start("a"), w.start("b"), w.addr
	awaitTalk(t, addr).Close()
	c, err := a.cfg.Dial(t.Context(), "b")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, strings.Repeat("x", forward.MaxLine))
	if line, err := forward.ReadLine(c); err != nil || !strings.HasPrefix(line, "-") {
		t.Errorf("%q, %v", line, err)
	}
}
