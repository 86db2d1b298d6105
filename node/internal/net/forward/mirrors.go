package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	syncerPatience = 15 * time.Second // for one that is being replaced
	syncerIdle     = 10 * time.Second // after which the connection to it is closed
)

var (
	errMirrorMoved = errors.New("the mirror has moved to another node since the request was sent")
	errOtherMount  = errors.New("the mirror was mounted, or has lost a write, since the request was sent")
)

var _ routing.Mirrors = (*Forwarder)(nil)

// syncerKey names the syncer of a system on a node.
type syncerKey struct{ system, node string }

// hasLost reports whether another node has the mirror now.
func (k syncerKey) hasLost(t *table) bool { return cmp.Or(t.Mirrors[k.system], k.node) != k.node }

// syncerClient lets all requests share their questions to one syncer.
type syncerClient struct {
	syncerKey
	f            *Forwarder
	syncs, holds wait.Coalesced[time.Time]
	idle         chan net.Conn // unbuffered: a goroutine offers each
}

func (f *Forwarder) syncer(key syncerKey) *syncerClient {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.syncers[key] == nil {
		f.syncers[key] = &syncerClient{syncerKey: key, f: f, idle: make(chan net.Conn)}
	}
	return f.syncers[key]
}

// Mirror implements routing.Mirrors.
func (f *Forwarder) Mirror(system string) (node string, mirrored bool) {
	node, mirrored = f.table.Load().Mirrors[system]
	return node, mirrored
}

// LastHeld implements routing.Mirrors.
func (f *Forwarder) LastHeld(ctx context.Context, system string) (last time.Time) {
	if node, _ := f.Mirror(system); node != "" {
		s := f.syncer(syncerKey{system, node})
		last, _ = s.holds.Join(ctx, func() (time.Time, error) { return s.ask(syncer.Held) })
	}
	return last
}

// AwaitSync implements routing.Mirrors. It waits for a held disk as long as its syncer lives.
func (f *Forwarder) AwaitSync(ctx context.Context, w routing.Write) error {
	var giveUp time.Time
	for pause := (wait.Backoff{First: firstPause, Most: lastPause}); ; {
		t := f.table.Load()
		w.Node = cmp.Or(w.Node, t.Mirrors[w.System])
		key := syncerKey{w.System, w.Node}
		if key.hasLost(t) {
			return errMirrorMoved
		}
		s := f.syncer(key)
		since, err := s.syncs.Join(ctx, func() (time.Time, error) { return s.ask(syncer.Sync) })
		switch {
		case err == nil && since.After(w.Sent):
			return errOtherMount
		case err == nil, errors.Is(err, syncer.ErrFailed), ctx.Err() != nil:
			return err
		case giveUp.IsZero():
			giveUp = time.Now().Add(syncerPatience)
		case time.Now().After(giveUp):
			return fmt.Errorf("ask the mirror's node to flush writes to disk: %w", err)
		}
		wait.For(ctx, pause.Next(), t.replaced)
	}
}

func (s *syncerClient) ask(question func(net.Conn) (time.Time, error)) (time.Time, error) {
	c, err := s.connect()
	if err != nil {
		return time.Time{}, err
	}
	unwatch := s.f.watch(s.hasLost, func() { go c.Close() }) // closing a link may block
	answer, err := question(c)
	if unwatch(); err != nil {
		c.Close()
		return answer, err
	}
	s.f.background(func() { s.keep(c) })
	return answer, nil
}

func (s *syncerClient) connect() (net.Conn, error) {
	select {
	case c := <-s.idle:
		return c, nil
	default:
	}
	switch s.node {
	case "":
		return nil, errors.New("no node has the mirrored disk")
	case s.f.table.Load().Node:
		return syncer.Dial(s.f.cfg.Dir, s.system)
	}
	return s.f.peer(s.node).open(s.f.life, Request{Target: routing.SyncTarget(s.system), Node: s.node})
}

func (s *syncerClient) keep(c net.Conn) {
	select {
	case s.idle <- c:
		return
	case <-time.After(syncerIdle):
	case <-s.f.life.Done():
	}
	c.Close()
}
