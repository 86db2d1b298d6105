package server

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/session"
)

// observeWithin is the agent's time to see a process that has just been started, as by a restore.
const observeWithin = 2 * time.Second

// postExec opens a session on the node that runs the service. Any other node passes the connection on.
func (n *Server) postExec(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, api.MaxRequest))
	var req api.ExecRequest
	if err == nil {
		err = json.Unmarshal(body, &req)
	}
	if err != nil || r.Header.Get("Upgrade") != api.ExecProtocol {
		writeError(w, &api.Error{Code: api.CodeUsage, Message: "that is no request for a session"})
		return
	}
	s := n.known.State()
	inst, err := runningInstance(s, n.id.ID, req)
	if err != nil {
		writeError(w, err)
		return
	}
	if inst.Node != n.id.ID && access.Node(r.Context()) == "" {
		asker := http.Header{askerHeader: {access.Asker(r.Context(), "")}}
		if err := callExec.Proxy(w, r, n.nodes, inst.Node, body, asker); err != nil {
			writeError(w, err)
		}
		return
	}
	pid := 0
	observed := func() bool {
		pid = n.cfg.Agent.Observed()[inst.Key].PID
		return pid != 0 || !types.Runs(inst.Spec.Type) && !inst.IsImageServer()
	}
	if inst.Node != n.id.ID || !wait.Retry(r.Context(), observeWithin, observeWithin/100, observed) {
		writeError(w, &api.Error{Code: api.CodeConflict, Where: req.Service, Message: fmt.Sprintf("%s has no process on %s at the moment", req.Service, s.NodeName(inst.Node)), Hint: "See isonomia status."})
		return
	}
	shell, err := agent.Shell(n.cfg.Agent, inst, len(req.Command) > 0)
	if err != nil {
		writeError(w, err)
		return
	}
	given, err := n.cfg.Agent.Environment(r.Context(), inst.Key)
	if err != nil {
		writeError(w, err)
		return
	}
	n.cfg.Emit(api.Event{Kind: "exec", System: inst.System, Service: inst.Service, Message: fmt.Sprintf("%s was run, by %s", filepath.Base(append(req.Command, shell.Program)[0]), access.Asker(r.Context(), r.Header.Get(askerHeader)))})
	n.session(w, req, pid, given, shell)
}

// askerHeader names the original caller of a forwarded connection.
const askerHeader = "Isonomia-Asker"

// runningInstance finds an instance of a service to run something in: on the node named, or here, or anywhere.
func runningInstance(s *state.State, here string, req api.ExecRequest) (state.Instance, error) {
	system := systemOf(req.System)
	node, err := deployed(s, system, []string{req.Service}, req.Node)
	if err != nil {
		return state.Instance{}, err
	}
	var found []state.Instance
	hint := "See isonomia status."
	for _, r := range s.ServiceInstances(system, req.Service) {
		if r.Phase == state.Sleeping {
			hint = "It sleeps: connect to it, and it starts."
		}
		if r.Phase == state.Active && (node == "" || r.Node == node) && (req.Index == nil || r.Index == *req.Index) {
			found = append(found, r)
		}
	}
	if len(found) == 0 {
		return state.Instance{}, &api.Error{Code: api.CodeConflict, Where: req.Service, Message: api.InstanceLabel(req.Service, req.Index) + " does not run at the moment", Hint: hint}
	}
	slices.SortStableFunc(found, func(a, b state.Instance) int { return cmp.Or(preference(a, here)-preference(b, here), a.Index-b.Index) })
	return found[0], nil
}

func preference(r state.Instance, here string) (rank int) {
	if r.Obsolete {
		rank += 2
	}
	if r.Node != here {
		rank++
	}
	return rank
}

// execLinger bounds the wait for the caller to close an ended session. If this node closed first, input that is still on its way would
// be refused. A node that passes the session on would then drop the output that it has not delivered yet.
const execLinger = time.Minute

// session runs a command on the connection of a request.
func (n *Server) session(w http.ResponseWriter, req api.ExecRequest, pid int, given *keeper.Environment, shell runner.Command) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		writeError(w, err)
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Time{})
	if _, err := io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+api.ExecProtocol+"\r\n\r\n"); err != nil {
		return
	}
	frames := api.NewFrames(conn)
	code, gone, err := session.RunWith(buffered, frames, req, pid, given, shell)
	end := api.ExecEnd{Code: code}
	if err != nil {
		end.Error = asError(err)
	}
	_ = frames.SendJSON(api.FrameEnd, end)
	select {
	case <-gone:
	case <-time.After(execLinger):
	}
}
