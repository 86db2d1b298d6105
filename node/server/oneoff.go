package server

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/session"
)

func (n *sessions) planOneOff(_ context.Context, req api.OneOffRequest) (api.OneOffPlan, error) {
	s := n.cluster.State()
	appends := func(r state.Instance) bool { return !r.Obsolete && plan.AppendsWords(s, r) }
	if slices.ContainsFunc(s.ServiceInstances(cluster.SystemOf(req.System), req.Service), appends) {
		return api.OneOffPlan{Job: true}, nil
	}
	if len(req.Command) == 0 && slices.ContainsFunc(s.ServiceInstances(cluster.SystemOf(req.System), req.Service), state.Instance.IsJob) {
		return api.OneOffPlan{Scheduled: true}, nil
	}
	inst, _, err := oneOffTemplateAndEntrypoint(s, n.cluster.Self, req)
	return api.OneOffPlan{Node: s.NodeName(inst.Node)}, err
}

// oneOffTemplateAndEntrypoint returns the instance to copy for a one-off command, and how many words of its command are the entry point.
func oneOffTemplateAndEntrypoint(s *state.State, here string, req api.OneOffRequest) (inst state.Instance, words int, err error) {
	inst, err = oneOffTemplateInstance(s, here, req.ExecRequest)
	if err != nil || req.NoEntrypoint {
		return inst, 0, err
	}
	words, known := plan.OwnEntrypointWords(parsed.Model, s, inst)
	if !known {
		return inst, 0, &api.Error{Code: api.CodeConflict, Where: inst.Service,
			Message: "an earlier release deployed " + inst.Service + ", and did not record where its entrypoint ends and its command begins",
			Hint:    "Deploy the unchanged project once with isonomia up, or name the entry point with --entrypoint."}
	}
	return inst, words, nil
}

func (n *Server) beginOneOff(ctx context.Context, req api.BeginOneOffRequest) (api.OneOff, error) {
	n.sessions.awaitFailover(ctx, api.ExecRequest{System: req.System, Service: req.Service, Node: req.Node, Index: req.Index})
	return n.cfg.Deployer.BeginOneOff(ctx, req, n.authorizeUses)
}

func (n *Server) endOneOffs(ctx context.Context, req api.EndOneOffsRequest) ([]string, error) {
	return n.cfg.Deployer.EndOneOffs(ctx, req)
}

// recordedOneOffTimeout is how long a node waits until its State has the container that the leader has just recorded.
const recordedOneOffTimeout = 10 * time.Second

// findOneOff returns the instance for a one-off command, and how many words of its command are the entry point.
func (n *sessions) findOneOff(ctx context.Context, req api.OneOffRequest) (inst state.Instance, words int, err error) {
	if req.ID == "" {
		n.awaitFailover(ctx, req.ExecRequest)
		return oneOffTemplateAndEntrypoint(n.cluster.State(), n.cluster.Self, req)
	}
	ctx, cancel := context.WithTimeout(ctx, recordedOneOffTimeout)
	defer cancel()
	wait.While(ctx, n.cluster.Raft.Watch, func() bool { return !n.cluster.State().OneOffs.Has(req.ID) })
	s := n.cluster.State()
	o := s.OneOffs.At(req.ID)
	if !s.MayCommandGoOn(req.ID) || o.System != cluster.SystemOf(req.System) || o.Service != req.Service {
		return inst, 0, &api.Error{Code: api.CodeNotFound, Where: req.Service, Message: "the container that was prepared for this command is gone", Hint: "Run the command again."}
	}
	if o.Template != "" {
		return s.Instances.At(o.Template), o.EntrypointWords, nil
	}
	return state.Instance{InstanceSpec: o.InstanceSpec}, o.EntrypointWords, nil
}

// launchTimeout is how long run --detach waits to see its command.
const launchTimeout = 5 * time.Second

// recordCommandTimeout is short, because a command may be what mends a cluster without a quorum.
const recordCommandTimeout = 2 * time.Second

// recordCommandIn records a command that runs in a copy of a deployed instance, and returns its key in State.OneOffs, or "" if that is impossible now.
func (n *sessions) recordCommandIn(ctx context.Context, template state.Instance, entrypointWords int) (string, error) {
	if !n.cluster.State().IsUpgraded() || !types.Runs(template.Spec.Type) {
		return "", nil
	}
	o := state.OneOff{Template: template.Key, EntrypointWords: entrypointWords, By: access.Asker(ctx, ""), Since: time.Now().UTC()}
	o.InstanceSpec = state.InstanceSpec{Key: change.OneOffKey(template.Key), System: template.System, Service: template.Service, Node: template.Node, DependsOn: template.DependsOn}
	ctx, cancel := context.WithTimeout(ctx, n.cluster.Raft.CommitTimeout(recordCommandTimeout))
	defer cancel()
	res, err := n.cluster.Raft.Propose(ctx, state.BeginOneOff{OneOff: o})
	switch {
	case err != nil:
		return "", nil
	case res[0].Err() != nil:
		return "", cluster.AsError(res[0].Err())
	}
	n.cluster.AwaitIndex(ctx, res[0].Index)
	return o.Key, nil
}

// postOneOffCommand serves "isonomia run" in a fresh instance of a service.
func (n *sessions) postOneOffCommand(w http.ResponseWriter, r *http.Request, req api.OneOffRequest, body []byte) error {
	inst, entrypointWords, err := n.findOneOff(r.Context(), req)
	switch {
	case err != nil:
		return err
	case len(req.Command) == 0 && req.NoEntrypoint:
		return &api.Error{Code: api.CodeUsage, Message: "the command is missing"}
	case req.ID == "" && access.Node(r.Context()) == "":
		if req.ID, err = n.recordCommandIn(r.Context(), inst, entrypointWords); err != nil {
			return err
		}
		body = mustJSON(req)
	}
	if inst.Node != n.cluster.Self {
		return n.forwardSession(w, r, callOneOff, inst, body)
	}
	if server, runs := n.databaseServerOf(inst); runs {
		n.agent.ForgetOneOff(req.ID)
		return n.runInDatabaseServer(w, r, inst, server, req.ExecRequest)
	}
	n.emitSessionEvent(r, inst, req.User, filepath.Base(append(req.Command, "the service's command")[0])+" was run in a fresh instance")
	target := session.Target{User: req.User, MayBeRoot: n.maySessionRunAsRoot(r, inst), Env: req.Env, Workdir: req.Workdir}
	holds := func(s *state.State) bool {
		return s.MayCommandGoOn(req.ID) || req.ID == "" && s.IsStillOnNode(inst.Key)
	}
	var copies session.Copies
	if !req.Detach { // the output of a detached command goes to the service's log
		var done func()
		if copies, done, err = n.agent.PipeToLogDriver(inst.InstanceSpec); err != nil {
			return err
		}
		defer done()
	}
	return n.serveCommand(r.Context(), w, r, inst, req.ExecRequest, copies, holds, func(ctx context.Context, b process.Beside, ready func()) (int, error) {
		return n.agent.RunOneOff(ctx, inst, agent.OneOffCommand{Record: req.ID, IsDetached: req.Detach, Run: func(ctx context.Context, fresh process.OneOff) (int, error) {
			switch {
			case len(req.Command) == 0:
				req.Command = fresh.Default
			case !req.NoEntrypoint:
				req.Command = slices.Concat(fresh.Entrypoint, fresh.Command[:entrypointWords], req.Command)
			}
			if req.Detach {
				var done func()
				b, done = session.WithOutputOf(b, fresh.PID)
				defer done()
			}
			target.PID, target.Given, b.Outcome = fresh.PID, fresh.Given, fresh.Outcome
			go fresh.EndWithCommand(ctx) // RunOneOff ends ctx
			if req.Detach {
				go func() { // so that the caller learns of a program that does not exist
					if wait.Retry(ctx, launchTimeout, 10*time.Millisecond, fresh.HasCommand); ctx.Err() == nil {
						ready()
					}
				}()
			}
			return target.Exec(ctx, b, req.Command)
		}})
	})
}

// databaseServerOf returns the database server that runs on the data of a one-off instance, if there is one.
func (n *sessions) databaseServerOf(inst state.Instance) (_ state.Instance, runs bool) {
	if !types.Runs(inst.Spec.Type) {
		return inst, true
	}
	for _, deployed := range n.cluster.State().ServiceInstances(inst.System, inst.Service) {
		if deployed.Node == inst.Node && n.agent.ServesDatabase(deployed) {
			return deployed, true
		}
	}
	return inst, false
}

// runInDatabaseServer acts like exec, because a second server would not notice the first, and would damage the data.
func (n *sessions) runInDatabaseServer(w http.ResponseWriter, r *http.Request, inst, server state.Instance, req api.ExecRequest) error {
	if types.Runs(server.Spec.Type) && !n.agent.Observed()[server.Key].Running {
		return &api.Error{Code: api.CodeConflict, Where: inst.Service, Message: inst.Service + " is a database that may restart at any moment, so no second container may use its data",
			Hint: fmt.Sprintf("Stop it first, with isonomia stop %s.", inst.Service)}
	}
	was, now := server.Spec, inst.Spec
	if len(req.Command) > 0 && slices.Equal(was.Packages(), now.Packages()) && was.Launch.Binds == now.Launch.Binds && was.Launch.Mounts == now.Launch.Mounts {
		return n.execHere(w, r, server, req)
	}
	return &api.Error{Code: api.CodeConflict, Where: inst.Service, Message: inst.Service + " is a running database, so no second container may use its data",
		Hint: fmt.Sprintf("Stop it first, with isonomia stop %[1]s. Or use the running container, with isonomia exec %[1]s COMMAND.", inst.Service)}
}

// copyViaTemporaryInstance copies files to or from a local service that has no running process.
func (n *sessions) copyViaTemporaryInstance(w http.ResponseWriter, r *http.Request, inst state.Instance, req api.CopyRequest) error {
	n.emitSessionEvent(r, inst, req.User, "cp was run in a fresh instance")
	ctx, done := n.contextWhileStateHolds(r.Context(), inst, func(s *state.State) bool { return s.IsStillOnNode(inst.Key) })
	defer done()
	return serveSession(ctx, w, r, nil, session.Copies{}, func(ctx context.Context, b process.Beside) (code int, err error) {
		return n.agent.RunInStoppedContainer(ctx, inst, func(ctx context.Context, fresh process.OneOff) (int, error) {
			target := session.Target{PID: fresh.PID, Given: fresh.Given, User: req.User, MayBeRoot: n.maySessionRunAsRoot(r, inst)}
			return target.Copy(ctx, b, copyOf(req))
		})
	})
}

// oneOffTemplateInstance finds the instance to copy for a one-off command: a running one, or else a stopped, sleeping or failing one.
func oneOffTemplateInstance(s *state.State, here string, req api.ExecRequest) (state.Instance, error) {
	inst, err := findInstance(s, here, req, isActive)
	if api.CodeOf(err) != api.CodeConflict {
		return inst, err
	}
	all := slices.Clone(s.ServiceInstances(cluster.SystemOf(req.System), req.Service))
	if slices.ContainsFunc(all, func(r state.Instance) bool { return r.Obsolete && r.Phase.Alive() }) { // an obsolete instance that still runs is using the files
		return inst, err
	}
	slices.SortStableFunc(all, func(a, b state.Instance) int { return preference(a, here) - preference(b, here) })
	for _, r := range all {
		meant := (req.Node == "" || s.NodeName(r.Node) == req.Node) && (req.Index == nil || r.Index == *req.Index)
		if meant && types.Runs(r.Spec.Type) && s.IsStillOnNode(r.Key) {
			return r, nil
		}
	}
	return inst, err
}
