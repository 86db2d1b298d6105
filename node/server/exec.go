package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/session"
)

// observeWithin is the agent's time to see a process that has just been started, as by a restore.
const observeWithin = 2 * time.Second

// postExec opens a session on the node that runs the service. Any other node passes the connection on.
func (n *sessions) postExec(w http.ResponseWriter, r *http.Request, req api.ExecRequest, body []byte) error {
	inst, err := n.liveInstance(r.Context(), req, instanceOrOneOffToEnter)
	switch {
	case err != nil:
		return err
	case inst.Node != n.cluster.Self:
		return n.forwardSession(w, r, callExec, inst, body)
	}
	return n.execHere(w, r, inst, req)
}

func (n *sessions) execHere(w http.ResponseWriter, r *http.Request, inst state.Instance, req api.ExecRequest) error {
	target, err := n.target(r, inst, req.User, len(req.Command) > 0)
	if err != nil {
		return err
	}
	target.Env = req.Env
	target.Workdir = req.Workdir
	n.emitSessionEvent(r, inst, req.User, filepath.Base(append(req.Command, target.Shell.Program)[0])+" was run")
	holds := func(s *state.State) bool { // a command beside a process ends with that process
		return target.PID != 0 || isActive(s.Instances.At(inst.Key))
	}
	return n.serveCommand(context.Background(), w, r, inst, req, session.Copies{}, holds, func(ctx context.Context, b process.Beside, ready func()) (int, error) {
		ready()
		code, err := target.Exec(ctx, b, req.Command)
		if err != nil && target.HasEnded() {
			return 0, n.notRunningError(inst)
		}
		return code, cmp.Or(ctx.Err(), err)
	})
}

// commandWork runs the command of exec or run. It calls ready just before it starts that command, and fails if ctx has ended the command.
type commandWork func(ctx context.Context, b process.Beside, ready func()) (code int, err error)

// serveCommand runs a command for as long as holds is true of State: in the request's session, or without it if the request says so.
func (n *sessions) serveCommand(ctx context.Context, w http.ResponseWriter, r *http.Request, inst state.Instance, req api.ExecRequest, copies session.Copies, holds func(*state.State) bool, work commandWork) error {
	guarded := func(ctx context.Context, b process.Beside, ready func()) (int, error) {
		ctx, done := n.contextWhileStateHolds(ctx, inst, holds)
		defer done()
		code, err := work(ctx, b, ready)
		if err != nil { // the record of a command's own end cancels ctx too
			err = cmp.Or(context.Cause(ctx), err)
		}
		return code, err
	}
	return serveSession(ctx, w, r, req.Terminal, copies, func(ctx context.Context, b process.Beside) (int, error) {
		if !req.Detach {
			code, err := guarded(ctx, b, func() {})
			if e, ok := errors.AsType[*activate.NotExecutedError](err); ok { // scripts test for a program by this exit code
				_, err = fmt.Fprintln(b.Stderr, "isonomia:", e)
				return e.ExitCode, err
			}
			return code, err
		}
		return 0, session.Detach(ctx, func(ctx context.Context, b process.Beside, ready func()) error {
			_, err := guarded(ctx, b, ready)
			return err
		})
	})
}

// postCopy opens a session whose input or output is a tar archive.
func (n *sessions) postCopy(w http.ResponseWriter, r *http.Request, req api.CopyRequest, body []byte) error {
	choose := instanceToEnter
	if req.EvenIfStopped {
		choose = oneOffTemplateInstance
	}
	inst, err := n.liveInstance(r.Context(), api.ExecRequest{System: req.System, Service: req.Service, Node: req.Node, Index: req.Index}, choose)
	if err != nil {
		return err
	}
	if inst.Node != n.cluster.Self {
		return n.forwardSession(w, r, callCopy, inst, body)
	}
	// An active instance has no process between two restarts.
	if req.EvenIfStopped && types.Runs(inst.Spec.Type) && !n.agent.Observed()[inst.Key].Running {
		return n.copyViaTemporaryInstance(w, r, inst, req)
	}
	target, err := n.target(r, inst, req.User, true)
	if err != nil {
		return err
	}
	n.emitSessionEvent(r, inst, req.User, "cp was run")
	ctx, done := n.contextWhileStateHolds(r.Context(), inst, func(s *state.State) bool {
		return isActive(s.Instances.At(inst.Key)) || s.Instances.At(inst.Key).Phase == state.Starting && types.Runs(inst.Spec.Type)
	})
	defer done()
	return serveSession(ctx, w, r, nil, session.Copies{}, func(ctx context.Context, b process.Beside) (int, error) {
		code, err := target.Copy(ctx, b, copyOf(req))
		if n.agent.Observed()[inst.Key].PID != target.PID { // the files may have gone with the process
			return 0, sessionInterruptedError(inst)
		}
		return code, err
	})
}

func copyOf(req api.CopyRequest) process.Copy {
	return process.Copy{Path: req.Path, Name: cmp.Or(req.Top, filecopy.Contents), Upload: req.Upload, Owners: req.Owners, Follow: req.FollowLink}
}

// target finds the process of a local instance. withCommand is as in agent.Shell.
func (n *sessions) target(r *http.Request, inst state.Instance, user string, withCommand bool) (t session.Target, err error) {
	ctx := r.Context()
	t = session.Target{User: user, MayBeRoot: n.maySessionRunAsRoot(r, inst)}
	observed := func() bool {
		t.PID = 0
		if seen := n.agent.Observed()[inst.Key]; seen.Running { // until a restart, the observation keeps the id of the process that has exited
			t.PID = seen.PID
		}
		if oneOff := n.agent.RunningOneOff(inst.Key); oneOff != nil {
			t.PID, t.Given = oneOff.PID, oneOff.Given
		}
		return t.PID != 0 && !t.HasEnded() || t.PID == 0 && !types.Runs(inst.Spec.Type) && !inst.IsImageServer()
	}
	if !wait.Retry(ctx, observeWithin, observeWithin/100, observed) {
		return t, n.notRunningError(inst)
	}
	if t.PID == 0 {
		if err := refuseWithoutProgram(inst); err != nil {
			return t, err
		}
	}
	shell := agent.UnprivilegedShell
	if t.MayBeRoot {
		shell = agent.Shell
	}
	if t.Shell, err = shell(n.agent, inst, withCommand); err != nil {
		return t, err
	}
	if t.Given == nil {
		t.Given, err = n.agent.Environment(ctx, inst.Key)
	}
	return t, err
}

// refuseWithoutProgram returns an error for an instance without a process, unless the instance has data of its own to work on.
func refuseWithoutProgram(inst state.Instance) error {
	var why, hint string
	switch inst.Spec.Type {
	case types.Package:
		why = "consists only of deployed files"
		hint = "To read the files, use a service that mounts or uses them. To change the files, edit them in your project and deploy again."
	case types.Mirror:
		why = "is a disk"
		hint = "Use a service whose data are on the disk."
	case types.SystemdUnit:
		why = "is a systemd unit without a main process"
		hint = "Use systemctl and journalctl on the service's node."
	default:
		return nil
	}
	return &api.Error{Code: api.CodeUsage, Where: inst.Service, Hint: hint,
		Message: fmt.Sprintf("%s %s, so exec, run and cp have no program to enter", inst.Service, why)}
}

func isActive(r state.Instance) bool { return r.Phase == state.Active }

// isStartingProgram leaves the database types out, whose start may still replace their data.
func isStartingProgram(r state.Instance) bool {
	return r.Phase == state.Starting && types.Runs(r.Spec.Type) && !r.Job && !r.IsJob()
}

// instanceOrOneOffToEnter falls back on the container of a one-off command, as docker compose exec does.
func instanceOrOneOffToEnter(s *state.State, here string, req api.ExecRequest) (state.Instance, error) {
	inst, err := instanceToEnter(s, here, req)
	if err == nil || req.Index != nil {
		return inst, err
	}
	for r := range s.OpenOneOffs("") {
		if r.System == cluster.SystemOf(req.System) && r.Service == req.Service && (req.Node == "" || s.NodeName(r.Node) == req.Node) {
			return *r, nil
		}
	}
	return inst, err
}

// instanceToEnter finds an active instance that has not finished, or else one that is starting.
func instanceToEnter(s *state.State, here string, req api.ExecRequest) (state.Instance, error) {
	inst, err := findInstance(s, here, req, func(r state.Instance) bool { return isActive(r) && !r.HasFinished() })
	if api.CodeOf(err) != api.CodeConflict {
		return inst, err
	}
	inst, err = findInstance(s, here, req, isStartingProgram)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Hint == statusHint {
		if template, err := oneOffTemplateInstance(s, here, req); err == nil {
			e.Hint = notRunningHint(s, template)
		}
	}
	return inst, err
}

const statusHint = "See isonomia status."

// notRunningHint offers run, which needs no running program, if it works for the instance.
func notRunningHint(s *state.State, r state.Instance) string {
	if !plan.TakesOneOff(s, r) {
		return statusHint
	}
	return "To see why: isonomia status. To work on its data in a new container: isonomia run " + r.Service + " -- COMMAND"
}

// findInstance finds an instance of a service to run something in: on the node named, or here, or anywhere.
func findInstance(s *state.State, here string, req api.ExecRequest, fits func(state.Instance) bool) (state.Instance, error) {
	system := cluster.SystemOf(req.System)
	node, err := change.CheckDeployed(s, system, []string{req.Service}, req.Node)
	if err != nil {
		return state.Instance{}, err
	}
	var found, inactive []state.Instance
	for _, r := range s.ServiceInstances(system, req.Service) {
		meant := (node == "" || r.Node == node) && (req.Index == nil || r.Index == *req.Index)
		if meant && fits(r) {
			found = append(found, r)
		} else if meant {
			inactive = append(inactive, r)
		}
	}
	if len(found) == 0 {
		return state.Instance{}, notActive(req, inactive)
	}
	slices.SortStableFunc(found, func(a, b state.Instance) int { return cmp.Or(preference(a, here)-preference(b, here), a.Index-b.Index) })
	return found[0], nil
}

// notActive says why none of the instances takes a command.
func notActive(req api.ExecRequest, instances []state.Instance) error {
	why, hint := "is not running at the moment", statusHint
	for _, r := range instances {
		if r.Phase == state.Lost && !r.Obsolete {
			why = "is not running at the moment, because its node is down"
		}
		if r.Phase == state.Sleeping {
			hint = "The service is sleeping. It starts when a client connects to it."
		}
		if r.Phase == state.Starting && !r.Job && !r.IsJob() {
			why, hint = "is still starting", "Try again when the service is ready. To see why it is not ready: isonomia status, and isonomia logs "+r.Service
		}
	}
	return &api.Error{Code: api.CodeConflict, Where: req.Service, Message: api.InstanceLabel(req.Service, req.Index) + " " + why, Hint: hint}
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
