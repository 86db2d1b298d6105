package server

import (
	"cmp"
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file shows and carries out the plan of "isonomia promote". reconcile.PlanPromotion chooses the new primary and the method.

// requestKindSwitchover is the request kind of a planned change of the primary. State records it as an ordinary deploy.
const requestKindSwitchover = "switchover"

func (n *Server) decidePromotion(ctx context.Context, req api.PromoteRequest) (*state.State, reconcile.PromotePlan, error) {
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return s, reconcile.PromotePlan{}, err
	}
	var to state.Node
	if req.To != "" {
		if to, err = memberNamed(s, req.To); err != nil {
			return s, reconcile.PromotePlan{}, err
		}
	}
	r, err := refusalAsAPI(reconcile.ServerOf(s, systemOf(req.System), req.Service))
	if err != nil {
		return s, reconcile.PromotePlan{}, err
	}
	p, err := refusalAsAPI(reconcile.PlanPromotion(s, reconcile.PromoteRequest{System: r.System, Service: r.Service, To: to.ID}, n.surveyReplicaPositions(ctx, s, r.CustodyKey())))
	return s, p, err
}

func (n *Server) previewPromotion(ctx context.Context, req api.PromoteRequest) (api.ActionPlan, error) {
	s, d, err := n.decidePromotion(ctx, req)
	if err != nil {
		return api.ActionPlan{}, err
	}
	p, err := describePromoteCommand(s, d, req.Force)
	n.warnAboutPromotionCandidate(ctx, s, d.Instance.CustodyKey(), &p)
	return p, err
}

func describePromoteCommand(s *state.State, d reconcile.PromotePlan, force bool) (api.ActionPlan, error) {
	r, to := d.Instance, s.NodeName(d.Node)
	if d.By == reconcile.PromoteByFailover {
		return describeFailoverPromotion(s, d.RestorePlan, force)
	}
	p := newActionPlan("Make %s the primary of %s", to, r.Service)
	switch p.Promotion = toAPIPromotion(s, r.CustodyKey(), d.Heir); d.By {
	case reconcile.PromoteBySwitchover:
		c, err := planChange(s, switchoverRequest(s, d), nil)
		p.stepf("%s replicates from %s until it is in sync.", to, d.Holder.Name)
		if r.IsMirror() {
			p.stepf("The services that use the mirrored disk stop, and start on %s with all their data.", to)
		} else {
			p.stepf("The primary shuts down, and %s is promoted. Open connections are closed, and new connections wait.", to)
		}
		p.Plans = append(p.Plans, apiPlan(s, c))
		return p.ActionPlan, err
	case reconcile.PromoteInPlace:
		p.stepf("The primary starts with its current data, without waiting for any replica.")
		p.stepf("Each replica is saved as a stray snapshot when its node is up, and is then cloned again from the primary.")
	default:
		p.stepf("The primary on %s is demoted: it acknowledges no further %s, and its connections are reset.", d.Holder.Name, plan.WriteNoun(r.CustodyKey()))
		p.stepf("The replica on %s becomes the primary, with %s: %s.", to, describePromotedData(r), p.Promotion.Loss())
	}
	p.warnOfLostWrites(d.RestorePlan)
	return p.ActionPlan, nil
}

func switchoverRequest(s *state.State, d reconcile.PromotePlan) api.PlanRequest {
	return api.PlanRequest{System: d.Instance.System, Kind: requestKindSwitchover, Services: []string{d.Instance.Service}, Node: s.NodeName(d.Node)}
}

// planSwitchover plans the current deployment again, with a server's primary moved to the requested node.
func planSwitchover(s *state.State, system string, req api.PlanRequest) (change, error) {
	r, err := refusalAsAPI(reconcile.ServerOf(s, system, cmp.Or(req.Services...)))
	if err != nil {
		return change{}, err
	}
	to, err := memberNamed(s, req.Node)
	if err != nil {
		return change{}, err
	}
	for _, o := range plan.ReplicaObstacles(ParseModel, s, r.CustodyKey()) {
		if o.Node == to.ID {
			return change{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s cannot run on %s: %s", r.Service, to.Name, o.Why), Hint: "Choose another node, or see isonomia members."}
		}
	}
	return planRestoreOnNamedNode(s, reconcile.RestorePlan{Instance: r, Node: to.ID}, state.WhySwitchover+r.Service+" on "+to.Name)
}

func (n *Server) postPromote(ctx context.Context, req api.PromoteRequest) (out api.Promoted, err error) {
	s, d, err := n.decidePromotion(ctx, req)
	if err != nil {
		return out, err
	}
	r := d.Instance
	out = api.Promoted{Service: r.Service, From: d.Holder.Name, Promotion: *toAPIPromotion(s, r.CustodyKey(), d.Heir)}
	if d.Heir.Unproven && !req.AcceptLoss {
		return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the copy of %s on %s was not promoted: %s", r.Service, out.Promotion.Node, out.Promotion.Loss()),
			Hint: "Review the plan again."}
	}
	switch d.By {
	case reconcile.PromoteBySwitchover:
		err = n.switchOver(ctx, s, d, access.Asker(ctx, req.By))
	case reconcile.PromoteInPlace:
		err = n.Propose(ctx, d.Promote(reconcile.LeaseWait{}))
	default:
		var done api.Restored
		if done, err = n.promoteReplica(ctx, s, d.RestorePlan, req.Force); err == nil {
			out.Promotion, out.MayRunOn = *done.Promotion, done.MayRunOn
		}
	}
	if err != nil {
		return out, err
	}
	return out, n.awaitPrimaryOnNode(ctx, r, out.Promotion.Node)
}

func (n *Server) switchOver(ctx context.Context, s *state.State, d reconcile.PromotePlan, by string) error {
	rep, err := n.planAndDeploy(ctx, switchoverRequest(s, d), by)
	if err != nil {
		return err
	}
	in, _, err := n.awaitDeploymentOutcome(ctx, []string{d.Instance.Service}, rep)
	if err == nil && in.Outcome != state.Settled {
		err = &api.Error{Code: api.CodeRolledBack, Message: fmt.Sprintf("the switchover of %s failed: %s", d.Instance.Service, cmp.Or(in.Reason, string(in.Outcome))),
			Hint: fmt.Sprintf("See isonomia status --system %s.", d.Instance.System)}
	}
	return err
}

// awaitPrimaryOnNode waits until a database server is active on the named node.
func (n *Server) awaitPrimaryOnNode(ctx context.Context, server state.Instance, name string) error {
	s, err := n.cfg.Replica.Read(ctx)
	for ; err == nil; s, err = n.fsm.Wait(ctx, s.Index+1) {
		all := s.Replication.At(server.CustodyKey())
		r, _ := reconcile.ReplicatedServer(s, server.CustodyKey())
		why := all.Failure
		switch here := r.Node == all.Primary; {
		case s.NodeName(all.Primary) != name:
			why = "the primary is on " + s.NodeName(all.Primary) + " now"
		case s.Nodes.At(all.Primary).Down:
			why = name + " is down"
		case here && r.Phase == state.Active && !all.Promoting:
			return nil
		case here && r.Phase == state.Failed:
			why = r.Reason
		}
		if why != "" {
			return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s is not serving clients on %s: %s", server.Service, name, why), Hint: fmt.Sprintf("See isonomia status --system %s.", server.System)}
		}
	}
	return err
}
