package relay

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/net/forward"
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
	req := request{verb: verbRoute, route: to.String(), system: to.Target.System, service: to.Target.Service, port: to.Target.Port, tunnel: rand.Text()}
	c, err := r.requestOverMesh(ctx, to.Node, req)
	return openedTunnel{r, req.tunnel, to.Node, c}, err
}

// instanceWithSharedPort returns an instance on node for which the target is a shared port.
func instanceWithSharedPort(s *state.State, node string, target routing.Target) (state.InstanceSpec, bool) {
	all := s.ServiceInstances(target.System, target.Service)
	i := slices.IndexFunc(all, func(r state.Instance) bool { return r.Node == node && r.Spec.Scopes[target.Port] == state.PortShared })
	if i < 0 {
		return state.InstanceSpec{}, false
	}
	return all[i].InstanceSpec, true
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
	to := forward.Request{Target: routing.Target{System: req.system, Service: req.service, Port: req.port}, Node: r.cfg.Node, Insist: true}
	switch req.verb {
	case verbResume, verbCheck:
		return r.serveTunnelSession(c, req)
	case verbRoute:
		if to, err = forward.ParseRequest(req.route); err != nil {
			return err
		}
	default:
		if _, ok := instanceWithSharedPort(r.cfg.Known(), r.cfg.Node, to.Target); !ok {
			return fmt.Errorf("no instance of %s/%s on this node has a shared port %q", req.system, req.service, req.port)
		}
	}
	from := peerNodeID(c)
	if from == "" { // c is not a mesh stream, so it comes from the listener that Run was given, and is trusted as local
		from = r.cfg.Node
	}
	return r.engine.Receive(ctx, from, to, func(ctx context.Context, instance net.Conn, done func()) {
		defer done()
		if req.verb == verbPlain {
			forward.Agree(c)
			splice.Join(ctx, instance, c)
			return
		}
		s := r.newSession(req.tunnel, peerNodeID(c), instance, verbCheck)
		forward.Agree(c)
		s.run(ctx, c)
	})
}
