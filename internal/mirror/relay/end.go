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

	"github.com/isonomia-mesh/isonomia/internal/mirror/detached"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	dialTimeout    = 2500 * time.Millisecond
	minRedialDelay = 100 * time.Millisecond
	maxRedialDelay = time.Second
	maxHandshakes  = 32 // concurrent incoming handshakes; one more cancels the oldest
)

// endpoint is this node's relay for one mirror. It connects to the other node's relay, and carries DRBD's traffic, reconnecting when needed.
type endpoint struct {
	pair       Pair
	peer       atomic.Pointer[[]string] // the latest Pair.Peer
	trouble    atomic.Pointer[string]
	tieBreaker tieBreaker
	tls        *tls.Config
	links      chan *link
	life       context.Context
	stop       context.CancelFunc

	callers    atomic.Uint32
	handshakes [maxHandshakes]atomic.Pointer[context.CancelFunc]
}

func startEndpoint(p Pair) *endpoint {
	e := &endpoint{pair: p, links: make(chan *link)}
	e.life, e.stop = context.WithCancel(context.Background())
	e.peer.Store(&p.Peer)
	_, _ = rand.Read(e.tieBreaker[:]) // never fails
	var err error
	if e.tls, err = tlsConfig(p); err != nil {
		e.stop()
	}
	e.setTrouble(err)
	go e.run()
	return e
}

func (e *endpoint) matchesConfig(p Pair) bool {
	return p.Secret == e.pair.Secret && p.Own == e.pair.Own && p.Relay == e.pair.Relay && p.Simulated == e.pair.Simulated
}

// setTrouble stores the error that Trouble reports; nil clears it.
func (e *endpoint) setTrouble(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	e.trouble.Store(&text)
}

func (e *endpoint) run() {
	var next *link
	for e.life.Err() == nil {
		var both linkPair
		if next != nil {
			both.add(next)
		}
		if e.establishLinks(&both); both.hasBothLinks() {
			e.setTrouble(nil)
			next = e.relayStream(both)
		}
		both.close()
	}
	next.close()
}

// establishLinks dials the other relay until both of DRBD's connections have a link. Links that the other relay has dialled count too.
func (e *endpoint) establishLinks(both *linkPair) {
	var calling sync.WaitGroup
	defer calling.Wait()
	ctx, cancel := context.WithCancel(e.life)
	defer cancel()
	for range laneCount {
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

// relayStream relays DRBD's traffic until the stream ends. If the leading relay starts a new stream, it returns that stream's first link.
func (e *endpoint) relayStream(both linkPair) *link {
	s := startStream(e.life, drbdConnector{e.pair, e.setTrouble}, both)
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

func (e *endpoint) keepDialingPeer(ctx context.Context) {
	for pause := (wait.Backoff{First: minRedialDelay, Most: maxRedialDelay}); ctx.Err() == nil; wait.For(ctx, pause.Next()) {
		addresses := *e.peer.Load()
		failures := make([]error, len(addresses))
		var calls sync.WaitGroup
		for i, address := range addresses {
			calls.Go(func() { failures[i] = e.dialPeer(ctx, address) })
		}
		if calls.Wait(); len(failures) > 0 && ctx.Err() == nil {
			e.setTrouble(failures[0])
		}
	}
}

// dialPeer connects to the other relay. Its error texts stay the same while their cause does, because they may be stored in the Raft log.
func (e *endpoint) dialPeer(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: dialTimeout, Control: func(_, _ string, c syscall.RawConn) error {
		setTCPOption(c, unix.TCP_MAXSEG, tcpSegmentSize)
		return nil
	}}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("TCP does not reach %s: if that node is up, open the port in its firewall", address)
	}
	_, _ = c.Write(preamble(detached.TagOf(e.pair.Name))) // a write error recurs in the handshake
	switch err := e.handshakeAndQueue(ctx, &link{Conn: tls.Client(c, e.tls), socket: c.(*net.TCPConn)}); {
	case err == nil, errors.Is(err, errLinkNotNeeded):
		return nil
	case errors.Is(err, errWrongSecret), errors.Is(err, errConnectedToSelf):
		return fmt.Errorf("%s: %w", address, err)
	}
	return fmt.Errorf("no relay process of this mirrored disk answers at %s", address)
}

// acceptIncoming authenticates a connection that the proxy has accepted. It may come from anybody.
func (e *endpoint) acceptIncoming(c *net.TCPConn) {
	if e.life.Err() != nil {
		c.Close()
		return
	}
	ctx, cancel := context.WithCancel(e.life)
	defer cancel()
	if oldest := e.handshakes[e.callers.Add(1)%maxHandshakes].Swap(&cancel); oldest != nil {
		(*oldest)()
	}
	_ = e.handshakeAndQueue(ctx, &link{Conn: tls.Server(c, e.tls), socket: c}) // a stranger's failed handshake is not a problem of the mirror
}

// handshakeAndQueue completes a link's handshake and passes the link to run. On failure, it closes the link.
func (e *endpoint) handshakeAndQueue(ctx context.Context, l *link) error {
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
