package server

import (
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A take-over of a server that replicates, or of a database in it, promotes a replica if it can.

// decideForCarrier turns the take-over of a carried database into that of its server.
func decideForCarrier(s *state.State, carrier string, holder state.Node, req api.RestoreRequest) (restoreDecision, error) {
	_, server, _ := state.SplitCustodyKey(carrier)
	if req.Generation != 0 || !req.TakeOver {
		return restoreDecision{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is in %s on %s, which is down", req.Service, server, holder.Name),
			Hint: fmt.Sprintf("The server must run first. See isonomia restore %s --take-over --dry-run --system %s.", server, req.System)}
	}
	req.Service = server
	r, err := stateInstance(s, req.System, server)
	if err != nil {
		return restoreDecision{}, err
	}
	return decideTakeOver(s, r, holder, req)
}

func decidePromotion(s *state.State, r state.Instance, holder state.Node, heir state.Replica, req api.RestoreRequest) (d restoreDecision, err error) {
	switch node := s.Nodes.At(heir.Node); {
	case node.Down: // a snapshot would give up commits that two machines may still have
		return d, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is down, and so is %s, which has the replica of %s", holder.Name, node.Name, r.Service),
			Hint: fmt.Sprintf("Start one of them. To go on without the newest commits, name a snapshot: isonomia restore %s@NUMBER --take-over --system %s.", r.Service, r.System)}
	case !req.TakeOver:
		return d, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the primary of %s is on %s, which is down", r.Service, holder.Name),
			Hint: fmt.Sprintf("To promote the replica on %s, add --take-over: %s.", node.Name, apiPromotion(s, heir).Loss())}
	case !holder.Fenced:
		return d, notFenced(r, holder)
	}
	return restoreDecision{method: restoreByPromotion, instance: r, holder: holder, heir: heir}, nil
}

func apiPromotion(s *state.State, heir state.Replica) *api.Promotion {
	return &api.Promotion{Node: s.NodeName(heir.Node), Unproven: heir.Unproven}
}

func promotionPlan(s *state.State, d restoreDecision, force bool) (api.ActionPlan, error) {
	r, promotion := d.instance, apiPromotion(s, d.heir)
	p := newActionPlan("Promote the replica of %s on %s", r.Service, promotion.Node)
	p.Promotion = promotion
	term, mayRun, err := leaseToOutwait(s, r, d.holder, force)
	if err != nil {
		return p.ActionPlan, err
	}
	if term > 0 {
		p.stepf("The lease of %s on %s is waited out, which takes at most %v.", r.Service, d.holder.Name, term)
	}
	p.stepf("The replica becomes the primary, with all databases: %s.", promotion.Loss())
	if mayRun {
		p.warnf("%s may still answer clients on %s: switch that machine off if you can", r.Service, d.holder.Name)
	}
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	moves, err := forecast(s.WithPrimary(r.CustodyKey(), d.heir.Node), in, false)
	p.Plans = append(p.Plans, moves)
	return p.ActionPlan, err
}

func (n *Server) promote(ctx context.Context, s *state.State, d restoreDecision, force bool) (out api.Restored, err error) {
	cmd := state.Promote{Component: d.instance.CustodyKey(), Node: d.heir.Node, Base: d.heir.Revision, Unproven: d.heir.Unproven}
	if cmd.Forced, err = n.outwaitLease(ctx, d.instance, d.holder, force); err != nil {
		return out, err
	}
	if err := n.Propose(ctx, cmd); err != nil { // the replicas wait for the same lease, and one may have been first
		now, unread := n.cfg.Replica.Read(ctx)
		if unread != nil {
			return out, err
		}
		if d.heir, _ = s.Replication.At(cmd.Component).Replica(now.Replication.At(cmd.Component).Primary); d.heir.Status != state.Sync {
			return out, err
		}
	}
	out = api.Restored{Service: d.instance.Service, Promotion: apiPromotion(s, d.heir)}
	if cmd.Forced {
		out.MayRunOn = d.holder.Name
	}
	return out, nil
}
