package forward

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
)

var web = routing.Target{System: "shop", Service: "web", Port: "http"}

const webRoute routing.RouteID = 1

// node is a proxy with its sockets. Its table has one route, to web.
type node struct {
	*Forwarder
	t            testing.TB
	id           string
	front, links net.Listener
	datagrams    *net.UDPConn
	address      string // where others expect its links
	agent        *node
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func listen(t testing.TB, host string) net.Listener {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	l := must(plain.Listen(t.Context(), "tcp", host+":0"))
	t.Cleanup(func() { l.Close() })
	return l
}

func newNode(t testing.TB) *node {
	public, key, _ := ed25519.GenerateKey(nil)
	return startNode(t, mesh.NodeID(public), Config{Credentials: must(Credentials(key))})
}

func startNode(t testing.TB, id string, cfg Config) *node {
	n := &node{Forwarder: must(New(cfg)), t: t, id: id, front: listen(t, webRoute.Front().String()), links: listen(t, "127.0.0.1")}
	n.address, n.datagrams = n.links.Addr().String(), must(net.ListenUDP("udp4", &net.UDPAddr{IP: webRoute.Front().AsSlice()}))
	trySetSockopt(must(n.datagrams.SyscallConn()), syscall.IPPROTO_IP, syscall.IP_PKTINFO, 1) // as the keeper does
	var work sync.WaitGroup
	work.Go(func() { n.ServeFront(t.Context(), n.front) })
	work.Go(func() { n.ServeLinks(t.Context(), n.links) })
	work.Go(func() { n.ServeDatagrams(t.Context(), n.datagrams) })
	t.Cleanup(func() { work.Wait(); n.Close() })
	return n
}

// withAgent gives a node a mesh that leads straight to an instance.
func (n *node) withAgent(instance string) {
	n.agent = startNode(n.t, n.id, Config{Credentials: n.cfg.Credentials, Mesh: func(ctx context.Context, req Request) (Stream, error) {
		c, err := dialInstance(ctx, instance, req)
		return Plain{c}, err
	}})
	n.agent.SetTable(routing.Table{Node: n.id})
}

func (n *node) set(r routing.Route, members ...*node) {
	r.ID, r.Target = webRoute, web
	t := routing.Table{Node: n.id, Peers: map[string]routing.Peer{}, Routes: []routing.Route{r}}
	for _, m := range members {
		if m != n {
			t.Peers[m.id] = routing.Peer{Addresses: []string{m.address}}
		}
	}
	if n.agent != nil {
		t.Agent = n.agent.address
	}
	n.SetTable(t)
}

func setAll(r routing.Route, members ...*node) {
	for _, n := range members {
		n.set(r, members...)
	}
}

func to(upstreams ...routing.Upstream) routing.Route { return routing.Route{Upstreams: upstreams} }

// runs starts an instance.
func (n *node) runs(serve func(*net.TCPConn)) routing.Upstream {
	l := listen(n.t, "127.0.0.2")
	go acceptLoop(n.t.Context(), l, func(c net.Conn) { go func() { defer c.Close(); serve(c.(*net.TCPConn)) }() })
	return upstreamAt(n, l)
}

func upstreamAt(n *node, l net.Listener) routing.Upstream {
	return routing.Upstream{Node: n.id, Address: l.Addr().String()}
}

// greets speaks first, and then echoes.
func greets(name string) func(*net.TCPConn) {
	return func(c *net.TCPConn) { fmt.Fprintln(c, name); copyFromSocket(c, c) }
}

func dial(t testing.TB, address string) *net.TCPConn {
	c := must(net.Dial("tcp", address))
	c.SetDeadline(time.Now().Add(time.Minute))
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

func (n *node) dial() *net.TCPConn { return dial(n.t, n.front.Addr().String()) }

// who returns the greeting that a new client gets, or "reset".
func (n *node) who() string {
	c, err := net.Dial("tcp", n.front.Addr().String())
	if err != nil {
		return outcomeOf("", err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	return outcomeOf(ReadLine(c))
}

func outcomeOf(line string, err error) string {
	switch {
	case errors.Is(err, syscall.ECONNRESET):
		return "reset"
	case err != nil:
		return err.Error()
	}
	return line
}

func (n *node) reaches(want string) {
	n.t.Helper()
	if got := n.who(); got != want {
		n.t.Fatalf("a client got %q, want %q; %+v", got, want, n.Stats())
	}
}

func (n *node) await(what string, done func(Stats) bool) {
	n.t.Helper()
	testkit.Await(n.t, time.Minute, what, func() string {
		if s := n.Stats(); !done(s) {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
}

func isReset(t *testing.T, c net.Conn, lastWords string) {
	t.Helper()
	if got, err := io.ReadAll(c); string(got) != lastWords || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %q, %v; want %q and a reset", got, err, lastWords)
	}
}

// closedAddress resets every connection.
func closedAddress(t testing.TB) string {
	l := listen(t, "127.0.0.1")
	go acceptLoop(t.Context(), l, func(c net.Conn) { Plain{c}.Reset() })
	return l.Addr().String()
}

// eachWay gives a test a function that returns a node whose front leads to an instance's address.
func eachWay(t *testing.T, test func(t *testing.T, before func(instance string) *node)) {
	for _, way := range []string{"local", "tcp", "mesh"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			test(t, func(instance string) *node {
				a, b := newNode(t), newNode(t)
				switch way {
				case "local":
					b = a
				case "mesh":
					b.address = closedAddress(t)
					a.withAgent(instance)
				}
				setAll(routing.Route{Upstreams: []routing.Upstream{{Node: b.id, Address: instance}}, Expected: true}, a, b)
				return a
			})
		})
	}
}
