package change

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// This file shows and carries out the plan of "isonomia promote". reconcile.PlanPromotion chooses the new primary and the method.

// requestKindSwitchover is the request kind of a planned change of the primary. State records it as an ordinary deploy.
const requestKindSwitchover = "switchover"

func (n *Restorer) decidePromotion(ctx context.Context, req api.PromoteRequest) (*state.State, reconcile.PromotePlan, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return s, reconcile.PromotePlan{}, err
	}
	var to state.Node
	if req.To != "" {
		if to, err = cluster.MemberNamed(s, req.To); err != nil {
			return s, reconcile.PromotePlan{}, err
		}
	}
	r, err := view.RefusalAsAPI(reconcile.ServerOf(s, cluster.SystemOf(req.System), req.Service))
	if err != nil {
		return s, reconcile.PromotePlan{}, err
	}
	p, err := view.RefusalAsAPI(reconcile.PlanPromotion(s, reconcile.PromoteRequest{System: r.System, Service: r.Service, To: to.ID}, n.surveyReplicaPositions(ctx, s, r.CustodyKey())))
	return s, p, err
}

func (n *Restorer) PreviewPromotion(ctx context.Context, req api.PromoteRequest) (api.ActionPlan, error) {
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
		p.stepf("The primary on %s is demoted: it acknowledges no further %s, and its connections are reset.", d.Holder.Name, diff.WriteNoun(r.CustodyKey()))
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
	r, err := view.RefusalAsAPI(reconcile.ServerOf(s, system, cmp.Or(req.Services...)))
	if err != nil {
		return change{}, err
	}
	to, err := cluster.MemberNamed(s, req.Node)
	if err != nil {
		return change{}, err
	}
	for _, o := range plan.ReplicaObstacles(parsed.Model, s, r.CustodyKey()) {
		if o.Node == to.ID {
			return change{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s cannot run on %s: %s", r.Service, to.Name, o.Why), Hint: "Choose another node, or see isonomia members."}
		}
	}
	c, err := planRestoreOnNamedNode(s, reconcile.RestorePlan{Instance: r, Node: to.ID}, "promote "+r.Service+" on "+to.Name)
	c.draft.Switchover = true
	return c, err
}

func (n *Restorer) Promote(ctx context.Context, req api.PromoteRequest) (out api.Promoted, err error) {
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
		err = n.Cluster.Propose(ctx, d.Promote(reconcile.LeaseWait{}))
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

func (n *Restorer) switchOver(ctx context.Context, s *state.State, d reconcile.PromotePlan, by string) error {
	rep, err := n.planAndDeploy(ctx, Submission{PlanRequest: switchoverRequest(s, d), By: by}, nil)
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
func (n *Restorer) awaitPrimaryOnNode(ctx context.Context, server state.Instance, name string) error {
	s, err := n.Cluster.Read(ctx)
	for ; err == nil; s, err = n.Cluster.Raft.Wait(ctx, s.Index+1) {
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

// A failover of a replicated database server, or of a database in it, promotes a replica if it can.

func toAPIPromotion(s *state.State, component string, heir state.Replica) *api.Promotion {
	return &api.Promotion{Node: s.NodeName(heir.Node), Unproven: heir.Unproven, Lagging: heir.Unproven && heir.Status == state.Async,
		Mirror: state.IsMirror(component), Unconfirmed: heir.Problem == reconcile.Unconfirmed}
}

func describePromotedData(r state.Instance) string {
	if r.IsMirror() {
		return "all mirrored data and the services that use it"
	}
	return "all databases"
}

func describeFailoverPromotion(s *state.State, d reconcile.RestorePlan, force bool) (api.ActionPlan, error) {
	r, promotion := d.Instance, toAPIPromotion(s, d.Instance.CustodyKey(), d.Heir)
	p := newActionPlan("Promote the replica of %s on %s", r.Service, promotion.Node)
	p.Promotion = promotion
	lease, err := view.RefusalAsAPI(d.Lease(s, force))
	if err != nil {
		return p.ActionPlan, err
	}
	if lease.Term > 0 {
		p.stepf("The cluster waits until %s can no longer be running on %s: its lease expires within %v.", r.Service, d.Holder.Name, lease.Term)
	}
	p.stepf("The replica becomes the primary, with %s: %s.", describePromotedData(r), promotion.Loss())
	p.warnOfLostWrites(d)
	if lease.MayRun {
		p.warnf("%s may still answer clients on %s: switch that machine off if you can", r.Service, d.Holder.Name)
	}
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	moves, err := predictAPIWhatIfPlan(d.After(s), in)
	p.Plans = append(p.Plans, moves)
	return p.ActionPlan, err
}

func (p *actionPlan) warnOfLostWrites(d reconcile.RestorePlan) {
	if d.Heir.Unproven {
		p.warnf("the services that use %s restart; data that only other nodes have stays on those nodes, or is saved as a stray snapshot when they are online again", d.Instance.Service)
	}
	if d.Heir.Unproven && d.Instance.IsMirror() {
		p.warnf("a snapshot may be newer than this replica: compare the times in isonomia snapshots with the time at which the replica fell behind, which isonomia events shows")
	}
}

// warnAboutPromotionCandidate adds to a promotion's plan how recent the candidate replica's data is, and any problem of its node.
func (n *Restorer) warnAboutPromotionCandidate(ctx context.Context, s *state.State, component string, p *api.ActionPlan) {
	if p.Promotion == nil {
		return
	}
	node, _ := cluster.MemberNamed(s, p.Promotion.Node) // cannot fail, because the plan was made from this State
	replica, _ := s.Replication.At(component).Replica(node.ID)
	switch trouble := cmp.Or(replica.Problem, node.Sick); {
	case trouble == "":
	case trouble == reconcile.Unconfirmed:
		p.Warnings = append(p.Warnings, fmt.Sprintf("the copy on %s has been down since it was last known to be in sync: bring the primary back online if you can", node.Name))
	case state.IsMirror(component):
		p.Warnings = append(p.Warnings, fmt.Sprintf("the mirror may fail on %s: %s", node.Name, trouble))
	default:
		p.Warnings = append(p.Warnings, fmt.Sprintf("the database server may fail on %s: %s", node.Name, trouble))
	}
	if !p.Promotion.Unproven {
		return
	}
	if last := n.Agent.Replication.Survey(ctx, component, []string{node.ID}, replicaPositionTimeout)[node.ID].LastCommit; !last.IsZero() {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the newest commit on %s is from %s; any later commit is lost", node.Name, last.Format(time.RFC3339)))
	}
}

// replicaPositionTimeout is how long a node may take to read to the end of its WAL.
const replicaPositionTimeout = 20 * time.Second

// surveyReplicaPositions asks the nodes that may have a database server's data how recent their copies are. Former replicas keep data until gc.
func (n *Restorer) surveyReplicaPositions(ctx context.Context, s *state.State, component string) reconcile.Copies {
	var nodes []string
	for id, node := range s.Nodes.Refs("") {
		had := snapshots.Hosts(s, id, component) || s.Keys.At(component).ReadBy(id) && plan.TrustIn(parsed.Model, s).Allows(id, component, plan.HoldReplica)
		if had && !node.Down && id != s.Replication.At(component).Primary {
			nodes = append(nodes, id)
		}
	}
	return n.Agent.Replication.Survey(ctx, component, nodes, replicaPositionTimeout)
}

// withPromotionCandidates returns a copy of s, for planning, in which each server that loses its primary has its best copy as promotion candidate.
func (n *Restorer) withPromotionCandidates(ctx context.Context, s *state.State, givenUp func(component, node string) bool) *state.State {
	for component, all := range s.Replication.All() {
		if givenUp(component, all.Primary) {
			s = reconcile.WithBestCopy(s, component, n.surveyReplicaPositions(ctx, s, component))
		}
	}
	return s
}

// checkPromotionCandidates refuses to remove a primary's node if the cluster would then promote a replica that the plan has found damaged.
func checkPromotionCandidates(logged, planned *state.State, removed state.Node) error {
	for component, all := range logged.Replication.All() {
		heir := state.Heir(logged, component)
		if found, _ := planned.Replication.At(component).Replica(heir.Node); all.Primary == removed.ID && heir.HasAll() && !found.HasAll() {
			system, service, _ := state.SplitCustodyKey(component)
			hint := fmt.Sprintf("See isonomia status --system %s.", system)
			if removed.Down && state.IsMirror(component) {
				hint = fmt.Sprintf("First take the data over from a snapshot: isonomia restore --take-over --dry-run --system %s.", system)
			} else if removed.Down {
				hint = fmt.Sprintf("First take the database server over from a snapshot: isonomia restore %s --take-over --dry-run --system %s.", service, system)
			}
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the replica of %s on %s is damaged", service, logged.NodeName(heir.Node)), Hint: hint}
		}
	}
	return nil
}

// recordPromotionCandidate commits to State a promotion candidate that so far only a plan has chosen, and returns the recorded replica.
func (n *Restorer) recordPromotionCandidate(ctx context.Context, component string, heir state.Replica) (state.Replica, error) {
	all := n.Cluster.Raft.State().Replication.At(component)
	if logged, _ := all.Replica(heir.Node); !heir.Unproven || logged.Unproven {
		return heir, nil
	}
	if err := n.Cluster.Propose(ctx, state.Nominate{Component: component, Base: all.Revision, Node: heir.Node}); err != nil {
		return heir, err
	}
	s, err := n.Cluster.Read(ctx)
	if err == nil {
		heir, _ = s.Replication.At(component).Replica(heir.Node)
	}
	return heir, err
}

// promoteReplica makes the plan's candidate replica the primary. If the old primary's node is up, it is deposed in the same log entry.
func (n *Restorer) promoteReplica(ctx context.Context, s *state.State, d reconcile.RestorePlan, force bool) (out api.Restored, err error) {
	var lease reconcile.LeaseWait
	if d.Holder.Down {
		lease, err = n.awaitLeaseExpiry(ctx, d, force)
	}
	if err == nil {
		d.Heir, err = n.recordPromotionCandidate(ctx, d.Instance.CustodyKey(), d.Heir)
	}
	if err != nil {
		return out, err
	}
	cmd := d.Promote(lease)
	cmds := []state.Command{cmd}
	if all := n.Cluster.Raft.State().Replication.At(cmd.Component); !d.Holder.Down && all.Primary == d.Holder.ID {
		cmds = []state.Command{state.Depose{Component: cmd.Component, Base: all.Revision}, cmd}
	}
	if err := n.Cluster.ProposeTogether(ctx, cmds...); err != nil { // the proposal may fail because a replica, which waited for the same lease to expire, has promoted itself first
		now, unread := n.Cluster.Read(ctx)
		if unread != nil {
			return out, err
		}
		if d.Heir, _ = s.Replication.At(cmd.Component).Replica(now.Replication.At(cmd.Component).Primary); !d.Heir.HasAll() {
			return out, err
		}
	}
	out = api.Restored{Service: d.Instance.Service, Promotion: toAPIPromotion(s, d.Instance.CustodyKey(), d.Heir)}
	if cmd.Forced {
		out.MayRunOn = d.Holder.Name
	}
	return out, nil
}
