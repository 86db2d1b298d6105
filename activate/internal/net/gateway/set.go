package gateway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/internal/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const (
	maxStreams   = 16384
	maxFlows     = 8192
	maxListened  = 4096
	enterTimeout = 5 * time.Second
)

// Rules say where the connections of containers go.
type Rules interface {
	Route(system, caller string, asked netip.AddrPort) (_ sockhook.Way, allowed bool)
	NodePort(protocol localsock.Protocol, to netip.AddrPort, host string) sockhook.NodePort
	Presence(system, caller string, virtual netip.Addr) routing.Presence
}

// Set is the gateways of one keeper. Safe for concurrent use.
type Set struct {
	rules          Rules
	log            func(start, line string)
	pool           *splice.Pool
	streams, flows budget
	pings          budget
	dialICMP       func(context.Context, netip.Addr) (net.Conn, error)
	arriving       sync.RWMutex // held for reading while a handshake begins
	handshakes     atomic.Int64 // connections that a container may have, and the pool has not

	mu         sync.Mutex // guards what follows
	byStart    map[string]*Gateway
	byInstance map[string]*Gateway
	listened   map[netip.AddrPort]bool // ports of services that have accepted a connection
	pingIDs    map[uint16]bool         // the identifiers that pings have on the machine
}

// NewSet returns a Set without gateways. log writes a line to the log of a container.
func NewSet(rules Rules, log func(start, line string)) *Set {
	var files unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // cannot fail
	affordable := files.Cur / 8
	return &Set{rules: rules, log: log, pool: splice.NewPool(), byStart: map[string]*Gateway{}, byInstance: map[string]*Gateway{}, listened: map[netip.AddrPort]bool{},
		streams: budget{free: int(min(maxStreams, affordable))}, flows: budget{free: int(min(maxFlows, affordable/2))},
		pings: budget{free: int(min(maxPings, affordable/4))}, pingIDs: map[uint16]bool{}, dialICMP: dialICMP}
}

// Open gives a network to the namespace of a container.
func (s *Set) Open(o Owner, namespace *os.File) (*Gateway, error) {
	return s.add(o, func(g *Gateway) error { return g.build(namespace) })
}

func (s *Set) add(o Owner, fill func(*Gateway) error) (*Gateway, error) {
	g := &Gateway{Owner: o, set: s, pending: map[ends]*attempt{}, flows: map[ends]*flow{}, pings: map[pingKey]*ping{}}
	g.ctx, g.end = context.WithCancel(context.Background())
	if err := fill(g); err != nil {
		g.close()
		return nil, fmt.Errorf("set up the container's network: %w", err)
	}
	if err := g.listenForPings(); err == nil {
		go g.repeat(g.takePing)
	} else { // TCP and UDP work without it. The keeper's lock, which log needs, may be held by the caller
		go s.log(o.Start, fmt.Sprintf("the container cannot ping: %v", err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byStart[o.Start], s.byInstance[o.Instance] = g, g
	go g.watchSYNs()
	go g.repeat(g.accept)
	go g.repeat(g.takeDatagram)
	return g, nil
}

// Of returns the gateway of a start, or nil.
func (s *Set) Of(start string) *Gateway {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byStart[start]
}

// Remove ends the gateway of a start, if it has one.
func (s *Set) Remove(start string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.byStart[start]; g != nil {
		if delete(s.byStart, start); s.byInstance[g.Instance] == g {
			delete(s.byInstance, g.Instance)
		}
		time.AfterFunc(lastWords, g.close)
	}
}

// Enter connects to any of the containers that accepts.
func (s *Set) Enter(ctx context.Context, e handoff.Entry) (c net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, enterTimeout)
	defer cancel()
	err = syscall.EHOSTDOWN
	for _, i := range rand.Perm(len(e.Instances)) {
		s.mu.Lock()
		g := s.byInstance[e.Instances[i]]
		s.mu.Unlock()
		if g == nil {
			continue
		}
		if c, err = g.Dial(ctx, e.Datagrams, netip.Addr{}, e.Port); err == nil {
			break
		}
	}
	return c, err
}

func (s *Set) hasListened(at netip.AddrPort) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listened[at]
}

func (s *Set) noteListened(at netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.listened) >= maxListened {
		clear(s.listened)
	}
	s.listened[at] = true
}

// budget bounds what containers have open. Each may have as many as are still free, so none starves the others.
type budget struct {
	mu    sync.Mutex // guards what follows
	free  int
	taken map[*Gateway]int
}

func (b *budget) take(g *Gateway) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.taken[g] >= b.free {
		return false
	}
	if b.taken == nil {
		b.taken = map[*Gateway]int{}
	}
	b.taken[g]++
	b.free--
	return true
}

func (b *budget) release(g *Gateway) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free++
	if b.taken[g]--; b.taken[g] == 0 {
		delete(b.taken, g)
	}
}
