package server

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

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
	lease, err := refusalAsAPI(d.Lease(s, force))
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
	moves, err := predictAPIWhatIfPlan(d.After(s), in, false)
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
func (n *Server) warnAboutPromotionCandidate(ctx context.Context, s *state.State, component string, p *api.ActionPlan) {
	if p.Promotion == nil {
		return
	}
	node, _ := memberNamed(s, p.Promotion.Node) // cannot fail, because the plan was made from this State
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
	if last := n.cfg.Agent.Replication.Survey(ctx, component, []string{node.ID}, replicaPositionTimeout)[node.ID].LastCommit; !last.IsZero() {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the newest commit on %s is from %s; any later commit is lost", node.Name, last.Format(time.RFC3339)))
	}
}

// replicaPositionTimeout is how long a node may take to read to the end of its WAL.
const replicaPositionTimeout = 20 * time.Second

// surveyReplicaPositions asks the nodes that may have a database server's data how recent their copies are. Former replicas keep data until gc.
func (n *Server) surveyReplicaPositions(ctx context.Context, s *state.State, component string) reconcile.Copies {
	var nodes []string
	for id, node := range s.Nodes.Refs("") {
		had := plan.Hosts(s, id, component) || s.Keys.At(component).ReadBy(id) && plan.TrustIn(ParseModel, s).Allows(id, component, plan.HoldReplica)
		if had && !node.Down && id != s.Replication.At(component).Primary {
			nodes = append(nodes, id)
		}
	}
	return n.cfg.Agent.Replication.Survey(ctx, component, nodes, replicaPositionTimeout)
}

// withPromotionCandidates returns a copy of s, for planning, in which each server that loses its primary has its best copy as promotion candidate.
func (n *Server) withPromotionCandidates(ctx context.Context, s *state.State, givenUp func(component, node string) bool) *state.State {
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
func (n *Server) recordPromotionCandidate(ctx context.Context, component string, heir state.Replica) (state.Replica, error) {
	all := n.fsm.State().Replication.At(component)
	if logged, _ := all.Replica(heir.Node); !heir.Unproven || logged.Unproven {
		return heir, nil
	}
	if err := n.Propose(ctx, state.Nominate{Component: component, Base: all.Revision, Node: heir.Node}); err != nil {
		return heir, err
	}
	s, err := n.cfg.Replica.Read(ctx)
	if err == nil {
		heir, _ = s.Replication.At(component).Replica(heir.Node)
	}
	return heir, err
}

// promoteReplica makes the plan's candidate replica the primary. If the old primary's node is up, it is deposed in the same log entry.
func (n *Server) promoteReplica(ctx context.Context, s *state.State, d reconcile.RestorePlan, force bool) (out api.Restored, err error) {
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
	if all := n.fsm.State().Replication.At(cmd.Component); !d.Holder.Down && all.Primary == d.Holder.ID {
		cmds = []state.Command{state.Depose{Component: cmd.Component, Base: all.Revision}, cmd}
	}
	if err := n.proposeTogether(ctx, cmds...); err != nil { // the proposal may fail because a replica, which waited for the same lease to expire, has promoted itself first
		now, unread := n.cfg.Replica.Read(ctx)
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
