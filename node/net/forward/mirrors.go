package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	syncerRetryTimeout      = 15 * time.Second // how long to retry while the syncer (the process that flushes a mirrored disk) is being replaced
	mirrorSyncerIdleTimeout = 10 * time.Second // an idle connection to a syncer is closed after this time
)

var (
	errMirrorMoved     = errors.New("the mirror has moved to another node since the request was sent")
	errMirrorRemounted = errors.New("the mirror was mounted, or has lost a write, since the request was sent")
)

var _ routing.Mirrors = (*Forwarder)(nil)

type mirrorSyncerKey struct{ system, node string }

func (k mirrorSyncerKey) hasMirrorMoved(t *indexedRoutingTable) bool {
	return cmp.Or(t.Mirrors[k.system], k.node) != k.node
}

// mirrorSyncerClient talks to one syncer (the process that flushes a mirrored disk), and merges concurrent requests into one call.
type mirrorSyncerClient struct {
	mirrorSyncerKey
	f            *Forwarder
	syncs, holds wait.Coalesced[time.Time]
	idle         chan net.Conn // idle connections; unbuffered, because a goroutine holds and offers each one
}

func (f *Forwarder) syncerClientFor(key mirrorSyncerKey) *mirrorSyncerClient {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.syncers[key] == nil {
		f.syncers[key] = &mirrorSyncerClient{mirrorSyncerKey: key, f: f, idle: make(chan net.Conn)}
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
		s := f.syncerClientFor(mirrorSyncerKey{system, node})
		last, _ = s.holds.Join(ctx, func() (time.Time, error) { return s.call(syncer.Held) })
	}
	return last
}

// AwaitSync implements routing.Mirrors. If the mirrored disk's writes are blocked, it waits as long as the flushing process (syncer) is alive.
func (f *Forwarder) AwaitSync(ctx context.Context, w routing.Write) error {
	var giveUp time.Time
	for pause := (wait.Backoff{First: minRetryDelay, Most: maxRetryDelay}); ; {
		t := f.table.Load()
		w.Node = cmp.Or(w.Node, t.Mirrors[w.System])
		key := mirrorSyncerKey{w.System, w.Node}
		if key.hasMirrorMoved(t) {
			return errMirrorMoved
		}
		s := f.syncerClientFor(key)
		since, err := s.syncs.Join(ctx, func() (time.Time, error) { return s.call(syncer.Sync) })
		switch {
		case err == nil && since.After(w.Sent):
			return errMirrorRemounted
		case err == nil, errors.Is(err, syncer.ErrFailed), ctx.Err() != nil:
			return err
		case giveUp.IsZero():
			giveUp = time.Now().Add(syncerRetryTimeout)
		case time.Now().After(giveUp):
			return fmt.Errorf("ask the mirror's node to flush writes to disk: %w", err)
		}
		wait.For(ctx, pause.Next(), t.replaced)
	}
}

func (s *mirrorSyncerClient) call(question func(net.Conn) (time.Time, error)) (time.Time, error) {
	c, err := s.connect()
	if err != nil {
		return time.Time{}, err
	}
	unwatch := s.f.resetWhenForbidden(s.hasMirrorMoved, func() { go c.Close() }) // in a goroutine, because closing a link may block
	answer, err := question(c)
	if unwatch(); err != nil {
		c.Close()
		return answer, err
	}
	s.f.runInBackground(func() { s.offerIdleConn(c) })
	return answer, nil
}

func (s *mirrorSyncerClient) connect() (net.Conn, error) {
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
	return s.f.peerByID(s.node).openConnection(s.f.life, Request{Target: routing.SyncTarget(s.system), Node: s.node})
}

func (s *mirrorSyncerClient) offerIdleConn(c net.Conn) {
	select {
	case s.idle <- c:
		return
	case <-time.After(mirrorSyncerIdleTimeout):
	case <-s.f.life.Done():
	}
	c.Close()
}
