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

// A take-over of a server that replicates, or of a database in it, promotes a replica if it can.

func apiPromotion(s *state.State, component string, heir state.Replica) *api.Promotion {
	return &api.Promotion{Node: s.NodeName(heir.Node), Unproven: heir.Unproven, Lagging: heir.Unproven && heir.Status == state.Async,
		Mirror: state.IsMirror(component), Unconfirmed: heir.Problem == reconcile.Unconfirmed}
}

// cargoOf names what a promotion takes along.
func cargoOf(r state.Instance) string {
	if r.IsMirror() {
		return "all mirrored data and the services that use it"
	}
	return "all databases"
}

func promotionPlan(s *state.State, d reconcile.RestorePlan, force bool) (api.ActionPlan, error) {
	r, promotion := d.Instance, apiPromotion(s, d.Instance.CustodyKey(), d.Heir)
	p := newActionPlan("Promote the replica of %s on %s", r.Service, promotion.Node)
	p.Promotion = promotion
	lease, err := refusalAsAPI(d.Lease(s, force))
	if err != nil {
		return p.ActionPlan, err
	}
	if lease.Term > 0 {
		p.stepf("The cluster waits until %s can no longer be running on %s: its lease expires within %v.", r.Service, d.Holder.Name, lease.Term)
	}
	p.stepf("The replica becomes the primary, with %s: %s.", cargoOf(r), promotion.Loss())
	p.warnOfLoss(d)
	if lease.MayRun {
		p.warnf("%s may still answer clients on %s: switch that machine off if you can", r.Service, d.Holder.Name)
	}
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	moves, err := forecast(d.After(s), in, false)
	p.Plans = append(p.Plans, moves)
	return p.ActionPlan, err
}

func (p *actionPlan) warnOfLoss(d reconcile.RestorePlan) {
	if d.Heir.Unproven {
		p.warnf("the services that use %s restart; data that only other nodes have stays on those nodes, or is saved as a stray snapshot when they are online again", d.Instance.Service)
	}
	if d.Heir.Unproven && d.Instance.IsMirror() {
		p.warnf("a snapshot may be newer than this replica: compare the times in isonomia snapshots with the time at which the replica fell behind, which isonomia events shows")
	}
}

// warnOfHeir adds to the plan of a promotion how far its copy goes, and what is wrong with its node.
func (n *Server) warnOfHeir(ctx context.Context, s *state.State, component string, p *api.ActionPlan) {
	if p.Promotion == nil {
		return
	}
	node, _ := memberNamed(s, p.Promotion.Node) // the plan is of this State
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
	if last := n.cfg.Agent.Replication.Survey(ctx, component, []string{node.ID}, surveyTimeout)[node.ID].LastCommit; !last.IsZero() {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the newest commit on %s is from %s; any later commit is lost", node.Name, last.Format(time.RFC3339)))
	}
}

// surveyTimeout is how long a node may take to read to the end of its WAL.
const surveyTimeout = 20 * time.Second

// survey asks the nodes that may have data of a server how far those go. A former replica keeps them until isonomia gc.
func (n *Server) survey(ctx context.Context, s *state.State, component string) reconcile.Copies {
	var nodes []string
	for id, node := range s.Nodes.Refs("") {
		had := plan.Hosts(s, id, component) || s.Keys.At(component).ReadBy(id) && plan.TrustIn(ParseModel, s).Allows(id, component, plan.HoldReplica)
		if had && !node.Down && id != s.Replication.At(component).Primary && s.Version >= state.DeposalVersion {
			nodes = append(nodes, id)
		}
	}
	return n.cfg.Agent.Replication.Survey(ctx, component, nodes, surveyTimeout)
}

// withNominees returns s with the best copy of each server whose primary is on a node that is given up, for a plan.
func (n *Server) withNominees(ctx context.Context, s *state.State, givenUp func(component, node string) bool) *state.State {
	for component, all := range s.Replication.All() {
		if givenUp(component, all.Primary) {
			s = reconcile.WithBestCopy(s, component, n.survey(ctx, s, component))
		}
	}
	return s
}

// checkHeirs refuses to remove the node of a primary if the log would then give its place to a replica that the plan has found damaged.
func checkHeirs(logged, planned *state.State, removed state.Node) error {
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

// nominate records an heir that only a plan has named, and returns it as the log has it.
func (n *Server) nominate(ctx context.Context, component string, heir state.Replica) (state.Replica, error) {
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

// promote gives custody to the heir of a plan. A primary whose node is up is deposed in the same entry.
func (n *Server) promote(ctx context.Context, s *state.State, d reconcile.RestorePlan, force bool) (out api.Restored, err error) {
	var lease reconcile.LeaseWait
	if d.Holder.Down {
		lease, err = n.outwaitLease(ctx, d, force)
	}
	if err == nil {
		d.Heir, err = n.nominate(ctx, d.Instance.CustodyKey(), d.Heir)
	}
	if err != nil {
		return out, err
	}
	cmd := d.Promote(lease)
	cmds := []state.Command{cmd}
	if all := n.fsm.State().Replication.At(cmd.Component); !d.Holder.Down && all.Primary == d.Holder.ID {
		cmds = []state.Command{state.Depose{Component: cmd.Component, Base: all.Revision}, cmd}
	}
	if err := n.proposeTogether(ctx, cmds...); err != nil { // the replicas wait for the same lease, and one may have been first
		now, unread := n.cfg.Replica.Read(ctx)
		if unread != nil {
			return out, err
		}
		if d.Heir, _ = s.Replication.At(cmd.Component).Replica(now.Replication.At(cmd.Component).Primary); !d.Heir.HasAll() {
			return out, err
		}
	}
	out = api.Restored{Service: d.Instance.Service, Promotion: apiPromotion(s, d.Instance.CustodyKey(), d.Heir)}
	if cmd.Forced {
		out.MayRunOn = d.Holder.Name
	}
	return out, nil
}
