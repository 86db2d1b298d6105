package relay

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	dialTimeout    = 2500 * time.Millisecond
	minRedialDelay = 100 * time.Millisecond
	maxRedialDelay = time.Second
	maxHandshakes  = 32 // the most concurrent incoming TLS handshakes; one more cancels the oldest
)

// relayEndpoint is this node's relay for one mirror. It connects to the other node's relay, and carries DRBD's traffic, reconnecting when needed.
type relayEndpoint struct {
	pair       Pair
	peer       atomic.Pointer[[]string] // the other node's addresses, from the latest configuration (Pair.Peer)
	trouble    atomic.Pointer[string]
	tieBreaker leaderElectionNonce
	tls        *tls.Config
	links      chan *peerRelayConn
	life       context.Context
	stop       context.CancelFunc

	callers    atomic.Uint32
	handshakes [maxHandshakes]atomic.Pointer[context.CancelFunc]
}

func startEndpoint(p Pair) *relayEndpoint {
	e := &relayEndpoint{pair: p, links: make(chan *peerRelayConn)}
	e.life, e.stop = context.WithCancel(context.Background())
	e.peer.Store(&p.Peer)
	_, _ = rand.Read(e.tieBreaker[:]) // crypto/rand.Read never returns an error
	var err error
	if e.tls, err = tlsConfig(p); err != nil {
		e.stop()
	}
	e.setReportedError(err)
	go e.run()
	return e
}

func (e *relayEndpoint) matchesConfig(p Pair) bool {
	return p.Secret == e.pair.Secret && p.Own == e.pair.Own && p.Relay == e.pair.Relay && p.Simulated == e.pair.Simulated
}

// setReportedError stores the error that Trouble reports; nil clears it.
func (e *relayEndpoint) setReportedError(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	e.trouble.Store(&text)
}

func (e *relayEndpoint) run() {
	var next *peerRelayConn
	for e.life.Err() == nil {
		var both peerRelayConnPair
		if next != nil {
			both.add(next)
		}
		if e.establishPeerConnections(&both); both.hasBothLinks() {
			e.setReportedError(nil)
			next = e.relayUntilSessionEnds(both)
		}
		both.close()
	}
	next.close()
}

// establishPeerConnections dials the other node's relay until each of DRBD's two connections has a TLS connection. Incoming ones count too.
func (e *relayEndpoint) establishPeerConnections(both *peerRelayConnPair) {
	var calling sync.WaitGroup
	defer calling.Wait()
	ctx, cancel := context.WithCancel(e.life)
	defer cancel()
	for range drbdConnectionCount {
		calling.Go(func() { e.keepDialingPeer(ctx) })
	}
	for !both.hasBothLinks() {
		select {
		case l := <-e.links:
			both.add(l)
		case <-ctx.Done():
			return
		}
	}
}

// relayUntilSessionEnds relays DRBD's traffic until the session ends. If a connection of a new session arrives first, it returns that connection.
func (e *relayEndpoint) relayUntilSessionEnds(both peerRelayConnPair) *peerRelayConn {
	s := startRelaySession(e.life, drbdConnector{e.pair, e.setReportedError}, both)
	defer s.close()
	for {
		select {
		case l := <-e.links:
			if isSurplus := l.leads && l.theirs == both[0].theirs; !isSurplus {
				return l
			}
			l.close()
		case <-s.ctx.Done():
			return nil
		}
	}
}

func (e *relayEndpoint) keepDialingPeer(ctx context.Context) {
	for pause := (wait.Backoff{First: minRedialDelay, Most: maxRedialDelay}); ctx.Err() == nil; wait.For(ctx, pause.Next()) {
		addresses := *e.peer.Load()
		failures := make([]error, len(addresses))
		var calls sync.WaitGroup
		for i, address := range addresses {
			calls.Go(func() { failures[i] = e.dialPeer(ctx, address) })
		}
		if calls.Wait(); len(failures) > 0 && ctx.Err() == nil {
			e.setReportedError(failures[0])
		}
	}
}

// dialPeer connects to the other relay. Its error texts stay the same while their cause does, because they may be stored in the Raft log.
func (e *relayEndpoint) dialPeer(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: dialTimeout, Control: func(_, _ string, c syscall.RawConn) error {
		setTCPOption(c, unix.TCP_MAXSEG, tcpSegmentSize)
		return nil
	}}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("TCP does not reach %s: if that node is up, open the port in its firewall", address)
	}
	_, _ = c.Write(encodePreamble(detached.TagOf(e.pair.Name))) // a write error is ignored here, because the handshake reports it again
	switch err := e.handshakeAndQueue(ctx, &peerRelayConn{Conn: tls.Client(c, e.tls), socket: c.(*net.TCPConn)}); {
	case err == nil, errors.Is(err, errLinkNotNeeded):
		return nil
	case errors.Is(err, errWrongSecret), errors.Is(err, errConnectedToSelf):
		return fmt.Errorf("%s: %w", address, err)
	}
	return fmt.Errorf("no relay process of this mirrored disk answers at %s", address)
}

// acceptIncoming authenticates a TCP connection that the proxy has accepted for this relay. The connection may come from anybody.
func (e *relayEndpoint) acceptIncoming(c *net.TCPConn) {
	if e.life.Err() != nil {
		c.Close()
		return
	}
	ctx, cancel := context.WithCancel(e.life)
	defer cancel()
	if oldest := e.handshakes[e.callers.Add(1)%maxHandshakes].Swap(&cancel); oldest != nil {
		(*oldest)()
	}
	_ = e.handshakeAndQueue(ctx, &peerRelayConn{Conn: tls.Server(c, e.tls), socket: c}) // the error is not reported, because anybody can connect and fail the handshake
}

// handshakeAndQueue completes the handshake with the other relay, and passes the connection to the main loop, or closes it on failure.
func (e *relayEndpoint) handshakeAndQueue(ctx context.Context, l *peerRelayConn) error {
	if err := l.handshake(ctx, e.tieBreaker); err != nil {
		l.close()
		return err
	}
	select {
	case e.links <- l:
	case <-ctx.Done():
		l.close()
	}
	return nil
}
