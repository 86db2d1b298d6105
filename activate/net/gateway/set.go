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

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const (
	maxStreams             = 16384
	maxFlows               = 8192
	maxRememberedListeners = 4096
	enterTimeout           = 5 * time.Second
)

// Rules decide where the connections of containers go, and which are allowed.
type Rules interface {
	Route(system, caller string, asked netip.AddrPort) (_ sockhook.Way, allowed bool)
	NodePort(protocol localsock.Protocol, to netip.AddrPort, host string) sockhook.NodePort
	Presence(system, caller string, virtual netip.Addr) routing.Presence
}

// Set holds the gateways of all containers of one keeper (process supervisor). It is safe for concurrent use.
type Set struct {
	rules          Rules
	log            func(start, line string)
	pool           *splice.Pool
	peers          peers
	streams, flows fairShareLimiter
	pings          fairShareLimiter
	dialICMP       func(context.Context, netip.Addr) (net.Conn, error)
	arriving       sync.RWMutex // read-locked while a TCP handshake is started; Freeze takes the write lock
	handshakes     atomic.Int64 // connections that a container may see as established, but that pool does not relay yet

	mu         sync.Mutex // guards the fields below
	byStart    map[string]*Gateway
	byInstance map[string]*Gateway
	listened   map[netip.AddrPort]bool // service addresses that have accepted a connection before
	pingIDs    map[uint16]bool         // the ICMP identifiers in use on the machine
}

// NewSet returns an empty Set. log writes a line to the log of the container with the given start id.
func NewSet(rules Rules, log func(start, line string)) *Set {
	var files unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // cannot fail
	affordable := files.Cur / 8
	s := &Set{rules: rules, log: log, pool: splice.NewPool(), byStart: map[string]*Gateway{}, byInstance: map[string]*Gateway{}, listened: map[netip.AddrPort]bool{},
		streams: fairShareLimiter{free: int(min(maxStreams, affordable))}, flows: fairShareLimiter{free: int(min(maxFlows, affordable/2))},
		pings: fairShareLimiter{free: int(min(maxPings, affordable/4))}, pingIDs: map[uint16]bool{}, dialICMP: dialICMP}
	s.peers.connected = map[*Gateway]struct{}{}
	s.peers.directory.Store(&routing.Directory{})
	return s
}

// logLater logs in a goroutine, because the caller may hold a lock that s.log needs.
func (s *Set) logLater(start, line string) { go s.log(start, line) }

// Open creates a gateway that connects a container's network namespace.
func (s *Set) Open(o Owner, namespace *os.File) (*Gateway, error) {
	return s.addGateway(o, func(g *Gateway) error { return g.setUpNetwork(namespace) })
}

func (s *Set) addGateway(o Owner, fill func(*Gateway) error) (*Gateway, error) {
	g := &Gateway{Owner: o, set: s, pending: map[endpointPair]*pendingConn{}, flows: map[endpointPair]*udpFlow{}, pings: map[pingKey]*pingSession{}, declared: map[uint16]struct{}{}}
	g.ctx, g.end = context.WithCancel(context.Background())
	err := fill(g)
	if err == nil {
		err = s.addRoutes(g)
	}
	if err != nil {
		g.close()
		return nil, fmt.Errorf("set up the container's network: %w", err)
	}
	if err := feature.Retry(g.listenForPings); err == nil {
		go g.loopUntilClosed(g.handleNextPing)
	} else { // This is not fatal, because TCP and UDP still work.
		s.logLater(o.Start, fmt.Sprintf("the container cannot ping: %v", err))
	}
	if g.IPv6 {
		if err := feature.Retry(g.listenForIPv6SYNs); err == nil {
			go g.loopUntilClosed(g.handleNextIPv6SYN)
		} else {
			s.logLater(o.Start, fmt.Sprintf("the container has no IPv6: %v", err))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byStart[o.Start], s.byInstance[o.Instance] = g, g
	go g.watchSYNs()
	go g.loopUntilClosed(g.acceptTCPConn)
	go g.loopUntilClosed(g.forwardFirstDatagram)
	return g, nil
}

// Of returns the gateway of the container with the given start id, or nil.
func (s *Set) Of(start string) *Gateway {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byStart[start]
}

// Remove closes the gateway of the container with the given start id, if it has one, after a short delay.
func (s *Set) Remove(start string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.byStart[start]; g != nil {
		if delete(s.byStart, start); s.byInstance[g.Instance] == g {
			delete(s.byInstance, g.Instance)
		}
		time.AfterFunc(lingerAfterExit, g.close)
	}
}

// Enter connects to one of the containers in e, trying them in random order until one accepts.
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
		if c, err = g.Dial(ctx, e.Datagrams, e.Visitor, e.Port); err == nil {
			break
		}
	}
	return c, err
}

func (s *Set) hasAcceptedBefore(at netip.AddrPort) bool {
	s.mu.Lock()
	relayed := s.listened[at]
	s.mu.Unlock()
	return relayed || s.peers.hasListened(at)
}

func (s *Set) recordAcceptedAddress(at netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.listened) >= maxRememberedListeners {
		clear(s.listened)
	}
	s.listened[at] = true
}

// fairShareLimiter limits the open connections, flows or pings. A container may hold only as many as are still free, so none starves the others.
type fairShareLimiter struct {
	mu    sync.Mutex // guards the fields below
	free  int
	taken map[*Gateway]int
}

func (b *fairShareLimiter) tryAcquire(g *Gateway) bool {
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

func (b *fairShareLimiter) release(g *Gateway) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free++
	if b.taken[g]--; b.taken[g] == 0 {
		delete(b.taken, g)
	}
}
