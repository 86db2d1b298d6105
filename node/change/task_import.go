package change

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
)

// A deployment that turns host paths into volumes is a task with four steps: stop the writers, copy the files, deploy, and start what is still stopped.

// acceptImport records a deployment whose plan was approved with the files still to come.
func (n *Deployer) acceptImport(ctx context.Context, s *state.State, system string, req Submission, record []state.Command) (api.DeployReply, error) {
	for o := range s.Commands(system) { // it could write what the copy misses
		return api.DeployReply{}, commandInTheWay(s, o)
	}
	var writers []string
	for _, from := range req.HostPaths {
		writers = append(writers, plan.WritersOfHostPath(s, system, from.Path)...)
	}
	imported := &state.Import{Packages: slices.Compact(slices.Sorted(maps.Values(req.Packages)))}
	if len(writers) > 0 {
		stop, err := planChange(s, api.PlanRequest{System: system, Kind: state.KindStop, Services: writers}, nil)
		if err != nil {
			return api.DeployReply{}, err
		}
		imported.Stops = diff.ServicesOf(stop.plan.Changes)
	}
	var err error
	if imported.Request, err = n.Vault.SealRequest(system, req); err != nil {
		return api.DeployReply{}, err
	}
	res, err := n.proposeAll(ctx, append(record, state.BeginTask{System: system, Task: state.Task{ID: req.Proposal, By: req.By, Import: imported}}))
	if err != nil {
		return api.DeployReply{}, err
	}
	return api.DeployReply{System: system, Index: res.Index}, res.Err()
}

// awaitDeploymentOfImport returns the answer to a request that was accepted as a task at a log index.
func (n *Deployer) awaitDeploymentOfImport(ctx context.Context, system, id string, index uint64) (api.DeployReply, error) {
	s, err := n.await(ctx, func(s *state.State) bool {
		return s.Index >= index && (s.Tasks.At(system).ID != id || !s.Tasks.At(system).IsCopying())
	})
	if p, isDeployed := s.Proposals.Get(id); err != nil || isDeployed {
		return api.DeployReply{System: system, Generation: p.Result.Generation, Intent: p.Result.Intent, Index: p.Index}, err
	}
	if k := s.Tasks.At(system); k.ID == id && k.Failure != nil {
		return api.DeployReply{}, errorOfTask(k)
	}
	return api.DeployReply{}, &api.Error{Code: api.CodeFailed, Message: "the import has ended without a deployment", Hint: "See isonomia events."}
}

func (n *Tasks) importHostPaths(ctx context.Context, system string, k state.Task) (failure error) {
	if k.Intent == 0 {
		if failure = n.copyAndDeploy(ctx, system, k); ctx.Err() != nil || api.CodeOf(failure) == api.CodeNoQuorum {
			return failure
		}
	}
	s, err := n.awaitOutcome(ctx, system)
	if err != nil {
		return err
	}
	in, _ := s.Intent(system, s.Tasks.At(system).Intent)
	stopped := slices.DeleteFunc(slices.Clone(k.Import.Stops), func(service string) bool {
		isReplaced := func(r state.Instance) bool { // up --no-start leaves it stopped
			g, _ := s.Generation(system, r.First)
			return in.Outcome == state.Settled && g.Intent == in.Number
		}
		return query.StoppedBy(s, system, service) == "" || slices.ContainsFunc(s.ServiceInstances(system, service), isReplaced)
	})
	if len(stopped) > 0 && in.Outcome != state.Superseded {
		err = n.adjustForImport(ctx, system, k, state.KindStart, stopped)
	}
	if failure != nil && (err == nil || api.CodeOf(err) != api.CodeNoQuorum) {
		return failure
	}
	return err
}

func (n *Tasks) copyAndDeploy(ctx context.Context, system string, k state.Task) error {
	var req Submission
	if err := n.Vault.OpenRequest(system, k.Import.Request, &req); err != nil {
		return err
	}
	copying, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		if s, err := n.await(copying, func(s *state.State) bool { return s.Tasks.At(system).AbortedBy != "" }); err == nil {
			stop(&api.Error{Code: api.CodeAborted, Message: "the import was aborted by " + s.Tasks.At(system).AbortedBy})
		}
	}()
	if err := n.copyWhileStopped(copying, system, k, &req); err != nil {
		return cmp.Or(context.Cause(copying), err)
	}
	req.HostPaths = nil
	return n.submitStep(ctx, req)
}

// copyWhileStopped gives the request the snapshots of its host paths.
func (n *Tasks) copyWhileStopped(ctx context.Context, system string, k state.Task, req *Submission) error {
	if len(k.Import.Stops) > 0 {
		if err := n.adjustForImport(ctx, system, k, state.KindStop, k.Import.Stops); err != nil {
			return err
		}
	}
	_, err := n.await(ctx, func(s *state.State) bool { // a failure of another service ends the wait for the outcome early
		isAlive := func(r state.Instance) bool { return r.Phase.Alive() && slices.Contains(k.Import.Stops, r.Service) }
		return !slices.ContainsFunc(s.SystemInstances(system), isAlive)
	})
	if err != nil {
		return err
	}
	defer n.copying.Delete(system)
	for _, from := range req.HostPaths {
		id, err := n.Copy(ctx, system, from, func(progress func() (done, total int64)) {
			n.copying.Store(system, func() api.Transfer {
				t := api.Transfer{Kind: api.TransferSnapshot, Of: system}
				t.Done, t.Total = progress()
				return t
			})
		})
		if err != nil {
			e := *cluster.AsError(err)
			if e.Message = fmt.Sprintf("import %s from %s: %s", from.Path, from.Node, e.Message); e.Code != api.CodeNoQuorum {
				e.Code = api.CodeFailed // a client would send the request again after some other errors
			}
			return &e
		}
		req.Imports[from.Volume] = id
	}
	return ctx.Err()
}

// adjustForImport stops or starts services, and waits for that.
func (n *Tasks) adjustForImport(ctx context.Context, system string, k state.Task, kind string, services []string) error {
	req := Submission{Origin: n.Cluster.Self}
	req.DeployRequest = api.DeployRequest{PlanRequest: api.PlanRequest{System: system, Kind: kind, Services: services, NoDeps: true},
		Proposal: rand.Text(), By: k.By, Why: kind + " " + strings.Join(services, ", ") + " for the import of host paths"}
	if err := n.submitStep(ctx, req); err != nil {
		return err
	}
	_, err := n.awaitOutcome(ctx, system)
	return err
}

// submitStep plans a change for the cluster as it is now, and commits it.
func (n *Tasks) submitStep(ctx context.Context, req Submission) (err error) {
	const attempts = 10 // the leader may commit an adaptation in between
	req.isOfTask = true
	for range attempts {
		if _, err = n.ComposeHere(ctx, req); !errors.As(err, new(*state.ResultError)) {
			break
		}
	}
	return err
}

// awaitOutcome waits until the newest generation of a system has come as far as it can.
func (n *Tasks) awaitOutcome(ctx context.Context, system string) (*state.State, error) {
	return n.await(ctx, func(s *state.State) bool {
		in, _ := s.Intent(system, s.Systems.At(system).Intent)
		return in.Outcome != state.Running || len(state.AwaitedNodes(s, system)) > 0
	})
}
