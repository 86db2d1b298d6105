package relay

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/internal/net/forward"
	"github.com/isonomia-mesh/isonomia/node/internal/net/tunnel"
)

const (
	resumeWithin = 5 * time.Minute       // how long a connection outlasts the silence of the other node
	firstPause   = 20 * time.Millisecond // between two attempts; it doubles
	lastPause    = time.Second
)

// session keeps a tunnel supplied with streams.
type session struct {
	*tunnel.Tunnel
	r    *Relay
	node string        // at the other end
	ask  request       // what this end sends when it has no stream
	lost chan struct{} // capacity 1: a stream has ended
}

// newSession registers a tunnel; the caller must run it. The client's end resumes it. The instance's end only checks
// that the other still exists, so that the two never replace each other's streams.
func (r *Relay) newSession(id, node string, socket net.Conn, v verb) *session {
	s := &session{tunnel.New(socket, &r.budget), r, node, request{verb: v, tunnel: id}, make(chan struct{}, 1)}
	r.sessions.Store(id, s)
	return s
}

// run returns when the connection is over.
func (s *session) run(ctx context.Context, stream net.Conn) {
	defer s.r.sessions.CompareAndDelete(s.ask.tunnel, s)
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { s.Run(ctx); cancel() })
	for s.Carry(stream); s.restore(ctx); {
		wait.Until(ctx, time.Time{}, s.lost)
	}
	if !s.Carried() { // otherwise Run is telling the other end
		s.Abort()
	}
}

func (s *session) carry(stream net.Conn) {
	s.Carry(stream)
	signal(s.lost)
}

// restore reports whether the tunnel got another stream.
func (s *session) restore(ctx context.Context) bool {
	end := time.Now().Add(resumeWithin)
	for pause := firstPause; time.Now().Before(end); pause = min(2*pause, lastPause) {
		select {
		case <-s.Done():
			return false
		case <-time.After(pause):
		}
		if ctx.Err() != nil {
			return false
		}
		if s.Carried() {
			return true
		}
		stream, err := s.r.reachThrough(ctx, s.node, s.ask)
		switch {
		case errors.Is(err, errNoTunnel), errors.Is(err, errMalformed):
			return false
		case err != nil && !s.r.cfg.Known().IsMember(s.node):
			return false
		case err != nil:
		case s.ask.verb == verbCheck:
			_ = stream.Close()
		default:
			s.carry(stream)
			return true
		}
	}
	return false
}

// serveSession answers a request about an open tunnel.
func (r *Relay) serveSession(c net.Conn, req request) error {
	stored, _ := r.sessions.Load(req.tunnel)
	s, ok := stored.(*session)
	if !ok || s.node != peerOf(c) {
		return errNoTunnel
	}
	if forward.Agree(c); req.verb == verbResume {
		s.carry(c)
	}
	_ = c.Close()
	return nil
}

// peerOf returns the node at the other end of a stream of the mesh.
func peerOf(c net.Conn) string {
	if stream, ok := c.(interface{ PeerID() string }); ok {
		return stream.PeerID()
	}
	return ""
}
