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
	dialTimeout   = 2500 * time.Millisecond
	firstRedial   = 100 * time.Millisecond
	lastRedial    = time.Second
	maxHandshakes = 32 // of callers; one more ends the oldest
)

// end is this node's half of a pair. It finds links to the other half, and has them carry one stream after another.
type end struct {
	pair    Pair
	peer    atomic.Pointer[[]string] // the latest Pair.Peer
	trouble atomic.Pointer[string]
	lot     lot
	tls     *tls.Config
	links   chan *link
	life    context.Context
	stop    context.CancelFunc

	callers    atomic.Uint32
	handshakes [maxHandshakes]atomic.Pointer[context.CancelFunc]
}

func startEnd(p Pair) *end {
	e := &end{pair: p, links: make(chan *link)}
	e.life, e.stop = context.WithCancel(context.Background())
	e.peer.Store(&p.Peer)
	_, _ = rand.Read(e.lot[:]) // never fails
	var err error
	if e.tls, err = tlsConfig(p); err != nil {
		e.stop()
	}
	e.report(err)
	go e.run()
	return e
}

func (e *end) serves(p Pair) bool {
	return p.Secret == e.pair.Secret && p.Own == e.pair.Own && p.Relay == e.pair.Relay && p.Simulated == e.pair.Simulated
}

// report sets the trouble; nil clears it.
func (e *end) report(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	e.trouble.Store(&text)
}

func (e *end) run() {
	var next *link
	for e.life.Err() == nil {
		var both lanes
		if next != nil {
			both.add(next)
		}
		if e.gather(&both); both.complete() {
			e.report(nil)
			next = e.carry(both)
		}
		both.close()
	}
	next.close()
}

// gather calls the other relay until both lanes have a link, whichever end has dialled it.
func (e *end) gather(both *lanes) {
	var calling sync.WaitGroup
	defer calling.Wait()
	ctx, cancel := context.WithCancel(e.life)
	defer cancel()
	for range laneCount {
		calling.Go(func() { e.keepCalling(ctx) })
	}
	for !both.complete() {
		select {
		case l := <-e.links:
			both.add(l)
		case <-ctx.Done():
			return
		}
	}
}

// carry returns when the stream has ended, or with the first link of a new one that the leader has begun.
func (e *end) carry(both lanes) *link {
	s := startStream(e.life, kernel{e.pair, e.report}, both)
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

func (e *end) keepCalling(ctx context.Context) {
	for pause := (wait.Backoff{First: firstRedial, Most: lastRedial}); ctx.Err() == nil; wait.For(ctx, pause.Next()) {
		addresses := *e.peer.Load()
		failures := make([]error, len(addresses))
		var calls sync.WaitGroup
		for i, address := range addresses {
			calls.Go(func() { failures[i] = e.call(ctx, address) })
		}
		if calls.Wait(); len(failures) > 0 && ctx.Err() == nil {
			e.report(failures[0])
		}
	}
}

// call returns errors that stay the same while their cause does, since they may end up in the log.
func (e *end) call(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: dialTimeout, Control: func(_, _ string, c syscall.RawConn) error {
		setOption(c, unix.TCP_MAXSEG, segmentSize)
		return nil
	}}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("TCP does not reach %s: if that node is up, open the port in its firewall", address)
	}
	_, _ = c.Write(preamble(detached.TagOf(e.pair.Name))) // the handshake meets the same error
	switch err := e.offer(ctx, &link{Conn: tls.Client(c, e.tls), socket: c.(*net.TCPConn)}); {
	case err == nil, errors.Is(err, errSurplus):
		return nil
	case errors.Is(err, errSecret), errors.Is(err, errOwnEnd):
		return fmt.Errorf("%s: %w", address, err)
	}
	return fmt.Errorf("no relay process of this mirrored disk answers at %s", address)
}

// admit takes a connection that the proxy has accepted, from anybody.
func (e *end) admit(c *net.TCPConn) {
	if e.life.Err() != nil {
		c.Close()
		return
	}
	ctx, cancel := context.WithCancel(e.life)
	defer cancel()
	if oldest := e.handshakes[e.callers.Add(1)%maxHandshakes].Swap(&cancel); oldest != nil {
		(*oldest)()
	}
	_ = e.offer(ctx, &link{Conn: tls.Server(c, e.tls), socket: c}) // a stranger's failure is no trouble of the pair
}

// offer passes a link on to run, or closes it.
func (e *end) offer(ctx context.Context, l *link) error {
	if err := l.greet(ctx, e.lot); err != nil {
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
