package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/session"
)

// This file has what exec, run, cp and port-forward share: an upgraded HTTP connection (a session) to the node of an instance.

// sessionCall is the RPC that forwards a session request to another node, with the body exactly as the client sent it.
type sessionCall = rpc.Call[[]byte, rpc.Stream]

// sessions answers the requests that connect a user to an instance.
type sessions struct {
	cluster *cluster.Client
	agent   *agent.Agent
	allowed rights.Source
	emit    func(api.Event)
}

// upgradeHandler adapts a session handler to HTTP. The handler may return an error only before it has upgraded the connection.
func upgradeHandler[Q any](serve func(w http.ResponseWriter, r *http.Request, req Q, body []byte) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, api.MaxRequest))
		var req Q
		if err != nil || json.Unmarshal(body, &req) != nil || r.Header.Get("Upgrade") != api.ExecProtocol {
			writeError(w, &api.Error{Code: api.CodeUsage, Message: "that is no request for a session: send a JSON body and the header Upgrade: " + api.ExecProtocol})
		} else if err := serve(w, r, req, body); err != nil {
			writeError(w, explain(r.Context(), err))
		}
	}
}

// originalCallerHeader names the original caller of a forwarded connection.
const originalCallerHeader = "Isonomia-Asker"

// limitedCallerHeader is "true" if the original caller of a forwarded connection may deploy only some systems.
const limitedCallerHeader = "Isonomia-Limited"

func (n *sessions) isCallerLimitedToSomeSystems(r *http.Request) bool {
	if access.Node(r.Context()) != "" {
		return r.Header.Get(limitedCallerHeader) == "true"
	}
	return !access.MaySeeAll(r.Context(), n.cluster.State())
}

// maySessionRunAsRoot reports whether a session may act as the node's root, or as another of its accounts. That gives access to all
// systems, so a limited caller may do it only in a service that has such access anyway.
func (n *sessions) maySessionRunAsRoot(r *http.Request, inst state.Instance) bool {
	return n.allowed.Now().Root && (!n.isCallerLimitedToSomeSystems(r) || rights.Of(inst.Spec).Root)
}

// instanceChooser selects the instance for a request. here is the id of this node.
type instanceChooser func(s *state.State, here string, req api.ExecRequest) (state.Instance, error)

// liveInstance is cluster.Client.LiveInstance for a session.
func (n *sessions) liveInstance(ctx context.Context, req api.ExecRequest, choose instanceChooser) (state.Instance, error) {
	return n.cluster.LiveInstance(ctx, req.System, req.Service, func(s *state.State) (state.Instance, error) { return choose(s, n.cluster.Self, req) })
}

// awaitFailover waits while a service leaves a node that has just died. The caller chooses the instance, and reports what is wrong with it.
func (n *sessions) awaitFailover(ctx context.Context, req api.ExecRequest) {
	_, _ = n.liveInstance(ctx, req, oneOffTemplateInstance)
}

// forwardSession forwards a session to the instance's node. A session that another node has forwarded is refused, to avoid loops.
func (n *sessions) forwardSession(w http.ResponseWriter, r *http.Request, call sessionCall, inst state.Instance, body []byte) error {
	if access.Node(r.Context()) != "" {
		return n.notRunningError(inst)
	}
	caller := http.Header{originalCallerHeader: {access.Asker(r.Context(), "")}, limitedCallerHeader: {strconv.FormatBool(n.isCallerLimitedToSomeSystems(r))}}
	ctx, done := n.contextWhileStateHolds(r.Context(), inst, func(s *state.State) bool { // a node that returns would end a replaced instance anyway
		now, exists := s.Instances.Get(inst.Key)
		return !s.Nodes.At(inst.Node).Down || exists && !now.Obsolete || s.OneOffs.Has(inst.Key)
	})
	defer done()
	return rpc.Proxy(call, w, r.WithContext(ctx), n.cluster.All.ForSession(), inst.Node, body, caller)
}

func (n *sessions) notRunningError(inst state.Instance) error {
	return &api.Error{Code: api.CodeConflict, Where: inst.Service, Message: fmt.Sprintf("%s is not running on %s at the moment", inst.Service, n.cluster.Name),
		Hint: notRunningHint(n.cluster.State(), inst)}
}

func sessionInterruptedError(inst state.Instance) error {
	return &api.Error{Code: api.CodeConflict, Where: inst.Service, Message: fmt.Sprintf("interrupted: %s was stopped, replaced or moved", inst.Service), Hint: "See isonomia status, and try again."}
}

// emitSessionEvent emits an event when a session begins. The audit log records the session when it ends.
func (n *sessions) emitSessionEvent(r *http.Request, inst state.Instance, user, what string) {
	if user != "" {
		what += fmt.Sprintf(" as %.80s", user)
	}
	n.emit(api.Event{Kind: "exec", System: inst.System, Service: inst.Service, Message: what + ", by " + access.Asker(r.Context(), r.Header.Get(originalCallerHeader))})
}

// contextWhileStateHolds returns a context that is cancelled as soon as holds is false for the current State.
func (n *sessions) contextWhileStateHolds(ctx context.Context, inst state.Instance, holds func(*state.State) bool) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		wait.While(ctx, n.cluster.Raft.Watch, func() bool { return holds(n.cluster.State()) })
		cancel(sessionInterruptedError(inst)) // has no effect if ctx has ended
	}()
	return ctx, func() { cancel(nil) }
}

type upgradedConn struct {
	io.Reader
	io.WriteCloser
}

func upgradeConnection(w http.ResponseWriter, r *http.Request) (upgradedConn, error) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return upgradedConn{}, err
	}
	_ = conn.SetDeadline(time.Time{})
	// A write error is ignored: if the caller has disconnected, the first read reports that.
	_, _ = buffered.WriteString("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + r.Header.Get("Upgrade") + "\r\n\r\n")
	_ = buffered.Flush()
	return upgradedConn{buffered, conn}, nil
}

// sessionCloseTimeout bounds the wait for the caller to close an ended session. If this node closed first, input that is still on its way would
// be refused. A node that passes the session on would then drop the output that it has not delivered yet.
const sessionCloseTimeout = time.Minute

// serveSession upgrades a request's connection, and runs the session's work on it.
func serveSession(ctx context.Context, w http.ResponseWriter, r *http.Request, terminal *api.TerminalSize, copies session.Copies, work session.Work) error {
	conn, err := upgradeConnection(w, r)
	if err != nil {
		return err
	}
	defer conn.Close()
	frames := api.NewFrames(conn)
	code, gone, err := session.Serve(ctx, conn, frames, terminal, copies, work)
	end := api.ExecEnd{Code: code}
	if err != nil {
		end.Error = explain(ctx, err)
	}
	_ = frames.SendJSON(api.FrameEnd, end)
	select {
	case <-gone:
	case <-time.After(sessionCloseTimeout):
	}
	return nil
}
