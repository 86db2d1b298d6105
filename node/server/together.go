package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// This file snapshots and restores several volumes and databases of an application together. A plan says which can go together, and the request names
// them.

func (n *Server) handleSnapshotGroupRequest(ctx context.Context, q rpc.CutRequest) (map[string]rpc.CutAnswer, error) {
	q.Lead = access.Node(ctx)
	return n.cfg.Agent.Groups.HandleCut(ctx, q)
}

// snapshotGroupMembers returns those of the requested volumes and databases that this node can snapshot in one group with r.
func (n *Server) snapshotGroupMembers(s *state.State, r state.Instance, asked *api.Stores) (mates api.Stores) {
	if !s.Nodes.At(n.id.ID).Server {
		return nil
	}
	for _, mate := range plan.CutMates(s, r) {
		if slices.Contains(asked.Services(), mate.Service) {
			mates = append(mates, api.Store{Service: mate.Service})
		}
	}
	return mates
}

// checkCanSnapshotTogether refuses a request that names volumes or databases that cannot be in one snapshot group with its service.
func checkCanSnapshotTogether(service string, asked, can *api.Stores) error {
	apart := slices.DeleteFunc(asked.Services(), func(name string) bool { return name == service || slices.Contains(can.Services(), name) })
	if len(apart) == 0 {
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%.200q cannot be snapshotted or restored together with %s now", strings.Join(apart, ", "), service),
		Hint: "Send a separate request for each service; see isonomia status."}
}

func (n *Server) snapshotTogether(ctx context.Context, s *state.State, r state.Instance, req api.SnapshotRequest) (api.SnapshotTaken, error) {
	if err := checkCanSnapshotTogether(r.Service, req.With, new(n.snapshotGroupMembers(s, r, req.With))); err != nil {
		return api.SnapshotTaken{}, err
	}
	all, err := n.cfg.Agent.TakeTogether(ctx, s, plan.AskedCut(s, r, req.With.Services(), time.Now()), req.Why)
	if err != nil {
		failure := *asError(err)
		failure.Message = strings.ReplaceAll(err.Error(), "\n", "; ")
		for _, t := range all {
			failure.Message += fmt.Sprintf("; %s has got snapshot %d", t.Snapshot.Service, t.Snapshot.Generation)
		}
		return api.SnapshotTaken{}, &failure
	}
	out := n.describeTaken(all[0])
	for _, t := range all[1:] {
		out.With = append(out.With, n.describeTaken(t))
	}
	return out, nil
}

// resolveSnapshotGroup reduces a restore to the services that can be restored together, and selects their snapshots from one snapshot group.
func resolveSnapshotGroup(s *state.State, req api.RestoreRequest) (api.RestoreRequest, error) {
	if req.With == nil {
		return req, nil
	}
	var with []reconcile.RestoreRequest
	for _, store := range *req.With {
		with = append(with, reconcile.RestoreRequest{System: req.System, Service: store.Service, Generation: store.Generation})
	}
	first := reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation, TakeOver: req.TakeOver}
	all, err := refusalAsAPI(reconcile.AtOneMoment(s, reconcile.RestoreMates(s, first, with)))
	if err != nil {
		return req, err
	}
	req.Generation = all[0].Generation
	req.With = &api.Stores{}
	for _, mate := range all[1:] {
		*req.With = append(*req.With, api.Store{Service: mate.Service, Generation: mate.Generation})
	}
	return req, nil
}

// restoreTogether restores several volumes and databases at once. If one of them cannot be restored, it refuses before any service stops.
func (n *Server) restoreTogether(r *http.Request, asked api.RestoreRequest) (out api.Restored, _ error) {
	if !asked.At.IsZero() || asked.TakeOver {
		return out, &api.Error{Code: api.CodeUsage, Message: "a take-over or a point-in-time restore works for only one service at a time", Hint: "Leave out \"with\"."}
	}
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return out, err
	}
	req, err := resolveSnapshotGroup(s, asked)
	if err != nil {
		return out, err
	}
	if err := checkCanSnapshotTogether(req.Service, asked.With, req.With); err != nil {
		return out, err
	}
	var plans []reconcile.RestorePlan
	for _, store := range append(api.Stores{{Service: req.Service, Generation: req.Generation}}, *req.With...) {
		one := api.RestoreRequest{System: req.System, Service: store.Service, Generation: store.Generation}
		n.awaitStart(r.Context(), one)
		if one, err = n.copySnapshotFromFormerName(r, one); err != nil {
			return out, err
		}
		if s, err = n.cfg.Replica.Read(r.Context()); err != nil {
			return out, err
		}
		p, err := decideRestore(s, one)
		if err != nil {
			return out, err
		}
		plans = append(plans, p)
	}
	return n.restoreAsDeployment(r.Context(), s, plans, req.By)
}

// addSnapshotGroupMembers adds the services that are restored together with source, and warns if the snapshots are from different times.
func (p *actionPlan) addSnapshotGroupMembers(s *state.State, source state.Snapshot, mates *api.Stores) error {
	sources := []state.Snapshot{source}
	for _, store := range mates.All() {
		then, one, _ := resolveFormerName(s, api.RestoreRequest{System: source.System, Service: store.Service, Generation: store.Generation})
		mate, err := decideRestore(then, one)
		if err != nil {
			return err
		}
		sources = append(sources, mate.Source)
		p.With = append(p.With, api.Store{Service: store.Service, Generation: mate.Source.Generation})
	}
	if len(p.With) > 0 {
		p.stepf("This restore runs in one deployment with the restore of %s: either all are restored, or none is.", strings.Join(p.With.Services(), ", "))
	}
	if warning := reconcile.Disagreement(s, sources); warning != "" {
		p.warnf("%s", warning)
	}
	return nil
}
