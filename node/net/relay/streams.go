package relay

import (
	"context"
	"crypto/rand"
	"net"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/node/net/forward"
)

// openedTunnel is a tunnel that the other node has accepted, and that is not attached to a client yet. It implements forward.Stream.
type openedTunnel struct {
	r        *Relay
	id, node string
	stream   net.Conn
}

func (o openedTunnel) Join(ctx context.Context, client net.Conn) {
	o.r.newSession(o.id, o.node, client, verbResume).run(ctx, o.stream)
}

func (o openedTunnel) Reset() { splice.Reset(o.stream) }

// dialRemoteInstance connects to an instance on another node through that node's agent.
func (r *Relay) dialRemoteInstance(ctx context.Context, to forward.Request) (forward.Stream, error) {
	req := request{verb: verbRoute, route: to.String(), tunnel: rand.Text()}
	c, err := r.requestOverMesh(ctx, to.Node, req)
	return openedTunnel{r, req.tunnel, to.Node, c}, err
}

func (r *Relay) requestOverMesh(ctx context.Context, node string, req request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	c, err := r.cfg.Dial(ctx, node)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	err = forward.Ask(c, req.line())
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		splice.Reset(c)
		return nil, err
	}
	return c, nil
}

func (r *Relay) serve(ctx context.Context, l net.Listener) {
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		r.conns.Go(func() {
			if err := r.serveStream(ctx, c); err != nil {
				r.cfg.Log.Debug("cannot accept a connection that another node relays to a service", "err", err)
				forward.Refuse(c, err)
			}
		})
	}
}

// serveStream serves one stream from another node until it ends, or returns why it is refused.
func (r *Relay) serveStream(ctx context.Context, c net.Conn) error {
	_ = c.SetDeadline(time.Now().Add(2 * dialPatience))
	req, err := readRequest(c)
	if err != nil {
		return err
	}
	if req.verb != verbRoute {
		return r.serveTunnelSession(c, req)
	}
	to, err := forward.ParseRequest(req.route)
	if err != nil {
		return err
	}
	from := peerNodeID(c)
	if from == "" { // c is not a mesh stream, so it comes from the listener that Run was given, and is trusted as local
		from = r.cfg.Node
	}
	return r.engine.Receive(ctx, from, to, func(ctx context.Context, instance net.Conn, done func()) {
		defer done()
		s := r.newSession(req.tunnel, peerNodeID(c), instance, verbCheck)
		forward.Agree(c)
		s.run(ctx, c)
	})
}
