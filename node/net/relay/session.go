package relay

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/net/forward"
	"github.com/isonomia-mesh/isonomia/node/net/tunnel"
)

const (
	resumeTimeout     = 5 * time.Minute       // how long a connection survives while the other node is unreachable
	minReconnectDelay = 20 * time.Millisecond // first pause between two attempts to reconnect; it doubles each time
	maxReconnectDelay = time.Second
)

// tunnelSession keeps a tunnel connected, by opening a new mesh stream whenever the current one breaks.
type tunnelSession struct {
	*tunnel.Tunnel
	r                *Relay
	node             string        // id of the node at the other end
	reconnectRequest request       // the request that this end sends when it has lost its stream
	lost             chan struct{} // signals that a stream has ended; capacity 1
}

// newSession registers a tunnel; the caller must run it. Only the client's end resumes a broken tunnel. The instance's end just checks that the other
// end still exists, so that the two never replace each other's streams.
func (r *Relay) newSession(id, node string, socket net.Conn, v verb) *tunnelSession {
	s := &tunnelSession{tunnel.New(socket, &r.budget), r, node, request{verb: v, tunnel: id}, make(chan struct{}, 1)}
	r.sessions.Store(id, s)
	return s
}

// run forwards the connection, reconnecting as needed, and returns when the connection has ended.
func (s *tunnelSession) run(ctx context.Context, stream net.Conn) {
	defer s.r.sessions.CompareAndDelete(s.reconnectRequest.tunnel, s)
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { s.Run(ctx); cancel() })
	for s.Carry(stream); s.reconnect(ctx); {
		wait.Until(ctx, time.Time{}, s.lost)
	}
	if !s.Carried() { // abort only without a stream; with one, Run is still sending the reset to the other end
		s.Abort()
	}
}

func (s *tunnelSession) useStream(stream net.Conn) {
	s.Carry(stream)
	wait.Wake(s.lost)
}

// reconnect tries to get a new stream for the tunnel, for up to resumeTimeout, and reports whether it did.
func (s *tunnelSession) reconnect(ctx context.Context) bool {
	end := time.Now().Add(resumeTimeout)
	for pauses := (wait.Backoff{First: minReconnectDelay, Most: maxReconnectDelay}); time.Now().Before(end); {
		select {
		case <-s.Done():
			return false
		case <-time.After(pauses.Next()):
		}
		if ctx.Err() != nil {
			return false
		}
		if s.Carried() {
			return true
		}
		stream, err := s.r.requestOverMesh(ctx, s.node, s.reconnectRequest)
		switch {
		case errors.Is(err, errNoTunnel), errors.Is(err, errMalformed):
			return false
		case err != nil && !s.r.cfg.Known().IsMember(s.node):
			return false
		case err != nil:
		case s.reconnectRequest.verb == verbCheck:
			_ = stream.Close()
		default:
			s.useStream(stream)
			return true
		}
	}
	return false
}

func (r *Relay) serveTunnelSession(c net.Conn, req request) error {
	stored, _ := r.sessions.Load(req.tunnel)
	s, ok := stored.(*tunnelSession)
	if !ok || s.node != peerNodeID(c) {
		return errNoTunnel
	}
	if forward.Agree(c); req.verb == verbResume {
		s.useStream(c)
	}
	_ = c.Close()
	return nil
}

// peerNodeID returns the id of the node at the other end of a mesh stream, or "" if c is not one.
func peerNodeID(c net.Conn) string {
	if stream, ok := c.(interface{ PeerID() string }); ok {
		return stream.PeerID()
	}
	return ""
}
