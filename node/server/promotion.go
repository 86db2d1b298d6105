package server

import (
	"context"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A take-over of a server that replicates, or of a database in it, promotes a replica if it can.

func apiPromotion(s *state.State, heir state.Replica) *api.Promotion {
	return &api.Promotion{Node: s.NodeName(heir.Node), Unproven: heir.Unproven}
}

func promotionPlan(s *state.State, d reconcile.RestorePlan, force bool) (api.ActionPlan, error) {
	r, promotion := d.Instance, apiPromotion(s, d.Heir)
	p := newActionPlan("Promote the replica of %s on %s", r.Service, promotion.Node)
	p.Promotion = promotion
	lease, err := refusalAsAPI(d.Lease(s, force))
	if err != nil {
		return p.ActionPlan, err
	}
	if lease.Term > 0 {
		p.stepf("The lease of %s on %s is waited out, which takes at most %v.", r.Service, d.Holder.Name, lease.Term)
	}
	p.stepf("The replica becomes the primary, with all databases: %s.", promotion.Loss())
	if lease.MayRun {
		p.warnf("%s may still answer clients on %s: switch that machine off if you can", r.Service, d.Holder.Name)
	}
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	moves, err := forecast(d.After(s), in, false)
	p.Plans = append(p.Plans, moves)
	return p.ActionPlan, err
}

func (n *Server) promote(ctx context.Context, s *state.State, d reconcile.RestorePlan, force bool) (out api.Restored, err error) {
	lease, err := n.outwaitLease(ctx, d, force)
	if err != nil {
		return out, err
	}
	cmd := d.Promote(lease)
	if err := n.Propose(ctx, cmd); err != nil { // the replicas wait for the same lease, and one may have been first
		now, unread := n.cfg.Replica.Read(ctx)
		if unread != nil {
			return out, err
		}
		if d.Heir, _ = s.Replication.At(cmd.Component).Replica(now.Replication.At(cmd.Component).Primary); d.Heir.Status != state.Sync {
			return out, err
		}
	}
	out = api.Restored{Service: d.Instance.Service, Promotion: apiPromotion(s, d.Heir)}
	if cmd.Forced {
		out.MayRunOn = d.Holder.Name
	}
	return out, nil
}
