package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

const (
	forwardWaitTimeout   = time.Minute // how long to wait for a service that moves or fails over
	forwardRetryInterval = 250 * time.Millisecond
	forwardDialTimeout   = 5 * time.Second
)

func (n *sessions) planPortForward(_ context.Context, req api.ForwardRequest) (out []api.ForwardPort, err error) {
	s := n.cluster.State()
	all, err := portForwardCandidates(s, n.cluster.Self, req)
	if err != nil {
		return nil, err
	}
	ports, err := forwardablePorts(s, all[0], req.Port)
	for _, p := range ports {
		out = append(out, p.ForwardPort)
	}
	return out, err
}

// postPortForward forwards one connection. Each connection looks up the service again, so a client follows it when it moves.
func (n *sessions) postPortForward(w http.ResponseWriter, r *http.Request, req api.ForwardRequest, body []byte) (err error) {
	if access.Node(r.Context()) != "" { // the request comes from another node, which has chosen the instance and does the retrying
		req.Node = n.cluster.Name
		return n.tryPortForward(w, r, req, body)
	}
	began := time.Now()
	wait.Retry(r.Context(), forwardWaitTimeout, forwardRetryInterval, func() bool {
		err = n.tryPortForward(w, r, req, body)
		return api.CodeOf(err) != api.CodeUnreachable || time.Since(began) > api.DeadNodePatience && isOnlyOnDeadNodes(n.cluster.State(), req)
	})
	return err
}

func isOnlyOnDeadNodes(s *state.State, req api.ForwardRequest) bool {
	all, err := portForwardCandidates(s, "", req)
	return err == nil && !slices.ContainsFunc(all, func(r state.Instance) bool { return !s.Nodes.At(r.Node).Down })
}

func (n *sessions) tryPortForward(w http.ResponseWriter, r *http.Request, req api.ForwardRequest, body []byte) error {
	s := n.cluster.State()
	all, err := portForwardCandidates(s, n.cluster.Self, req)
	if err != nil {
		return err
	}
	err = &api.Error{Code: api.CodeUnreachable, Where: req.Service, Message: req.Service + " is not running at the moment", Hint: "See isonomia status."}
	for _, inst := range all {
		if inst.Halted != "" && !inst.Obsolete {
			return change.HaltedError(inst.Service, inst.Halted)
		}
		if !acceptsConnections(s, inst) {
			continue
		}
		ctx, done := n.contextWhileStateHolds(r.Context(), inst, func(s *state.State) bool { return mayInstanceServe(s, inst) })
		if inst.Node == n.cluster.Self {
			err = n.forwardToLocalInstance(ctx, w, r, s, inst, req.Port)
		} else {
			err = n.forwardSession(w, r.WithContext(ctx), callForward, inst, body)
		}
		moved := ctx.Err() != nil
		if done(); err == nil {
			return nil
		} else if moved {
			err = &api.Error{Code: api.CodeUnreachable, Where: req.Service, Message: req.Service + " has left " + s.NodeName(inst.Node)}
		}
	}
	return err
}

func (n *sessions) forwardToLocalInstance(ctx context.Context, w http.ResponseWriter, r *http.Request, s *state.State, inst state.Instance, port string) error {
	ports, err := forwardablePorts(s, inst, port)
	if err != nil {
		return err
	}
	if len(ports) > 1 {
		return &api.Error{Code: api.CodeUsage, Where: inst.Service, Message: inst.Service + " has several ports: specify which port to forward"}
	}
	conn, err := n.dialPort(ctx, inst, ports[0])
	if err != nil {
		return fmt.Errorf("port %s of %s on %s: %w", ports[0].Port, inst.Service, n.cluster.Name, err)
	}
	defer conn.Close()
	caller, err := upgradeConnection(w, r)
	if err == nil {
		api.Carry(ctx, conn.(*net.TCPConn), caller, api.FrameOutput)
	}
	return err
}

func (n *sessions) dialPort(ctx context.Context, inst state.Instance, p forwardablePort) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, forwardDialTimeout)
	defer cancel()
	if len(p.hosts) == 0 {
		return process.DialContainer(ctx, n.agent.Observed()[inst.Key].PID, uint16(p.Number))
	}
	for _, host := range p.hosts {
		if conn, err = process.DialInstance(ctx, net.JoinHostPort(host, strconv.Itoa(p.onNode))); err == nil {
			break
		}
	}
	return conn, err
}
