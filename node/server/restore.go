package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// reconcile.PlanRestore decides what a restore does. This file hands the plan to the code of its method.

// startPatience is how long a restore waits for a start to succeed or fail. A service with damaged data starts again and again.
const startPatience = 10 * time.Second

func (n *Server) postRestore(r *http.Request) (any, error) {
	req, err := decode[api.RestoreRequest](r)
	if err != nil {
		return nil, err
	}
	req.System, req.By = systemOf(req.System), access.Asker(r.Context(), req.By)
	n.awaitStart(r.Context(), req)
	if len(req.With.All()) > 0 {
		return n.restoreTogether(r, req)
	}
	if !req.At.IsZero() {
		snap, err := n.copySnapshot(r, api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation, At: req.At})
		if err != nil {
			return nil, err
		}
		req.At, req.Service, req.Generation = time.Time{}, snap.Service, snap.Generation
	}
	if req, err = n.copySnapshotFromFormerName(r, req); err != nil {
		return nil, err
	}
	return betweenCycles(r.Context(), n.fsm.State, req.System, req.Service, func() (any, error) { return n.restore(r.Context(), req) })
}

func (n *Server) awaitStart(ctx context.Context, req api.RestoreRequest) {
	wait.Retry(ctx, startPatience, 50*time.Millisecond, func() bool {
		inst, err := stateInstance(n.fsm.State(), req.System, req.Service)
		return err != nil || inst.Halted != "" || n.fsm.State().IsLost(inst.CustodyKey()) || n.fsm.State().Nodes.At(inst.Node).Down ||
			!slices.Contains([]state.Phase{state.Planned, state.Prepared, state.Starting}, inst.Phase)
	})
}

func (n *Server) restore(ctx context.Context, req api.RestoreRequest) (api.Restored, error) {
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return api.Restored{}, err
	}
	s = n.withNomineeOf(ctx, s, req)
	p, err := decideRestore(s, req)
	if err != nil {
		return api.Restored{}, err
	}
	source := api.RestoreSource{Generation: p.Source.Generation}
	if p.Method == reconcile.RestoreByPromotion {
		source.Promotion = toAPIPromotion(s, p.Instance.CustodyKey(), p.Heir)
	}
	if err := checkAsPlanned(req, source); err != nil {
		return api.Restored{}, err
	}
	return rpc.On(ctx, callRestore, n.nodes, cmp.Or(p.LedBy, n.id.ID), req, func(ctx context.Context, req api.RestoreRequest) (api.Restored, error) {
		switch p.Method {
		case reconcile.RestoreByPromotion:
			return n.promoteReplica(ctx, s, p, req.Force)
		case reconcile.RestoreByTakeOver:
			return n.failOverFromSnapshot(ctx, s, p, req)
		case reconcile.RestoreByDeployment:
			return n.restoreAsDeployment(ctx, s, []reconcile.RestorePlan{p}, req.By)
		default:
			out, err := n.cfg.Agent.Restore(ctx, p.Instance, p.Source)
			out.Warning = reconcile.Disagreement(s, []state.Snapshot{p.Source})
			return out, err
		}
	})
}

// withNomineeOf offers a take-over the best copy of a server whose node is down, before any snapshot.
func (n *Server) withNomineeOf(ctx context.Context, s *state.State, req api.RestoreRequest) *state.State {
	r, _ := reconcile.StateInstance(s, req.System, reconcile.PresentService(s, req.System, req.Service)) // decideRestore refuses what is not there
	return n.withPromotionCandidates(ctx, s, func(component, node string) bool { return component == r.DataKey() && s.Nodes.At(node).Down })
}

// decideRestore returns the plan of a request, for the restore and for its dry run.
func decideRestore(s *state.State, req api.RestoreRequest) (reconcile.RestorePlan, error) {
	if !req.At.IsZero() {
		return reconcile.RestorePlan{}, &api.Error{Code: api.CodeUsage, Message: "a point-in-time restore takes two requests: the first creates a snapshot of the data as it was at that time, and only the restore of that snapshot can be planned", Hint: "Copy the snapshot first."}
	}
	p, err := refusalAsAPI(reconcile.PlanRestore(s, reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation, TakeOver: req.TakeOver}))
	if err != nil || p.Method != reconcile.RestoreByTakeOver {
		return p, err
	}
	return p, checkAdaptation(p.After(s), req.System, func(component string) bool { return component == p.Instance.CustodyKey() })
}

// checkLoads refuses instances whose servers cannot load the data that they would get.
func checkLoads(s *state.State, instances []state.InstanceSpec, returns []state.Return) error {
	if e := plan.CheckLoads(s, instances, returns); e != nil {
		return &api.Error{Code: api.CodeConflict, Message: e.Error(), Hint: e.Hint()}
	}
	return nil
}

// checkAdaptation is checkLoads for the places that the leader would give some components in the State then.
func checkAdaptation(then *state.State, system string, concerns func(component string) bool) error {
	in, _ := then.Intent(system, then.Systems.At(system).Intent)
	m, _ := plan.ComposeIntent(ParseModel, then, in) // the leader reports a model that cannot be composed
	return checkLoads(then, slices.DeleteFunc(m.Instances, func(r state.InstanceSpec) bool { return !concerns(r.CustodyKey()) }), nil)
}

// checkAsPlanned refuses a source that is worse than the one that the user agreed to.
func checkAsPlanned(req api.RestoreRequest, source api.RestoreSource) error {
	if source.IsNoWorseThan(req.Planned) {
		return nil
	}
	return outdatedPlan("the copy of " + req.Service + " that the plan would use is no longer reachable")
}
